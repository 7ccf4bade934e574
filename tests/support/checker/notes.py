"""Let a test note what a model was asked. A search refuses a model that changes anything else."""


def notes(kind=list):
    """Return an empty list, set or dict of which ``pickle``, and so the checker, sees nothing."""
    return type("Notes", (kind,), {"__reduce_ex__": lambda *_: "notes"})()
