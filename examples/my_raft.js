// The node of my_raft.py, as a program: python -m model_check test-node 'run:node examples/my_raft.js'
const readline = require("node:readline");

let s; // all memory
let effects;

const persist = () => effects.push({ store: { term: s.term, vote: s.vote, log: [...s.log] } });
const send = (to, kind, fields) => effects.push({ to, message: { kind, term: s.term, ...fields } });
const termAt = (index) => (index ? s.log[index - 1][0] : 0);
const isMajority = (count) => 2 * count > s.peers.length + 1;

function become(role) {
  const followers = role === "leader" ? s.peers : [];
  const each = (value) => Object.fromEntries(followers.map((peer) => [peer, value]));
  Object.assign(s, { role, votes: [s.name], next: each(s.log.length + 1), match: each(0) });
}

function replicate(peer) {
  const prev = s.next[peer] - 1;
  const entries = s.log.slice(prev);
  send(peer, "append", { prev, prevTerm: termAt(prev), entries, commit: s.commit });
}

const messages = {
  request_vote(source, { lastTerm, last }) {
    const isUpToDate = (lastTerm - termAt(s.log.length) || last - s.log.length) >= 0;
    if (!isUpToDate || (s.vote ?? source) !== source) return;
    s.vote = source;
    persist();
    send(source, "vote");
  },
  vote(source) {
    if (s.role !== "candidate") return;
    s.votes = [...new Set([...s.votes, source])].sort();
    if (!isMajority(s.votes.length)) return;
    become("leader");
    requests.heartbeat();
  },
  append(source, { prev, prevTerm, entries, commit }) {
    become("follower");
    if (prev > s.log.length || termAt(prev) !== prevTerm) return send(source, "mismatch", { prev });
    entries.forEach((entry, offset) => {
      if (s.log[prev + offset]?.[0] !== entry[0]) s.log.splice(prev + offset, Infinity, entry);
    });
    persist();
    s.commit = Math.max(s.commit, Math.min(commit, prev + entries.length));
    send(source, "appended", { index: prev + entries.length });
  },
  mismatch(source, { prev }) {
    if (s.role !== "leader" || prev <= s.match[source] || prev >= s.next[source]) return;
    s.next[source] = prev;
    replicate(source);
  },
  appended(source, { index }) {
    if (s.role !== "leader" || index <= s.match[source]) return;
    [s.match[source], s.next[source]] = [index, index + 1];
    const copies = 1 + Object.values(s.match).filter((match) => match >= index).length;
    if (isMajority(copies) && termAt(index) === s.term) s.commit = Math.max(s.commit, index);
  },
};

const requests = {
  start({ name, peers, disk }) {
    s = { name, peers, term: 0, vote: null, log: [], ...disk, commit: 0 };
    become("follower");
  },
  election_timeout() {
    if (s.role === "leader") return;
    become("candidate");
    [s.term, s.vote] = [s.term + 1, s.name];
    persist();
    const last = s.log.length;
    for (const peer of s.peers) send(peer, "request_vote", { lastTerm: termAt(last), last });
  },
  heartbeat: () => Object.keys(s.next).forEach(replicate),
  propose({ command }) {
    s.log.push([s.term, command]);
    persist();
    requests.heartbeat();
  },
  receive({ source, message }) {
    if (message.term > s.term) {
      become("follower");
      [s.term, s.vote] = [message.term, null];
      persist();
    }
    if (message.term === s.term) messages[message.kind](source, message);
  },
};

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  const request = JSON.parse(line);
  effects = [];
  requests[request.do](request);
  const { term, role, vote, commit, log } = s;
  const state = { term, role, vote, commit, entries: log };
  console.log(JSON.stringify({ state, effects, fingerprint: s }));
});
