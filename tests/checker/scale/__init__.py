"""A second core, checkpoints, spilling to disk, and Ray."""
