"""A cluster of ``spec`` that a test schedules, and the pages that are made from ``spec``."""
