"""Tests of ``spec``: the paper's rules, its figures, and random histories."""
