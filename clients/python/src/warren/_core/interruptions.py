"""Detects signal handlers and finalizers.

Python runs both in the middle of other code of the same thread. That code may hold a lock, and cannot release it
before the handler or finalizer returns. So neither may wait without a limit for another thread.
"""

import inspect
import weakref
from types import FrameType


def is_interrupting() -> bool:
    """Whether the caller runs within a signal handler or a finalizer."""
    frame = inspect.currentframe()
    while frame:
        if _is_finalizer(frame) or _is_signal_handler(frame):
            return True
        frame = frame.f_back
    return False


def _is_finalizer(frame: FrameType) -> bool:
    return frame.f_code.co_name == "__del__" or frame.f_code is weakref.finalize.__call__.__code__


def _is_signal_handler(frame: FrameType) -> bool:
    """A handler is recognized by its argument, the interrupted frame. `signal.getsignal` may have changed since."""
    names, rest_name, _, values = inspect.getargvalues(frame)
    arguments = [values.get(name) for name in names]
    if rest_name and isinstance(rest := values.get(rest_name), tuple):
        arguments += rest
    return frame.f_back is not None and any(argument is frame.f_back for argument in arguments)
