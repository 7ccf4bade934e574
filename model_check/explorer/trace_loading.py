"""Read the steps of a trace file, in any format that ``--trace`` writes, or of a scenario file."""

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from io import BytesIO, TextIOWrapper
from itertools import islice
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from model_check.core.errors import ModelError
from model_check.core.values import show
from model_check.explorer.scenarios import SETUP, Line, Scenario, detail_in, lines_in, parse
from model_check.reporting.trace import CYCLE_BEGINS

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
        about, titles = found
        steps = _at_most_max_steps(titles, file)
        texts = about.setup, about.initial, about.reported, *steps
        if not (all(isinstance(words, str) for words in texts) and type(about.loop) is int):
            raise TypeError("the setup or a step is no text")
        return replace(about, lines=scenario_of(steps, str(file)).lines)
    except ValueError, LookupError, TypeError, RecursionError, ElementTree.ParseError:
        raise BadTrace(
            f"{file} has no steps: give a scenario, or a trace as .txt, .json, .itf.json, .svg or "
            ".html"
        ) from None


def scenario_of(titles: Iterable[str], source: str) -> Scenario:
    """Return the scenario of a trace's steps, which are written in full."""
    lines = (
        Line(f"step {number} of {source}", show(title), is_whole=True)
        for number, title in enumerate(titles, start=1)
    )
    return Scenario(lines=tuple(lines))


def _is_step(line: str) -> bool:
    return not (SETUP.match(line) or detail_in(line))


def _at_most_max_steps(steps: Iterable[str], file: Path) -> list[str]:
    first = [*islice(steps, MAX_STEPS + 1)]
    if len(first) > MAX_STEPS:
        raise BadTrace(f"{file} has more than {MAX_STEPS:,} steps, which the explorer cannot show")
    return first


def _trace_in(text: str) -> tuple[Scenario, Iterator[str]] | None:
    """Return what a trace says about its run, and its steps; ``None`` if it may be a scenario."""
    if embedded := EMBEDDED.search(text):
        text = embedded[1]
    if text.lstrip().startswith("<svg"):
        picture = ElementTree.fromstring(text)
        if not picture.get("aria-label", "").startswith("Space-time diagram"):
            raise ValueError("the picture is no diagram of a run")
        groups = picture.iter("{http://www.w3.org/2000/svg}g")
        steps = (g for g in groups if (g.get("class") or "").startswith("step "))
        return Scenario(), (step[0].text or "" for step in steps)
    if text.lstrip().startswith("{"):
        return _trace_in_json(json.loads(text))
    if NUMBERED.search(text) or VERDICT.search(text):  # an initial state may violate
        cycle = text.partition(CYCLE_BEGINS)[2]
        ending = cycle.partition("\n\n")[2].partition("\n")[0].removesuffix(".")
        about = Scenario(loop=len(NUMBERED.findall(cycle)), reported=ending)
        return about, (step[1] for step in NUMBERED.finditer(text))
    if ":" not in text:
        raise ValueError("the text has neither a step nor a setup")
    return None


def _trace_in_json(found: dict[str, Any]) -> tuple[Scenario, Iterator[str]]:
    if "#meta" in found:
        states = found["states"][1:]
        loop = len(states) - found.get("loop", len(states))
        return Scenario(loop=loop), (state["step"] for state in states)
    verdict = next(iter(found.get("verdict") or ()), "")
    about = Scenario(
        setup=found.get("setup") or "",
        initial=found.get("initial") or "",
        loop=found.get("loop") or 0,
        reported="" if VERDICT.match(f"{verdict}.") else verdict,  # the explorer finds that itself
    )
    steps = found["steps"] if "steps" in found else found["trace"]
    return about, (step["title"] for step in steps)
