"""A counter of visits in three worker processes of an ASGI server, each of which is a member.

uvicorn --workers 3 examples.embedding.asgi_workers:app
curl localhost:8000

With FastAPI or Starlette, pass ``lifespan`` to the application, and leave out ``app``.
"""

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from checked_raft import ClientError, Replicated, Stopped, command

MEMBERS = {n: f"127.0.0.1:{7700 + n}" for n in (1, 2, 3)}
Message = dict[str, Any]


@dataclass
class Visits:
    """How many requests all workers have served."""

    count: int = 0

    @command
    def visit(self) -> int:
        self.count += 1
        return self.count


visits = Replicated(Visits, member=list(MEMBERS), members=MEMBERS, data_dir="visits")


async def exit_if_stopped() -> None:
    """End this worker if its member fails, so that the server starts another."""
    try:
        await visits.serve_forever()
    except Stopped:
        signal.raise_signal(signal.SIGTERM)


@asynccontextmanager
async def lifespan(_: object) -> AsyncIterator[None]:
    async with visits:
        watching = asyncio.create_task(exit_if_stopped())
        yield
        watching.cancel()


async def app(
    scope: Message,
    receive: Callable[[], Awaitable[Message]],
    send: Callable[[Message], Awaitable[None]],
) -> None:
    await receive()
    if scope["type"] == "lifespan":
        async with lifespan(app):
            await send({"type": "lifespan.startup.complete"})
            await receive()
        await send({"type": "lifespan.shutdown.complete"})
        return
    try:
        status, text = 200, str(await visits.call(Visits.visit))
    except ClientError as error:
        status, text = 503, str(error)
    await send({"type": "http.response.start", "status": status})
    await send({"type": "http.response.body", "body": text.encode()})
