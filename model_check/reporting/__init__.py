"""The progress reports, results and traces of a check.

``limits`` has the progress of a check and the limits on it, and ``result`` the verdict and the exit
code. ``scope`` says what a verdict covers. ``trace`` is a counterexample as users get it, and
``trace_step`` one of its steps.
``timer`` lets the limits end work that does not test them.
``exit_codes`` decides whether a check has passed.
``growth`` names a part of the states that keeps growing.
``memory`` measures the memory of the process and of the machine.
"""
