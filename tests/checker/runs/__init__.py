"""Single runs of a model: random walks, and the logs of programs."""
