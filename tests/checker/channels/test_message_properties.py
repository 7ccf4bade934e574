"""Properties of in-flight messages and of all facts, and refinement between models."""

import pytest

from examples.filter_lock import Filter
from examples.payment import Payment
from examples.register import Chain, Register
from examples.timed_lock import Fischer
from examples.token_ring import TokenRing
from model_check import (
    AllFacts,
    AllMessages,
    AllStates,
    AnyMessage,
    AnyState,
    Limits,
    ModelError,
    Outcome,
    Property,
    Refines,
    Sent,
    check,
)
from tests.support.checker.imports import main, simulate
from tests.support.checker.reference_search import Reference


def changed(model, *properties, **attributes):
    """Return the model with these attributes and, if any are given, these properties."""
    vars(model).update(attributes, **({"properties": lambda: properties} if properties else {}))
    return model


@pytest.mark.parametrize(
    ("model", "prop"),
    [
        (TokenRing(), None),
        (TokenRing(loses=True), "one_token"),
        (Payment(), None),
        (changed(Payment(), remembers=False), "paid_once"),
        (Chain(), None),
        (changed(Chain(), in_order=False), "one_register"),
        (Filter(2), None),
        (Fischer(), None),
        (changed(Fischer(), waits=1), "one_inside"),
    ],
    ids=lambda value: getattr(value, "name", value),
)
def test_examples_agree_with_the_reference_search(model, prop):
    found, reference = check(model), Reference(model)
    walked = simulate(model, runs=99 if prop else 5, depth=40, seed=1).trace
    assert [*reference.violations] == [prop] * bool(prop)
    if prop:
        assert (found.trace.violation.property.name, found.depth) == (
            prop,
            reference.violations[prop],
        )
        assert walked.violation.property.name == prop
    else:
        assert (found.holds, walked) == (True, None)
        assert (found.states, found.transitions) == (len(reference.depths), reference.transitions)


def test_a_counterexample_lists_the_lost_messages():
    values = check(TokenRing(loses=True)).trace.violation.values
    assert (values["in_flight"], values["lost messages"]) == ((), (Sent(0, 1, "token"),))


@pytest.mark.parametrize("in_order", [True, False])
def test_messages_are_listed_in_delivery_order_or_else_sorted(in_order):
    class Down(Chain):
        def act(self, replica, version, action):
            return Outcome(state=9, sends=((2, 7), (1, 3), (1, 1), (1, 3)))

    prop = Property(name="few", over=(AllMessages(),), predicate=lambda sent: len(sent) < 4)
    model = changed(Down(), prop, in_order=in_order)
    queue = [Sent(0, 1, message) for message in ((3, 1, 3) if in_order else (1, 3, 3))]
    for trace in (check(model).trace, simulate(model, runs=9, depth=1, seed=1).trace):
        assert trace.violation.values == {"sent": (*queue, Sent(0, 2, 7))}
    twice = Property(
        name="once", over=(AnyMessage(), AnyMessage(int)), predicate=lambda a, b: a != b
    )
    assert check(changed(model, twice)).trace.length == 1


def refining(mapping, model=None, **options):
    return changed(
        Chain(), Refines(name="r", model=model or Register(), mapping=mapping, **options)
    )


def test_initial_states_must_map_to_abstract_initial_states():
    trace = check(refining(lambda states: (states[-1] + 1,))).trace
    assert (trace.steps, trace.violation.values) == ((), {"before": None, "after": (1,)})


def test_a_refinement_mapping_may_read_history():
    def mapping(states, charges):
        return (2 * len(charges),)

    over = AllStates(), AllFacts()
    assert (
        check(
            changed(Payment(), Refines(name="r", model=Register(), mapping=mapping, over=over))
        ).depth
        == 1
    )
    once = Refines(name="r", model=Register(), mapping=lambda _, facts: (len(facts),), over=over)
    assert check(changed(Payment(), once)).holds


def test_a_refinement_violation_is_found_in_an_unbounded_model():
    model = changed(
        refining(lambda states: states[-1:]),
        in_order=False,
        actions=lambda p, _: ["write"] * (p == 0),
    )
    assert check(model, limits=Limits(states=100_000)).result == "violated"


@pytest.mark.parametrize(
    ("model", "error_pattern"),
    [
        (lambda: refining(lambda states: states[-1]), "a tuple with one state for each process"),
        (lambda: refining(lambda states: ([],)), "not hashable"),
        (lambda: refining(lambda states: states[9]), "the mapping of r raised IndexError"),
        (lambda: refining(lambda: 1), "the mapping of r must take one argument"),
        (
            lambda: refining(lambda states: states, Chain()),
            "a step of the abstract model Chain sends a message",
        ),
        (lambda: refining(tuple, over=(AnyState(),)), "over must be"),
        (lambda: refining(tuple, Register), "give an instance"),
    ],
)
def test_an_error_in_a_refinement_is_reported(model, error_pattern):
    with pytest.raises(ModelError, match=error_pattern):
        check(model())


def test_a_run_reports_the_features_that_it_disables(capsys):
    flags = ["--model", "examples/payment.py:Payment"]
    assert main(flags) == 0
    assert "one worker, writes no checkpoints" in capsys.readouterr().out
    with pytest.warns(UserWarning, match="to all facts: it uses one worker"):
        assert main([*flags, "--quiet", "--workers", "2"]) == 0


@pytest.mark.parametrize(
    ("over", "predicate"),
    [
        (AllMessages(), lambda in_flight: "token" not in in_flight),
        (AllMessages(), lambda in_flight: in_flight.count("token") == 0),
        (AnyMessage(), lambda sent: sent != "token"),
    ],
)
def test_comparing_an_envelope_with_a_bare_message_is_reported(over, predicate):
    prop = Property(name="no_token", over=(over,), predicate=predicate)
    assert "compared with 'token': compare its .message" in str(check(changed(TokenRing(), prop)))
    assert (0, 1, "token") in [Sent(0, 1, "token")]
