"""The values of a model as small integers: process states, messages and facts.

With symmetry, a value is numbered together with all its renamings.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

import numpy as np

from model_check.complaints import number_of
from model_check.content import Numbering
from model_check.engine.kernel import ffi, lib
from model_check.engine.memory import Memory
from model_check.engine.reductions import Reductions
from model_check.engine.visited import Words
from model_check.errors import FAULTS, ModelError, first_line, place_of
from model_check.model import AnyModel

MOST = (1 << 63) - 1
FACT = -1
"""Stands before a fact, as its channel does before a message."""
LARGEST_GROUP = 6
"""The most processes of a group that are renamed; any further ones keep their names."""
T = TypeVar("T")


class Values(Memory):
    """Numbers for all values that one exploration met, and the renamings of each."""

    def __init__(self, model: AnyModel, reductions: Reductions) -> None:
        """Number the values of this model; none was met yet."""
        self.model = model
        self.processes = tuple(model.processes)
        self.position = {process: i for i, process in enumerate(self.processes)}
        renamings = self._group() if reductions.symmetry else [tuple(range(len(self.processes)))]
        super().__init__(len(self.processes), renamings, reductions)
        number = {renaming: i for i, renaming in enumerate(renamings)}
        composed = [[number[tuple(b[p] for p in a)] for b in renamings] for a in renamings]
        self.arrays["composed"] = np.array(composed, np.int64).reshape(-1)
        self._states, self._tokens = Numbering[tuple[int, Any]](), Numbering[Any]()
        self.states = self._states.all
        """[number] -> the position of a process, and its state."""
        self.tokens: list[tuple[int, int, Any] | tuple[int, Any]] = self._tokens.all
        """[token] -> positions of sender and receiver, and a message; or ``FACT``, and a fact."""
        self.channel_tokens: dict[tuple[int, ...], int] = {}
        """How many messages there are on each channel."""
        self._outcomes = 1
        self.names = [
            dict(zip(self.processes, map(self.processes.__getitem__, renaming), strict=True))
            for renaming in renamings
        ]
        """Each renaming as a table from process id to process id."""

    def _group(self) -> list[tuple[int, ...]]:
        """All renamings of interchangeable processes, as tuples of positions; identity first."""
        n = len(self.processes)
        choices = []
        for group in self.ask_model(self.model.interchangeable):
            places = [self.position[process] for process in group][:LARGEST_GROUP]
            choices.append(
                [dict(zip(places, p, strict=True)) for p in itertools.permutations(places)]
            )
        renamings = []
        for combination in itertools.product(*choices):
            mapping = {place: to for part in combination for place, to in part.items()}
            renamings.append(tuple(mapping.get(p, p) for p in range(n)))
        return sorted(renamings)

    def state_id(self, position: int, state: Any) -> int:
        """The number of a process's state; its renamings get theirs at the same time."""
        new = len(self.states)
        images = [number_of(self._states, "a state", state, position)]
        if images[0] < new:
            return images[0]
        for renaming, names in zip(self.renamings[1:], self.names[1:], strict=True):
            image = self.ask_model(self.model.rename_state, names, state)
            images.append(self._states.of((renaming[position], image)))
        self.arrays.make_room(len(self.states), "local_row", fill=lib.MISS)
        self.arrays.make_room(len(self.states) * len(self.processes), "changes")
        self._note_images("rename_state", images, len(self.states))
        self.arrays.make_room(len(self.states), "least_state")
        of_first = (image for image in images if self.process_of(image) == 0)
        self.arrays["least_state"][images] = min(of_first, default=MOST)
        return images[0]

    def ask_model(self, method: Callable[..., T], *arguments: object) -> T:
        """Call a method of the model that must not fail."""
        try:
            return method(*arguments)
        except ModelError as error:
            error.at(place_of(error))
            raise
        except FAULTS as error:
            name = getattr(method, "__name__", "a method")
            wrong = ModelError(f"{name}() of the model raised {first_line(error)}")
            raise wrong.at(place_of(error)) from error

    def refuse_changed(self) -> None:
        """Raise ``ModelError`` if a value has changed since a step returned it."""
        self._states.refuse_changed()
        self._tokens.refuse_changed()

    def known_state(self, position: int, state: Any) -> int | None:
        """The number of a state, if it has one."""
        return self._states.find((position, state))

    def _note_images(self, name: str, images: list[int], count: int) -> None:
        """Note the renamings of a value, and of each of them."""
        self.arrays.make_room(count * len(images), name)
        lib.note_images(self.struct, getattr(self.struct, name), images)

    def message_id(self, source: int, target: int, message: Any) -> int:
        """The token of a message on the channel between two positions."""
        return self._token("a message", self.model.rename_message, message, source, target)

    def fact_id(self, fact: Any) -> int:
        """The token of a fact."""
        return self._token("a fact", self.model.rename_fact, fact, FACT)

    def _token(self, what: str, rename: Callable[..., Any], value: Any, *place: int) -> int:
        """The token of a message on a channel, or of a fact."""
        new = len(self.tokens)
        images = [number_of(self._tokens, what, value, *place)]
        if images[0] < new:
            return images[0]
        for renaming, names in zip(self.renamings[1:], self.names[1:], strict=True):
            there = [p if p == FACT else renaming[p] for p in place]
            images.append(self._tokens.of((*there, self.ask_model(rename, names, value))))
        for channel in (token[:2] for token in self.tokens[new:] if len(token) == 3):
            self.channel_tokens[channel] = self.channel_tokens.get(channel, 0) + 1
            self.expect(1)
        self._note_images("rename_token", images, len(self.tokens))
        self.arrays.make_room(len(self.tokens), "least_token")
        self.arrays["least_token"][images] = min(images)
        return images[0]

    def expect(self, outcomes: int) -> None:
        """Have room for all messages of a channel, and for so many outcomes of each."""
        self._outcomes = max(self._outcomes, outcomes)
        self.most_messages = max(self.channel_tokens.values()) * self._outcomes
        if self.most_messages >= lib.LARGEST_SET:
            each = f", each counted with {self._outcomes} outcomes" * (self._outcomes > 1)
            raise ModelError(f"more than {lib.LARGEST_SET} different messages on one channel{each}")

    def renamed_state(self, state: int, number: int) -> int:
        """The number of a renamed state."""
        image: int = self.struct.rename_state[state * len(self.renamings) + number]
        return image

    def renamed_token(self, token: int, number: int) -> int:
        """The token of a renamed message or fact."""
        image: int = self.struct.rename_token[token * len(self.renamings) + number]
        return image

    def images(self, state: int, token: int) -> dict[tuple[int, int], int]:
        """All that a state and a message are renamed to, each with the first renaming that does."""
        g, found = len(self.renamings), dict[tuple[int, int], int]()
        states = ffi.unpack(self.struct.rename_state + state * g, g)
        tokens = ffi.unpack(self.struct.rename_token + token * g, g)
        for number, image in enumerate(zip(states, tokens, strict=True)):
            found.setdefault(image, number)
        return found

    def state(self, number: int) -> Any:
        """The process state with this number."""
        return self.states[number][1]

    def process_of(self, number: int) -> int:
        """The position of the process whose state has this number."""
        return self.states[number][0]

    def channel_of(self, token: int) -> tuple[int, int]:
        """The positions of the sender and the receiver of a message token."""
        value = self.tokens[token]
        assert len(value) == 3, "not a fact"
        return value[0], value[1]

    def _images(self, name: str, count: int) -> Words:
        row = len(self.renamings)
        return self.arrays[name][: count * row].reshape(-1, row)

    def images_of_states(self) -> Words:
        """[state, renaming] -> state."""
        return self._images("rename_state", len(self.states))

    def images_of_tokens(self) -> Words:
        """[token, renaming] -> token."""
        return self._images("rename_token", len(self.tokens))

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        """The process states with these numbers."""
        states = self.states
        return [states[number][1] for number in numbers]

    def values_of(self, tokens: Iterable[int]) -> list[Any]:
        """The facts or messages with these tokens."""
        return [self.tokens[token][-1] for token in tokens]

    def facts(self) -> list[int]:
        """The tokens of all facts."""
        return [token for token, value in enumerate(self.tokens) if value[0] == FACT]

    def message(self, token: int) -> tuple[int, Any]:
        """The position of the sender of a message token, and the message."""
        value = self.tokens[token]
        assert len(value) == 3, "not a fact"
        return value[0], value[2]
