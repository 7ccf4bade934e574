"""Three processes, of which one at a time starts a job every second.

python -m examples.embedding.scheduler 1        # and 2, and 3; then kill the one that prints
"""

import asyncio
import sys
from dataclasses import dataclass

from checked_raft import LockLost, OutcomeUnknown, Replicated, Stopped, Unavailable, command, now

MEMBERS = {n: f"127.0.0.1:{7700 + n}" for n in (1, 2, 3)}


@dataclass
class Schedule:
    """The jobs so far, and when the next one is due."""

    jobs: int = 0
    due_at: float = 0.0
    token: int = 0

    @command
    def start_job(self, token: int) -> int | None:
        """Return the number of the next job, unless it is not due or the caller was replaced."""
        if token < self.token or now() < self.due_at:
            return None
        self.jobs, self.due_at, self.token = self.jobs + 1, now() + 1, token
        return self.jobs


async def main(member: int) -> None:
    directory = f"scheduler-{member}"
    async with Replicated(Schedule, member=member, members=MEMBERS, data_dir=directory) as schedule:
        while True:
            try:
                async with schedule.election("scheduler", f"member {member}", ttl_s=5) as lease:
                    while True:
                        await schedule.until(lambda s: now() >= s.due_at)
                        if job := await schedule.call(Schedule.start_job, lease.token):
                            print("job", job, "token", lease.token, flush=True)
            except (LockLost, Unavailable, OutcomeUnknown) as error:
                print(error, file=sys.stderr)


if __name__ == "__main__":
    try:
        asyncio.run(main(int(sys.argv[1])))
    except Stopped as error:  # this member has failed or was removed
        sys.exit(str(error))
