"""Runs as pictures and files.

Begin with ``timeline``: it turns a trace into rows and arrows, for any model. ``svg`` draws them as
a space-time diagram, ``page`` puts the diagram into a page that steps through the run, ``files``
writes it, also for other tools.
"""
