"""Render traces as diagrams and files.

Start with ``timeline``: it turns a trace of any model into rows and arrows. ``svg`` draws them as a
space-time diagram, ``page`` embeds the diagram in a page that steps through the trace, and
``trace_export`` writes all formats, including those for other tools.
``log_figure`` draws only the logs, side by side.
"""
