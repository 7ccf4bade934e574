"""Example models, and an example of the embedded library."""
