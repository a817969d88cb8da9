"""Publishes the lines of standard input with the Python client, for `bench/publish`. Arguments: a way and a subject."""

import asyncio
import sys

import warren
import warren.aio

# The number of calls in one `asyncio.gather`.
GATHERED = 100


def each(subject: str, payloads: list[bytes]) -> None:
    with warren.connect() as client:
        for data in payloads:
            client.publish(subject, data)


def many(subject: str, payloads: list[bytes]) -> None:
    with warren.connect() as client:
        client.publish_many((subject, data) for data in payloads)


def gather(subject: str, payloads: list[bytes]) -> None:
    async def publish() -> None:
        async with await warren.aio.connect() as client:
            for start in range(0, len(payloads), GATHERED):
                await asyncio.gather(*(client.publish(subject, data) for data in payloads[start : start + GATHERED]))

    asyncio.run(publish())


WAYS = {"each": each, "many": many, "gather": gather}
WAYS[sys.argv[1]](sys.argv[2], sys.stdin.buffer.read().splitlines())
