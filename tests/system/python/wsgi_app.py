"""The application for gunicorn. With --preload, the master connects and publishes before it forks the workers."""

import json
import os
import time
from collections.abc import Callable
from typing import Any

import warren

# Seconds between attempts, while the restarted node has not found the service again.
RETRY_PAUSE = 0.05

client = warren.connect()
client.publish("den/state", b"up", queue=True)


def echo(data: bytes) -> str:
    while True:
        try:
            return client.request("pi", "echo", data).decode()
        except warren.ServiceUnavailableError:
            time.sleep(RETRY_PAUSE)


def unless_unknown(call: Callable[[], str]) -> str | None:
    try:
        return call()
    except warren.OutcomeUnknownError:
        return None


def application(environment: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    data = environment["PATH_INFO"].removeprefix("/").encode()
    message_id = unless_unknown(lambda: client.publish("den/n", data, queue=True))
    body = json.dumps({"id": message_id, "echo": unless_unknown(lambda: echo(data)), "process": os.getpid()}).encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
