"""An inventory service in three processes, any one of which may fail.

python -m examples.embedding.web_service 1        # and 2, and 3
curl -X POST localhost:8081/add/tea/5
curl -X POST localhost:8082/take/tea/2
curl localhost:8083/stock
"""

import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

from aiohttp import web

from checked_raft import ClientError, Replicated, command

MEMBERS = {n: f"127.0.0.1:{7700 + n}" for n in (1, 2, 3)}


class OutOfStock(Exception):
    """Fewer items are left than were ordered."""


@dataclass
class Inventory:
    """The number of items of each article."""

    stock: dict[str, int] = field(default_factory=dict)

    @command
    def add(self, sku: str, count: int) -> int:
        if count < 1:
            raise ValueError("the count must be positive")
        self.stock[sku] = self.stock.get(sku, 0) + count
        return self.stock[sku]

    @command
    def take(self, sku: str, count: int) -> int:
        if count < 1:
            raise ValueError("the count must be positive")
        if self.stock.get(sku, 0) < count:
            raise OutOfStock(sku)
        self.stock[sku] -= count
        return self.stock[sku]


def application(member: int) -> web.Application:
    shop = Replicated(Inventory, member=member, members=MEMBERS, data_dir=f"inventory-{member}")

    async def lifespan(_: web.Application) -> AsyncIterator[None]:
        async with shop:
            yield

    async def change(request: web.Request) -> web.Response:
        path = request.match_info
        method = Inventory.add if path["verb"] == "add" else Inventory.take
        try:
            return web.json_response(await shop.call(method, path["sku"], int(path["count"])))
        except OutOfStock as error:
            raise web.HTTPConflict(text=f"out of {error}") from None
        except ValueError as error:
            raise web.HTTPBadRequest(text=str(error)) from None
        except ClientError as error:
            raise web.HTTPServiceUnavailable(text=repr(error)) from None

    async def stock(_: web.Request) -> web.Response:
        return web.json_response(await shop.read(lambda inventory: inventory.stock))

    async def health(_: web.Request) -> web.Response:
        """Fail once the member has stopped, so that a supervisor restarts the process."""
        reason = shop.status().stopped
        return web.json_response(reason or "ok", status=503 if reason else 200)

    app = web.Application()
    app.cleanup_ctx.append(lifespan)
    app.add_routes([web.post("/{verb:add|take}/{sku}/{count}", change), web.get("/stock", stock)])
    app.add_routes([web.get("/health", health)])
    return app


if __name__ == "__main__":
    number = int(sys.argv[1])
    web.run_app(application(number), host="127.0.0.1", port=8080 + number)
