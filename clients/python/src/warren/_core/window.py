"""Sends a *window*: messages of one lane that are written together, so that they share signatures and syncs."""

from ..errors import NoReceiversError, OutcomeUnknownError, RoomNotOpenError, WarrenError
from . import limits, protocol
from .channel import Channel
from .connection import ConnectionLostError
from .publication import Publication
from .timing import Deadline

# The refusals after which the same message can succeed.
_TEMPORARY_REFUSALS = (NoReceiversError, RoomNotOpenError, protocol.UnsentError)


async def send(channel: Channel, window: list[Publication]) -> None:
    """Try once to send messages, and raise the refusal for which some of them have to wait, if any.

    A message that has neither a result nor `may_be_sent` afterwards can be repeated.
    """
    lane = window[0].lane
    visit = await channel.visit(lane.room)
    # A receiver that arrives in the middle of a window would get only its end. So one message goes first, to see
    # whether there is a receiver.
    if not lane.queue and channel.accepting_lanes.get(lane.room) != lane:
        window = window[:1]
    # A caller may have been cancelled meanwhile.
    window = [message for message in window if message.result is None]
    if not window:
        return
    timeout = await _write(channel, window)

    # A node that cannot queue, such as one that only visits the room, keeps no copy for members to fetch.
    keeps_copy = "queue" in visit
    unconfirmed: dict[Publication, str] = {}
    refused: dict[Publication, WarrenError] = {}
    stopping: WarrenError | None = None
    for message in window:
        answer = await channel.read_answer(Deadline.for_answer(timeout))
        if answer["event"] == "error" and answer["error"] != "not_stored":
            error = protocol.error_from(answer)
            if answer["error"] == "ended":
                stopping = error
            if answer["error"] != "ended" or isinstance(error, protocol.UnsentError):
                message.may_be_sent = False
            if isinstance(error, _TEMPORARY_REFUSALS):
                refused[message] = error
            else:
                message.fail(error)
            continue
        # This message has overtaken the refused ones, so repeating those would break the order.
        for earlier, refusal in refused.items():
            earlier.fail(refusal)
        refused.clear()
        channel.node.note_privacy(lane.room, answer)
        channel.accepting_lanes[lane.room] = lane
        if answer["event"] == "error":
            text = f"{answer['message']}; the message was sent, so publishing it again can duplicate it"
            message.finish(OutcomeUnknownError(text))
        elif message.wants_confirmation or not keeps_copy:
            unconfirmed[message] = answer["messageId"]
        else:
            message.finish(answer["messageId"])

    if refused:
        channel.accepting_lanes.pop(lane.room, None)
    if unconfirmed:
        await _confirm(channel, unconfirmed, sum(message.may_be_sent for message in window))
    # A node that is stopping would leave the outcome of each further window unknown, too.
    if stopping:
        raise stopping
    if refused:
        raise next(iter(refused.values()))


async def _write(channel: Channel, window: list[Publication]) -> float:
    """Write the commands that publish the messages, and return how long each answer may take."""
    if window[0].is_large:
        lines = [await _upload_all_but_last_part(channel, window[0])]
        timeout = limits.SLOW_ANSWER_TIMEOUT
    else:
        lines = [message.line for message in window]
        timeout = limits.ANSWER_TIMEOUT
    channel.write(lines)
    for message in window:
        message.may_be_sent = True
    if not await channel.try_flush(Deadline.for_answer(timeout)):
        for message in window:
            message.may_be_sent = False
        raise ConnectionLostError()
    return timeout


async def _upload_all_but_last_part(channel: Channel, message: Publication) -> bytes:
    """Upload a large payload, and return the command for its last part. The node publishes nothing before that."""
    line = message.line
    for offset in range(0, len(message.data), limits.PART_BYTES):
        channel.write([line])
        protocol.check(await channel.read_answer(Deadline.for_answer(limits.SLOW_ANSWER_TIMEOUT)))
        part = message.data[offset : offset + limits.PART_BYTES]
        line = protocol.encode({"cmd": "append", "bytes": protocol.encode_payload(part)})
    return line


async def _confirm(channel: Channel, ids: dict[Publication, str], sent_count: int) -> None:
    """Give messages their IDs once the neighbours have all `sent_count` messages of the window."""
    command = {"cmd": "confirm", "room": next(iter(ids)).lane.room, "lines": sent_count}
    try:
        await channel.call(command, Deadline.for_answer(limits.SLOW_ANSWER_TIMEOUT))
    except WarrenError as error:
        for message in ids:
            message.fail(error)
    else:
        for message, message_id in ids.items():
            message.finish(message_id)
