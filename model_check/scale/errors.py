"""The errors of this layer that the command line reports in one line."""


class ClusterError(Exception):
    """A cluster cannot be used as requested; the message says why."""


class CheckpointError(Exception):
    """A checkpoint cannot be made or used; the message says why and what to do."""
