"""The readiness check behind ``/readyz``."""

from impl.consensus.health.status import Status


def why_not_ready(status: Status, contact_within_s: float, serial: bool) -> str:
    """Return why the node is not ready, or ``""`` if it is.

    A ``serial`` client accepts stale reads, so only a permanently stopped node is not ready for it.
    The health monitor requires contact with a quorum within an election timeout; a caller may set a
    stricter limit with ``contact_within_s``.
    """
    if status.stopped or serial:
        return status.stopped
    if unready := [problem.text for problem in status.problems if not problem.is_ready]:
        return "; ".join(unready)
    if status.quorum_contact_s is not None and status.quorum_contact_s > contact_within_s:
        return f"no contact with a quorum for {status.quorum_contact_s:.1f} s"
    return ""
