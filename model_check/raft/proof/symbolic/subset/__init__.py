"""The subset of Python that the executor accepts in the rules, and its meaning on symbolic values.

A rule never operates on a symbolic value itself. Its source is translated so that each operation
calls a function of this package, which lists the operands that it understands. All other syntax,
names and operands raise ``Unsupported``, which leaves the proof open and names the line. What a
module may have outside the bodies of its functions is listed in ``module_syntax``.

Statements
    ``return``, ``if``, ``assert``, ``pass``, and assignment to local names, also with unpacking.
    ``match`` with classes and their fields, constants, captures, ``|`` and guards.
    ``for``, ``break`` and ``continue`` over a collection of known length.
    ``for x in rounds: reads |= x.field``, the only loop over a collection of unknown size.
Expressions
    Calls, fields of records, ``and``, ``or``, ``not``, ``a if c else b``, ``:=``, ``lambda``,
    displays of tuples, lists and sets, and comprehensions. ``is`` only with ``None``, ``True`` and
    ``False``.
Global names
    Functions, modules and records of ``spec``, ``NewType``, immutable constants, ``replace``,
    ``IndexOf.of``, ``assert_never``, and the built-ins of ``names.BUILTINS``. So no rule can keep
    state between steps.
Values
    Numbers and server IDs have ``+ - *``, ``//`` and ``%`` by a positive constant, and comparisons.
    Sets of servers have ``in | & - ^``, comparisons, ``len``, ``min`` and ``max``. The entries of a
    log have ``len``, indices, slices, ``+``, ``==``, and generators that are passed to ``next``,
    ``all``, ``any``, ``min``, ``max`` or ``tuple``. Bytes have only ``==``.

The result of an operation is exact, or else nondeterministic with the real result among the
choices. ``tests/proof/symbolic/test_subset_*.py`` compare both with Python.

Reading order:

1. ``syntax``: the accepted syntax, and its translation
2. ``operands``: how values are classified, and the error for the others
3. ``iteration``: generators, and collections of which the executor sees only a representative
4. ``operators``: comparisons, arithmetic, sets, subscripts and classes
5. ``functions``: the built-in functions, and ``substitution`` for the items of ``tuple``
6. ``tables``: tables of servers, and their methods
7. ``attributes``: the fields of records, and the names of modules
8. ``names``: what the global names of a rule may denote
"""
