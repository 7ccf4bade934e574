"""The command line, and how it loads a model."""
