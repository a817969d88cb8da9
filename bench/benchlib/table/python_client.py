"""The actions of `table` with the Python client. `ways` describes them."""

import os
import sys
import time

import warren

from benchlib.table.client import ACTION, COUNT, INPUT, TARGET, announce, await_start, leave, lines, show

HOUR_SECONDS = 3600


def act(client: warren.Client) -> None:
    match ACTION:
        case "publish":
            client.publish_many((TARGET, line) for line in lines())
        case "trickle":
            for line in sys.stdin.buffer:
                client.publish(TARGET, line.rstrip())
        case "retain":
            client.publish_many(((f"{TARGET}/{number}", line) for number, line in enumerate(lines())), retain=True)
        case "put":
            client.publish(TARGET, INPUT.read_bytes())
        case "subscribe" | "get" | "history":
            subscription = client.subscribe(TARGET, since=time.time() - HOUR_SECONDS)
            for number in range(COUNT):
                show(subscription.next_msg().data, is_first=number == 0)
        case "retained":
            for message in client.retained(TARGET):
                show(message.data)
        case "request":
            for line in lines():
                show(client.request(TARGET, "echo", line))
        case "job":
            for _ in range(COUNT):
                show(client.exec("job", input=INPUT.read_bytes(), on=TARGET).stdout)
        case _:
            sys.exit(f"the Python client has no action '{ACTION}'")


def main() -> None:
    client = warren.connect(executable=os.environ["WARREN"])
    if ACTION == "serve":
        service = client.serve("echo", lambda request: request.data, allow=TARGET)
        announce()
        service.wait()
    await_start()
    act(client)
    leave()


main()
