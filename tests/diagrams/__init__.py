"""Tests of trace diagrams, trace files and the explorer."""
