"""Find the parts of the rules that the proof would miss. Any such gap leaves all events open."""

import importlib
import inspect
from collections.abc import Iterator, Mapping
from types import FunctionType, ModuleType

from model_check.raft.bounds.setup import PROFILES
from model_check.raft.mutants import Mutant, modules
from model_check.raft.proof.symbolic.coverage.module_syntax import syntax_gaps
from model_check.raft.proof.symbolic.coverage.replaced import digests_of_rules, gaps_in
from model_check.raft.proof.symbolic.coverage.sources import rule_modules
from model_check.raft.proof.symbolic.inputs.schema import type_gaps
from model_check.raft.proof.symbolic.obligations.contracts import PARAMETERS
from model_check.raft.proof.symbolic.scope import excluded_by
from spec._util.fast_replace import replace
from spec.properties.history_variables import initial_server
from spec.state import IndexOf, ServerId

REPLACED = {"replace": replace, "IndexOf": IndexOf}
"""What the executor replaces in each module, by name."""


def gaps(profile: str, mutant: Mutant | None) -> list[str]:
    """Return each part of these rules that the proof neither covers nor excludes on purpose."""
    if unlisted := syntax_gaps(mutant):  # the other checks rely on what the modules declare
        return unlisted
    copies = modules(mutant) if mutant else {}
    rules = {name: copies.get(name) or importlib.import_module(name) for name in rule_modules()}
    excluded = excluded_by(PROFILES[profile]) if profile in PROFILES else []
    return [
        *type_gaps(),
        *first_state_gaps(),
        *(f"the profile {profile} sets Options.{name}, which is not covered" for name in excluded),
        *contract_gaps(rules),
        *replacement_gaps(rules, mutant),
    ]


def first_state_gaps() -> Iterator[str]:
    """Yield a gap unless a server starts as in the abstract protocol. No proof executes that."""
    me = ServerId(1)
    first = initial_server(me, [me])
    found = first.current_term, first.voted_for, first.log.snapshot, len(first.log.entries)
    if found != (0, None, None, 0) or first.first_configuration.new is not None:
        yield "a server must start in term 0, with no vote, no log and no joint configuration"


def contract_gaps(rules: Mapping[str, ModuleType]) -> Iterator[str]:
    """Yield the contracts whose name does not denote one function, with the expected parameters."""
    bound = [item for module in rules.values() for item in vars(module).items()]
    functions = [(name, value) for name, value in bound if type(value) is FunctionType]
    for rule, expected in PARAMETERS.items():
        found = {value for name, value in functions if rule in (name, value.__name__)}
        if [function.__name__ for function in found] != [rule]:
            yield f"{rule} has a contract, so exactly one function must have this name"
        elif list(inspect.signature(found.pop()).parameters) != list(expected):
            yield f"{rule} has a contract only for the parameters {', '.join(expected)}"


def replacement_gaps(rules: Mapping[str, ModuleType], mutant: Mutant | None) -> Iterator[str]:
    """Yield the code that the proof does not execute, if it is not the code that it assumes."""
    for module_name, module in rules.items():
        for name, expected in REPLACED.items():
            if vars(module).get(name, expected) is not expected:
                yield f"{module_name}.{name} is not the {name} that the executor replaces"
    yield from gaps_in(digests_of_rules(mutant), "model_check/raft/proof/symbolic/scope.py")
