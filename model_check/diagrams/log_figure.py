"""The logs of all processes side by side, at a few stages of a run, as in Figure 8 of the paper."""

from collections.abc import Iterator
from dataclasses import dataclass

from model_check.diagrams.svg import BOLD, CELL, CHARACTER, LINE, document, draw_cell, shorten, text
from model_check.diagrams.timeline import Timeline
from model_check.model import Look

LEFT, TOP, ROW = 50, 52, 30
"""The margins for the names of processes and of stages, and the height of one log."""
LEAST_COLUMN = 150
"""The width of a stage with short logs."""
LEGEND = "A box is an entry, with its term; underlined if committed. The newest leader is framed."


@dataclass(frozen=True, slots=True)
class Stage:
    """The processes after one step."""

    step: str
    looks: tuple[Look, ...]
    leader: int | None
    """The lane of the process that has begun to lead last."""
    caption: str


def stages_of(timeline: Timeline) -> list[Stage]:
    """Return a stage for each leader, after the last change to a log before the next one leads.

    A process leads while its line has the greatest weight of the run.
    """
    heaviest = max((row.look.weight for row in timeline.rows), default=0)
    looks = list(timeline.first_looks)
    stages: list[Stage] = []
    leader, caption = None, ""
    for row in timeline.rows:
        before, looks[row.lane] = looks[row.lane], row.look
        if before.weight < row.look.weight == heaviest:
            leader, caption = row.lane, f"{timeline.lanes[row.lane]}: {row.look.title}"
        elif before.cells == row.look.cells or row.is_crash:
            continue
        else:
            del stages[-1:]
        stages.append(Stage(row.name, tuple(looks), leader, caption))
    return stages


def logs_svg_of(timeline: Timeline) -> str:
    """Draw the stages from left to right, above a legend and the verdict."""
    stages = stages_of(timeline)
    longest = max((len(look.cells) for stage in stages for look in stage.looks), default=0)
    note = max((len(look.note) for stage in stages for look in stage.looks), default=0)
    column = max(LEAST_COLUMN, (longest + 2) * CELL + int(note * CHARACTER))
    bottom = TOP + ROW * len(timeline.lanes) + LINE
    parts = [
        f'<text class="head" x="10" y="{TOP + lane * ROW + 13}">{text(shorten(name, 3))}</text>'
        for lane, name in enumerate(timeline.lanes)
    ]
    for number, stage in enumerate(stages):
        parts += _stage(stage, LEFT + number * column, max(longest, 1))
    notes = [("dim", LEGEND), *(("bad", verdict) for verdict in timeline.verdict[:1])]
    for kind, line in notes:
        parts.append(f'<text class="{kind}" x="10" y="{bottom}">{text(line)}</text>')
        bottom += LINE + 4
    width = max(LEFT + column * len(stages), *(20 + int(BOLD * len(line)) for _, line in notes))
    return document(f"Logs: {timeline.name}", width, bottom, parts)


def _stage(stage: Stage, x: int, longest: int) -> Iterator[str]:
    yield f'<text class="what" x="{x}" y="18">{text(shorten(stage.caption, 20))}</text>'
    yield f'<text class="dim" x="{x}" y="{18 + LINE}">after step {stage.step}</text>'
    for lane, look in enumerate(stage.looks):
        y = TOP + lane * ROW
        thickness = 2.5 if lane == stage.leader else 0.3
        yield (
            f'<rect class="lane k0" stroke-width="{thickness}" x="{x}" y="{y - 4}" '
            f'width="{longest * CELL + 8}" height="{LINE + 11}"/>'
        )
        for index, cell in enumerate(look.cells):
            yield draw_cell(cell, x + 5 + index * CELL, y)
        if look.note:
            kind, left = "what" if lane == stage.leader else "dim", x + longest * CELL + 14
            yield f'<text class="{kind}" x="{left}" y="{y + 13}">{text(look.note)}</text>'
