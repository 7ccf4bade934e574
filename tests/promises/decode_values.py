"""Decode values of the corpus with a release's own codec, and print the errors by name."""

import ast
import sys

from impl.embedding.codec.hints import codec_of
from tests.promises.corpus import ALL_VALUES

if __name__ == "__main__":
    errors = {}
    for name, data in ast.literal_eval(sys.stdin.read()).items():
        try:
            codec_of(ALL_VALUES[name][0]).decode(data)
        except Exception as error:
            errors[name] = repr(error)
    print(errors)
