// The increments of ioredis or node-redis. The name of the package precedes the other arguments.
const { once } = require("node:events");

const [library, port, form, key, count, pad] = process.argv.slice(2);
const keys = Array.from({ length: Number(count) }, (_, n) => key + n);
const page = "x".repeat(Number(pad));
const ignore = () => {};
const succeeds = (reply) => reply.then(() => true, () => false);

async function connect() {
  if (library === "ioredis") {
    const Redis = require("ioredis");
    return new Redis(Number(port), "127.0.0.1").on("error", ignore);
  }
  const client = require("redis").createClient({ url: `redis://127.0.0.1:${port}` });
  return client.on("error", ignore).connect();
}

async function increment(client) {
  if (form === "transaction") {
    const transaction = client.multi();
    keys.forEach((each) => transaction.incr(each));
    return Array(keys.length).fill(await succeeds(transaction.exec()));
  }
  // Both libraries send commands without waiting for the earlier replies.
  const replies = keys.map((each) => {
    const reply = succeeds(client.incr(each));
    if (form === "pipeline") client.set("page", page).catch(ignore);
    return reply;
  });
  return Promise.all(replies);
}

async function main() {
  const client = await connect();
  await client.ping();
  console.log("ready");
  await once(process.stdin, "data");
  process.stdout.write(`${JSON.stringify(await increment(client))}\n`, () => process.exit());
}

main();
