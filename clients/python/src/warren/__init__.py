"""Client for the warren node that runs on this machine.

    import warren

    with warren.connect() as client:
        subscription = client.subscribe("den/+/temp")
        client.publish("den/kitchen/temp", b"21.5")
        print(subscription.next_msg(timeout=5).data)

`warren.aio` has the same API for asyncio.
"""

from .blocking import Client, MemberWatch, Service, Subscription, connect
from .errors import (
    AccessDeniedError,
    ClosedError,
    ExecutableNotFoundError,
    GapError,
    InvalidArgumentError,
    JobError,
    JobTimeoutError,
    NodeUnavailableError,
    NoQueueError,
    NoReceiversError,
    NotInRoomError,
    OutcomeUnknownError,
    PayloadTooLargeError,
    PublishManyError,
    RefusedError,
    RoomNotOpenError,
    ServiceError,
    ServiceUnavailableError,
    TimeoutError,
    TooManyClientsError,
    WarrenError,
)
from .models import Device, Fault, Gap, JobResult, Member, MemberChange, Message, Request, Response

__all__ = [
    "AccessDeniedError",
    "Client",
    "ClosedError",
    "Device",
    "ExecutableNotFoundError",
    "Fault",
    "Gap",
    "GapError",
    "InvalidArgumentError",
    "JobError",
    "JobResult",
    "JobTimeoutError",
    "Member",
    "MemberChange",
    "MemberWatch",
    "Message",
    "NoQueueError",
    "NoReceiversError",
    "NodeUnavailableError",
    "NotInRoomError",
    "OutcomeUnknownError",
    "PayloadTooLargeError",
    "PublishManyError",
    "RefusedError",
    "Request",
    "Response",
    "RoomNotOpenError",
    "Service",
    "ServiceError",
    "ServiceUnavailableError",
    "Subscription",
    "TimeoutError",
    "TooManyClientsError",
    "WarrenError",
    "connect",
]
