"""Run a Hypothesis state machine whose examples are expensive, and shrink its failures.

``runner``     runs a state machine, for ``check`` and for its ``TestCase``
``recording``  records the calls of rules, and prints them as a test
``replay``     repeats such calls, and deletes those that a failure does not need
``shrinking``  delta debugging
``workers``    runs examples on all cores
``internals``  all uses of the private names of Hypothesis
"""
