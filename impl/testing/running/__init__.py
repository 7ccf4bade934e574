"""Run a Hypothesis state machine whose examples are expensive, and shrink its failures.

``runner``          runs a state machine, for ``check`` and for its ``TestCase``
``recording``       the base class of the machines, which records the calls of their rules
``calls``           such calls, and the test that a failure prints
``replay``          repeats them
``shrinking``       deletes those that a failure does not need
``saved_failures``  keeps the rest in the example database
``plain_pickle``    stores their arguments, and loads only classes of values
``workers``         runs examples on all cores
``internals``       all uses of the private names of Hypothesis
"""
