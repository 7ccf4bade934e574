"""Read trace files, and replay them by matching each step against the enabled ones."""

from __future__ import annotations

import json
import re
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from model_check.core.errors import ModelError
from model_check.core.values import show
from model_check.reporting.trace_step import title_of
from model_check.runs.stepper import Stepper

NUMBERED = re.compile(r"^\s*(?:\d+\.|·)\s+(\S.*)$", re.MULTILINE)
EMBEDDED = re.compile(r'<script type="application/json" id="run">(.*?)</script>', re.DOTALL)


class BadTrace(ModelError):
    """A file contains no trace, or a trace of another model."""


def text_of(file: Path) -> str:
    """Return the text of a file. Raises ``BadTrace``."""
    try:
        with file.open("rb") as stream:
            is_wide = stream.read(2) in (BOM_UTF16_LE, BOM_UTF16_BE)  # PowerShell writes UTF-16
        return file.read_text(encoding="utf-16" if is_wide else "utf-8-sig")
    except OSError as error:
        raise BadTrace(f"{file}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise BadTrace(f"{file} is not a trace file: it is not UTF-8 text") from None


def read(file: Path) -> tuple[str | None, list[str]]:
    """Return the flags of a trace file, if it has them, and the titles of its steps."""
    text = text_of(file)
    steps: list[str] | None
    try:
        setup, steps = _steps_in(text)
    except (ValueError, KeyError, TypeError, ElementTree.ParseError):
        setup, steps = None, None
    if steps is None:
        raise BadTrace(
            f"{file} has no steps: give a trace as .txt, .json, .itf.json, .svg or .html"
        )
    return setup, steps


def _steps_in(text: str) -> tuple[str | None, list[str]]:
    if embedded := EMBEDDED.search(text):
        text = embedded[1]
    if text.lstrip().startswith("<svg"):
        groups = ElementTree.fromstring(text).iter("{http://www.w3.org/2000/svg}g")
        drawn = [group for group in groups if (group.get("class") or "").startswith("step ")]
        return None, [step[0].text or "" for step in drawn]
    if not text.lstrip().startswith("{"):
        steps = NUMBERED.findall(text)
        if not steps and " is violated." not in text:  # an initial state may violate
            raise ValueError("the text is not a trace: it has no numbered steps")
        return None, steps
    found: dict[str, Any] = json.loads(text)
    if "#meta" in found:
        return None, [state["step"] for state in found["states"][1:]]
    steps = found["steps"] if "steps" in found else found["trace"]
    return found.get("setup"), [step["title"] for step in steps]


def follow(path: Stepper, steps: Sequence[str]) -> tuple[int, ...]:
    """Take the steps, and return the index of each among the enabled ones. Raises ``BadTrace``."""
    taken = []
    for at, step in enumerate(steps, start=1):
        choices = path.choices()
        matching = [
            number
            for number, choice in enumerate(choices)
            if any(show(step) == title_of(path.model, choice.step, again=a) for a in (False, True))
        ]
        if not matching:
            raise BadTrace(
                f"step {at} is not possible here ({step}): give the flags of the run, as in "
                "--model, --mutant or --servers"
            )
        number = next((n for n in matching if not choices[n].has_arrived), matching[0])
        taken.append(number)
        path.take(choices[number].step)
    return tuple(taken)
