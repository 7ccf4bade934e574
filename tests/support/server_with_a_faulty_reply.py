"""Run ``raftctl``, but raise an exception instead of sending the reply "fail"."""

from impl.__main__ import main
from impl.store.redis.execution import pipeline
from impl.store.redis.replies import encode


def encode_or_raise(result, *more):
    if result == b"fail":
        raise ZeroDivisionError("injected")
    return encode(result, *more)


if __name__ == "__main__":
    pipeline.encode = encode_or_raise
    main()
