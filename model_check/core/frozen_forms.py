"""Transitions in which a *frozen form* stands for the state of a process that is behind.

In a run that is sorted by round, such a process only catches up. What it forgets when it does, such
as its vote, need not be stored. The states that a form stands for are its *members*. Each is given
every input that its form gets, so its steps are checked like all others; ``soundness`` compares
them. docs/internals/reductions.md has the theorem.
"""

from collections import defaultdict
from typing import Any

from model_check.core.model import AnyCoreModel, CoreModel
from model_check.core.reductions import FROZEN_FORMS, SideConditionFailure
from model_check.core.transitions import (
    ACTIONS,
    NONE,
    STOPPED,
    Question,
    Transitions,
    encode_answer,
)

WELL_DEFINED = "a frozen form has the round of its state, is its own form, and is renamed with it"


def has_frozen_forms(model: AnyCoreModel) -> bool:
    return getattr(model.frozen_form, "__func__", None) is not CoreModel.frozen_form


class FreezingTransitions(Transitions):
    """The kernel asks for the frozen form of a state by the token ``NONE``."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.struct.freezes = self.has_rounds
        self._later_inputs = defaultdict[int, list[int]](list)
        """For each state, ``ACTIONS`` and the messages of later rounds that it has been given."""

    def answer(self, state: int, token: int) -> list[int]:
        if token != NONE:
            return super().answer(state, token)
        self.novel.append((state, token))
        is_new = self.takes_new_members and state not in self.frozen
        if is_new and (form := self._form_of(state)) != state:
            self._add_member(state, form)
        return encode_answer(self.frozen.get(state, state), may_saturate=False)

    def _form_of(self, state: int) -> int:
        p, value = self.states[state]
        if value is STOPPED:
            return state
        return self.state_id(p, self.model.frozen_form(self.processes[p], value))

    def _add_member(self, state: int, form: int) -> None:
        """Record a form for all renamings of a state, and give the state the form's inputs."""
        rounds = self.state_orbits.rounds
        is_right = rounds[state] == rounds[form] and self._form_of(form) == form
        for (member, _), (image, _) in zip(
            *(self.images(s, NONE) for s in (state, form)), strict=True
        ):
            if member not in self.frozen:
                self.members[image].append(member)
            is_right &= self.frozen.setdefault(member, image) == image
        if not is_right:
            self.failures.append(SideConditionFailure(FROZEN_FORMS, WELL_DEFINED, state))
        for token in [*self._later_inputs[form]]:
            self._give(state, token)

    def _memoise(self, question: Question) -> None:
        super()._memoise(question)
        state, token = question
        if not self.has_rounds:
            return
        if token == ACTIONS or self.token_orbits.rounds[token] > self.state_orbits.rounds[state]:
            for image, renamed in dict.fromkeys(self.images(*question)):
                self._later_inputs[image].append(renamed)
            for member in self.members.get(state, ()):
                self._give(member, token)

    def _give(self, member: int, token: int) -> None:
        self.given.append((member, token))
        if (member, token) not in self.original:
            self._memoise((member, token))
