"""The logic that the blocking API and the asyncio API share.

It is written as coroutines that never wait by themselves: every socket is non-blocking, and all waiting is left to
a `Runtime`. The asyncio runtime suspends the coroutine. The blocking runtime blocks the thread instead, so that the
coroutine finishes in one step and needs no event loop. Only `latches`, and the sharing of one queue of messages among
tasks in `publisher`, use asyncio directly.
"""
