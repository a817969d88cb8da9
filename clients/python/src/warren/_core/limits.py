"""The client's bounds. Times are in seconds."""

# The node's limit for the payload of `send`. A larger payload is sent in parts.
SMALL_PAYLOAD_BYTES = 16 * 1024

# The node's limit for the payload of any message.
PAYLOAD_BYTES = 16 * 1024 * 1024

# Size of one part of a large payload. In base64 it still fits the node's limit of 102,400 bytes for a line.
PART_BYTES = 64 * 1024

# Maximum number of messages that are written before their answers are read. The node reads no further ahead.
WINDOW_MESSAGES = 128

# Maximum size of the commands for those messages. They must fit the socket's buffer of about 200 kB, because the
# node stops reading while its own output is not read.
WINDOW_BYTES = 64 * 1024

# The limit of `warren ask` and `warren serve` for a request or a response.
REQUEST_BYTES = 1024 * 1024

# Maximum length of a service's error text. `warren ask` accepts a first line of up to 1,024 bytes.
ERROR_TEXT_BYTES = 1000

# Maximum length of a line from the node. The longest lists all retained messages, of which a node keeps up to
# 256 MiB by default, and base64 adds a third.
LINE_BYTES = 384 * 1024 * 1024

# Size of one read from a socket. A subscription buffers one read, and the rest of its backlog stays in the node.
READ_BYTES = 64 * 1024

# Maximum size of a job's two outputs together. They are held in memory, which a program that prints without end
# would otherwise exhaust. This is far more than the log of a test, and still fits a Pi.
JOB_OUTPUT_BYTES = 64 * 1024 * 1024

# The longest `--timeout` of `warren exec`. With a longer one, only the board's own limit applies.
JOB_TIMEOUT = 86_400.0

# Length of the positions in a cursor at which the node is asked to merge them. The node's own part of a cursor has
# up to 64 KiB, and both must fit into one line.
CURSOR_POSITIONS_CHARS = 32 * 1024

# How long a read waits for the node to merge a cursor. The wait can exceed the read's own timeout, so it is short.
MERGE_TIMEOUT = 5.0

# The number of retained messages to ask for. `history` needs a limit, and no node keeps this many.
RETAINED = 2**31 - 1

# A word of at least this length is a peer ID, because names are shorter.
PEER_ID_CHARS = 46

# How long to wait for the answer to a command. The node may hold up a publisher for 20 s.
ANSWER_TIMEOUT = 30.0

# The same for a large payload or a confirmation, for which the node may wait 10 minutes on a slow link.
SLOW_ANSWER_TIMEOUT = ANSWER_TIMEOUT + 600.0

# How long a thread waits for another thread's command before it opens a new connection. Commands normally take
# milliseconds, so the other thread is slow or suspended. A client opens at most one connection in this time.
STUCK_COMMAND_WAIT = 1.0

# How long `close` waits for callbacks in a signal handler or finalizer, where they may need a lock of the interrupted
# code. It is well below the 10 s after which Docker kills a program.
INTERRUPTING_CLOSE_WAIT = 3.0

# How long `close` waits for the killed process of a job. The wait fails only if it has interrupted another such wait.
KILLED_JOB_WAIT = 1.0

# How long `publish` waits for the node and for a receiver by default, as `warren pub` does.
PUBLISH_WAIT = 30.0

# How long `request` waits by default, as `warren ask` does.
REQUEST_TIMEOUT = 60.0

# How long after a request's timeout the node has to report that. Its answer says whether the request was sent.
REQUEST_GRACE = 1.0

# Maximum size of the names and tags of a request, in JSON. With the numbers, they fit the node's 8 KiB for the line.
REQUEST_HEAD_BYTES = 8000

# Maximum number of requests that run at once, and so of the connections for them. It is half of what a node accepts,
# and a small part of the usual limit of 1,024 open files. Further requests wait in this process.
RUNNING_REQUESTS = 128

# Number of request lines, and of answer lines, that are kept to spare their JSON coding. Most programs repeat a few.
CACHED_LINES = 256

# How long a closing service without requests waits for the node to close its lanes. A node that works does so at once,
# unless it has promised a worker to a caller, for which it waits up to 30 s.
IDLE_DRAIN_WAIT = 30.0

# How long a service waits for a caller to send its request or take the response, as `warren serve` does.
CALLER_TIMEOUT = 30.0

# Default number of requests that a service handles at once, as for `warren serve`. Further ones wait in the node.
SERVICE_JOBS = 16

# First pause between two attempts. It is short because a node restarts within a fraction of a second.
FIRST_RETRY_PAUSE = 0.02

# Longest pause between two attempts. It bounds how late a returning node, or a call of `close`, is noticed.
LONGEST_RETRY_PAUSE = 0.5

# The longest timeout that is passed to the node or the kernel, which need a finite number. `poll` accepts 24 days.
LONGEST_WAIT = 86_400.0

# A timeout of at least ten years means no limit. Larger numbers overflow in one place or another.
FOREVER = 10 * 365 * 86_400.0
