"""The application for aiohttp, whose handlers share one client. The argument is the path of the socket to serve."""

import asyncio
import os
import sys
from collections.abc import Awaitable

import warren.aio
from aiohttp import web  # type: ignore[import-not-found, unused-ignore]

# Seconds between attempts, while the restarted node has not found the service again.
RETRY_PAUSE = 0.05


async def echo(client: warren.aio.Client, data: bytes) -> str:
    while True:
        try:
            return (await client.request("pi", "echo", data)).decode()
        except warren.ServiceUnavailableError:
            await asyncio.sleep(RETRY_PAUSE)


async def unless_unknown(call: Awaitable[str]) -> str | None:
    try:
        return await call
    except warren.OutcomeUnknownError:
        return None


async def application() -> web.Application:
    client = await warren.aio.connect()

    async def handle(request: web.Request) -> web.Response:
        data = request.match_info["number"].encode()
        message_id = await unless_unknown(client.publish("den/n", data, queue=True))
        answer = {"id": message_id, "echo": await unless_unknown(echo(client, data)), "process": os.getpid()}
        return web.json_response(answer)

    app = web.Application()
    app.router.add_get("/{number}", handle)
    return app


web.run_app(application(), path=sys.argv[1])
