"""Read the steps of a trace file, in any format that ``--trace`` writes, or of a scenario file."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from io import BytesIO, TextIOWrapper
from itertools import islice
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from model_check.core.errors import ModelError
from model_check.core.values import show
from model_check.explorer.scenarios import FAULTS, SETUP, Line, Scenario, lines_in, parse

MAX_STEPS = 2_000
"""The length of the longest run that the explorer shows."""
NUMBERED = re.compile(r"^[ \t]*(?:\d+\.|·)[ \t]+(\S.*)$", re.MULTILINE)
VERDICT = re.compile(r"^[^\s#].* is violated\.$", re.MULTILINE)
EMBEDDED = re.compile(r'<script type="application/json" id="run">(.*?)</script>', re.DOTALL)


class BadTrace(ModelError):
    """A file cannot be read as a trace or a scenario."""


def text_of(file: Path) -> str:
    """Return the text of a file, also in PowerShell's UTF-16. Raises ``BadTrace``."""
    try:
        data = file.read_bytes()
        return TextIOWrapper(BytesIO(data), json.detect_encoding(data)).read()
    except OSError as error:
        raise BadTrace(f"{file}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise BadTrace(f"{file} is not a trace file: it is not UTF-8 text") from None


def read(file: Path) -> Scenario:
    """Return the steps of a file, and its flags if it has them. Raises ``ModelError``."""
    text = text_of(file)
    try:
        found = _trace_in(text)
        if found is None:
            lines = (line.text for line in lines_in(text, str(file)) if not line.is_comment)
            _at_most_max_steps(filter(_is_step, lines), file)
            return parse(str(file), text)
        setup, titles = found
        steps = _at_most_max_steps(titles, file)
        if not all(isinstance(words, str) for words in (setup, *steps)):
            raise TypeError("the setup or a step is no text")
        return scenario_of(steps, str(file), setup)
    except ValueError, LookupError, TypeError, RecursionError, ElementTree.ParseError:
        raise BadTrace(
            f"{file} has no steps: give a scenario, or a trace as .txt, .json, .itf.json, .svg or "
            ".html"
        ) from None


def scenario_of(titles: Iterable[str], source: str, setup: str = "") -> Scenario:
    """Return the scenario of a trace's steps, which are written in full."""
    lines = (
        Line(f"step {number} of {source}", show(title), is_whole=True)
        for number, title in enumerate(titles, start=1)
    )
    return Scenario(setup=setup, lines=tuple(lines))


def _is_step(line: str) -> bool:
    return not (SETUP.match(line) or FAULTS.fullmatch(line))


def _at_most_max_steps(steps: Iterable[str], file: Path) -> list[str]:
    first = [*islice(steps, MAX_STEPS + 1)]
    if len(first) > MAX_STEPS:
        raise BadTrace(f"{file} has more than {MAX_STEPS:,} steps, which the explorer cannot show")
    return first


def _trace_in(text: str) -> tuple[str, Iterator[str]] | None:
    """Return the flags and the steps of a trace, or ``None`` if the text may be a scenario."""
    if embedded := EMBEDDED.search(text):
        text = embedded[1]
    if text.lstrip().startswith("<svg"):
        picture = ElementTree.fromstring(text)
        if not picture.get("aria-label", "").startswith("Space-time diagram"):
            raise ValueError("the picture is no diagram of a run")
        groups = picture.iter("{http://www.w3.org/2000/svg}g")
        return "", (g[0].text or "" for g in groups if (g.get("class") or "").startswith("step "))
    if text.lstrip().startswith("{"):
        found: dict[str, Any] = json.loads(text)
        if "#meta" in found:
            return "", (state["step"] for state in found["states"][1:])
        steps = found["steps"] if "steps" in found else found["trace"]
        return found.get("setup") or "", (step["title"] for step in steps)
    if NUMBERED.search(text) or VERDICT.search(text):  # an initial state may violate
        return "", (step[1] for step in NUMBERED.finditer(text))
    if ":" not in text:
        raise ValueError("the text has neither a step nor a setup")
    return None
