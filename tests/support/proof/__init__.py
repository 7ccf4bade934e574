"""Random rules, and the comparison of their symbolic paths with runs of Python."""
