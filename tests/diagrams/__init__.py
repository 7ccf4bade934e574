"""Pictures of runs, and the explorer."""
