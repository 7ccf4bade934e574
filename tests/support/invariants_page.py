"""Generate docs/raft/invariants.md from the properties of ``spec`` and their docstrings."""

from __future__ import annotations

import inspect
import re

from model_check.raft.mutants import every, find
from model_check.raft.proof.symbolic.covered_events import IMPLIED
from spec.invariants import FIGURE_3
from spec.properties.base import Step, Tier, common_indices, identical_through
from spec.properties.catalog import PROPERTIES
from spec.properties.goals import GOALS
from spec.properties.history_variables import Applied, Committed, Elected, contains, leads_on
from tests.checker.test_mutants import KILLED_ALONE

TOPICS = {
    "elections": "Terms and elections",
    "logs": "Log replication",
    "commitment": "Commitment",
    "progress": "Steps towards progress",
    "membership": "Membership changes",
    "snapshots": "Snapshots",
    "disks": "Parallel disk writes",
    "clients": "Clients",
    "reads": "Reads and leases",
    "pre_vote": "Pre-vote",
    "check_quorum": "Check-quorum",
    "transfer": "Leadership transfer",
}
DEFINITIONS = (
    Elected,
    Committed,
    Applied,
    Step,
    contains,
    leads_on,
    identical_through,
    common_indices,
)
EVIDENCE = {
    **dict.fromkeys((*IMPLIED, "log_matching"), "proved"),
    **{goal.name: "model-checked" for goal in GOALS},
    "reads_are_linearizable": "model-checked; the lemma of this name is proved for ReadIndex",
}


def anchor(heading):
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def prose(docstring):
    """Convert a part of a docstring to one line of Markdown."""
    return " ".join(docstring.split()).replace("``", "`").replace("Careful:", "**Careful:**")


def source_of(definition):
    return f"../../{definition.__module__.replace('.', '/')}.py"


def code_of(predicate):
    """Return the source of a predicate without its decorator and its docstring."""
    source = inspect.getsource(predicate)
    return re.sub(r' *""".*?"""\n', "", source[source.index("\ndef ") + 1 :], count=1, flags=re.S)


def killed_mutants():
    """Return the name of a mutant that each property kills."""
    killed = {m.noticed_by: m.name for m in reversed(every()) if not m.scenario}
    killed |= {name: mutant for name, (mutant, _) in KILLED_ALONE.items()}
    return {"disk_follows_server": "X01", **killed}


def references(one, tier, function, killed):
    """Return the line that ends the section of a property or goal."""
    mutant = find(killed[one.name])
    return (
        f"<sub>{tier.capitalize()}, {EVIDENCE.get(one.name, 'model-checked')}. "
        f"{one.paper}; {one.thesis}. Source: [`{one.name}`]({source_of(function)}). "
        f"Kills [{mutant.name}](../../model_check/raft/mutants/{mutant.name}.toml): "
        f"{mutant.title}.</sub>"
    )


def section(prop, killed):
    code = f"```py\n{code_of(prop.predicate)}```" if prop in FIGURE_3 else ""
    parts = [f"### {prop.title}", prose(prop.statement), code, prose(prop.note)]
    return "\n\n".join([*filter(None, parts), references(prop, prop.tier, prop.predicate, killed)])


def definitions():
    rows = ["| Name | Meaning |", "|---|---|"]
    for one in DEFINITIONS:
        call = f"{one.__name__}({', '.join(inspect.signature(one).parameters)})"
        meaning = prose(one.__doc__.split("\n\n")[0]).removeprefix("Return ")
        rows.append(f"| [`{call}`]({source_of(one)}) | {meaning[0].upper()}{meaning[1:]} |")
    return "\n".join(rows)


def tiers():
    meanings = re.findall(r'= "(\w+)"\n +"""(.*?)"""', inspect.getsource(Tier), re.S)
    rows = [f"| {tier} | {prose(meaning)} |" for tier, meaning in meanings]
    return "\n".join(["| Tier | Meaning |", "|---|---|", *rows])


def index(by_heading):
    rows = ["| Topic | Properties (those of the safety tier are bold) |", "|---|---|"]
    for heading, members in by_heading.items():
        links = []
        for one in members:
            bold = "**" if getattr(one, "tier", None) is Tier.SAFETY else ""
            links.append(f"{bold}[{one.title}](#{anchor(one.title)}){bold}")
        rows.append(f"| [{heading}](#{anchor(heading)}) | {' · '.join(links)} |")
    return "\n".join(rows)


def invariants_page():
    """Return the generated part of the page."""
    killed = killed_mutants()
    by_heading = {heading: [] for heading in TOPICS.values()}
    for prop in sorted(PROPERTIES, key=lambda prop: list(Tier).index(prop.tier)):
        if prop not in FIGURE_3:
            by_heading.setdefault(TOPICS.get(prop.topic, prop.topic.capitalize()), []).append(prop)
    parts = ["## Figure 3", *(section(prop, killed) for prop in FIGURE_3)]
    parts += ["## Definitions", definitions()]
    parts += ["## Index", tiers(), index({**by_heading, "Goals": GOALS})]
    for heading, members in by_heading.items():
        parts += [f"## {heading}", *(section(prop, killed) for prop in members)]
    parts += [
        "## Goals",
        "These must stay possible from every state, even if its messages are lost.",
    ]
    for goal in GOALS:
        parts += [
            f"### {goal.title}",
            goal.sentence,
            references(goal, "progress", goal.asked, killed),
        ]
    return "\n\n".join(parts)
