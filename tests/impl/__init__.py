"""Tests of ``impl``, in the same folders. Those here concern all of its parts."""

from pathlib import Path

DATA = Path(__file__).with_name("data")
