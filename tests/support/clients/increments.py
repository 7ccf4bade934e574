"""The increments of redis-py, with the timeout that the manual asks for."""

import json
import sys

import redis


def increment(client: redis.Redis, form: str, keys: list[str], pad: int) -> list[object]:
    if form == "alone":
        return [client.incr(key) for key in keys]
    pipeline = client.pipeline(transaction=form == "transaction")
    for key in keys:
        pipeline.incr(key).set("page", bytes(pad))
    return pipeline.execute(raise_on_error=False)[::2]


def main(port: str, form: str, key: str, count: str, pad: str) -> None:
    client = redis.Redis("127.0.0.1", int(port), socket_timeout=60)
    client.ping()
    print("ready", flush=True)
    input()
    keys = [f"{key}{n}" for n in range(int(count))]
    try:
        replies = increment(client, form, keys, int(pad))
    except redis.RedisError as error:
        replies = [error] * len(keys)
    print(json.dumps([isinstance(reply, int) for reply in replies]))


if __name__ == "__main__":
    main(*sys.argv[1:])
