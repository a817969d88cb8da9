// Every bound, with its reason. Times are milliseconds.
const SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, KIB = 1024;

// ---- as in a node: the files limits.rs in src/ have the reasons under the same names ----
export const ROOMS = 64;
export const MEMBERS = 512;
export const ROOM_NAME_BYTES = 64;
export const NICK_BYTES = 32;
export const TEXT_BYTES = 16 * KIB;
/** Edits of one line: its deletion has a blank for each, and must fit an envelope. */
export const EDITS = 12;
/** Of an edited text, whose correction holds it twice. */
export const EDIT_BYTES = 3000;
export const ENVELOPE_BYTES = TEXT_BYTES + KIB;
export const FRAME_SIZES = [512, KIB, 4 * KIB, 16 * KIB, ENVELOPE_BYTES - 160];
export const STALE_AFTER = 10 * MINUTE;
export const CLOCK_FOLLOWED = MINUTE;
export const CLOCK_AHEAD = 24 * HOUR;
export const PRESENCE_DELAY = 2 * SECOND;
export const PRESENCE_REPEAT = 10 * MINUTE;
export const PRESENCE_ADDRESSES = 8;
export const MEMBER_SILENCE = 32 * MINUTE;
export const INVITATION_ADDRESSES = 4;
export const INVITATION_AGE = 7 * 24 * HOUR;
export const PUBLISH_PATIENCE = 20 * SECOND;
export const HANDSHAKE_TIMEOUT = 20 * SECOND;
export const PING_TIMEOUT = 5 * SECOND;
export const CHECK_TIMEOUT = 2 * SECOND;
export const REDIAL_FIRST = SECOND;
export const REDIAL_MOST = MINUTE;
export const REDIAL_SETTLED = 30 * SECOND;
export const YAMUX_STREAMS = 32;
export const YAMUX_WINDOW = 256 * KIB;
export const YAMUX_FRAME_BYTES = 16 * KIB;
export const GOSSIP_RPC_BYTES = 64 * KIB;
export const SEEN_IDS = 8192;
export const SEEN_TIME = 40 * SECOND;
export const IDS_PER_REQUEST = 50;
export const PRUNE_BACKOFF = MINUTE;
export const BACKOFF_SLACK = SECOND;
export const RESERVATIONS = 2;
export const RELAY_RENEW = 25 * MINUTE;
export const RELAY_RENEW_LEAST = 10 * SECOND;
export const SLEPT = 3 * SECOND;
export const NOTICE_BYTES = 96 * KIB;
export const NOTICE_TIMEOUT = 10 * SECOND;
export const NOTICE_SETTLE = SECOND;
export const NOTICE_RETRY = 10 * SECOND;
export const PRIVATE_EPOCHS = 32;
export const OLDER_SECRET_BYTES = 32 * 1024;
export const FORKS = 8;
export const FORK_EPOCHS = PRIVATE_EPOCHS / 2;
export const SUCCESSIONS = 64;
export const RECOVERIES = 32;
export const PAST_ENDORSEMENTS = 16;
export const LINKS = SUCCESSIONS + 2 * RECOVERIES;
export const LINEAGE_BYTES = (LINKS + 1) * 180;
export const DIGEST_BYTES = 16;
export const APPLICANTS = 16;
export const HISTORY_AGE = 72 * HOUR;
export const HISTORY_ENTRIES = 5000;
export const HISTORY_RANGE_BYTES = 32 * KIB;
export const HISTORY_WANTED = 1024;
export const HISTORY_STEP_BYTES = 192 * KIB;
export const HISTORY_SYNC_BYTES = 1024 * KIB;
export const HISTORY_STEPS = 64;
export const HISTORY_TIMEOUT = 64 * SECOND;
export const HISTORY_RETRY = 2 * SECOND;
export const HISTORY_TRIES = 12;
export const STREAMS_PER_PEER = 2;
export const LARGE_BYTES = 16 * KIB * KIB;
export const LARGE_LABEL_BYTES = 255;
export const BODY_PIECE_BYTES = 16 * KIB;
export const BODY_LOOK = 200;
export const BODY_SILENCE = 10 * SECOND;
export const BODY_TURN = 30 * SECOND;
export const BODY_PATIENCE = 15 * SECOND;
export const BODY_PATIENCE_MOST = 10 * MINUTE;
export const BODY_OFFERED = 512;

// ---- typing marks and lost members: nodes keep to the same numbers ----
/** The least time between two typing marks of this page in a room, and between two of one member that are shown. */
export const TYPING_SENT = 3 * SECOND, TYPING_SHOWN = 2 * SECOND;
/** A lost member is asked for after this delay and a random part of the jitter, so that one witness speaks for all. */
export const DOUBT_DELAY = SECOND, DOUBT_JITTER = 2 * SECOND;
/** It is gone if it has not announced itself by then: ANSWER_DELAY, and time for a slow path. */
export const DOUBT_PATIENCE = 12 * SECOND;
/** The least time between an announcement and an answer, so that questions cannot make the page flood its room. */
export const ANSWER_DELAY = 5 * SECOND;
/** In a larger room nobody is asked for, since members come and go all the time. In a small one, all who are no neighbours. */
export const DOUBT_MEMBERS = 128, DOUBT_ALL_MEMBERS = 16;

// ---- a page's own ----
/** A phone is no hub. Half of them may be inbound, so that strangers cannot keep the page from dialling. */
export const CONNECTIONS = 16;
/** Chromium delays new sockets while many are pending. Peers that failed last time get half of them. */
export const DIALS = 6;
/** The head start of an address before the next one of the same peer. */
export const DIAL_STAGGER = SECOND;
/** Neighbours that the page looks for in a room: it may lose two. */
export const NEIGHBOURS = 3;
/** Peers in the address book, addresses of each (a node names 24 for browsers), and characters of one: 740 kB of storage at most. */
export const BOOK_PEERS = 48, BOOK_ADDRESSES = 40, ADDRESS_CHARS = 320;
/** Addresses of a relay that only other peers have named: those of one announcement. They are tried last. */
export const BOOK_HEARSAY = PRESENCE_ADDRESSES;
/** Peers from the user and from invitations that a full book keeps. The rest is for members, which old invitations must not shut out. */
export const BOOK_NAMED = 36;
/** Invitations kept for one private room: a later notice may show which is true. Each costs a key agreement for each notice. */
export const SECRETS = 4;
/** A message of identify, multistream or a relay. go-libp2p's identify is the largest. */
export const CONTROL_BYTES = 8 * KIB;
/** Unread or unsent bytes of a stream: several steps of a history exchange. Beyond them it is reset. */
export const STREAM_BYTES = 2048 * KIB;
/** A step of a history exchange: messages, their lengths, ranges and IDs. */
export const HISTORY_MESSAGE_BYTES = 288 * KIB;
/** A visible page pings this often. With PING_TIMEOUT it leaves 7 of 20 s to replace a dead relay. */
export const PING_INTERVAL = 8 * SECOND;
/** A hidden page disconnects after this time: a night of pings, announcements and gossip would cost battery and traffic. */
export const REST_AFTER = 5 * MINUTE;
/** How often the page looks for what is due. Browsers allow a hidden one no more. */
export const TICK = SECOND;
/** Messages kept for peers that ask: 2 MB at most. */
export const STORED = 128;
/** Bytes of a room's messages in memory: twice a node's default, so that all of its history fits. */
export const LOG_BYTES = 2048 * KIB;
/** Those of all rooms in the browser's storage, which has 5 MB. They are verified at each start. */
export const SAVED_BYTES = 128 * KIB;
/** Storage with less room than this counts as full: a private room with a few members takes about so much. */
export const STORAGE_PROBE_CHARS = 4 * KIB;
/** Signatures checked before the page may draw again. */
export const VALIDATED_PER_TURN = 16;
/** Lines in an answer to `history`, as at a node: by default, and at most. */
export const HISTORY_LINES = 50, HISTORY_LINES_MOST = 1000;
/** Changes within this time become events together, since each look at the rooms sorts their lines. */
export const REPORT_DELAY = 30;
/** Within this time after the page has entered a room, a private one opens and its members answer: a node may wait 10 s. */
export const ARRIVAL = 15 * SECOND;
/** Pieces of a body that are hashed or decrypted before the page may draw again: 1 MiB. */
export const PIECES_PER_TURN = 64;
/** Pieces that are asked for and have not arrived: 40 Mbit/s at 100 ms, and a quarter of STREAM_BYTES. */
export const BODY_WINDOW = 32;
/** They are fewer while they wait longer than this on the path. A page's own pauses last longer than a node's. */
export const BODY_QUEUE = 100;
/** Streams of bodies that are served to one peer: twice what an honest one opens. */
export const BODY_STREAMS = 2 * STREAMS_PER_PEER;
/** For so long after it was said, a body may be on its way to the neighbours. */
export const BODY_YOUNG = 2 * MINUTE;
/** How long an older one is looked for while all neighbours lack it: further ones connect after a start. */
export const BODY_PATIENCE_OLD = 3 * SECOND;
/** How often a neighbour is asked whether it has a body that this page is sending. */
export const BODY_OFFER_REPEAT = SECOND;
/** Bodies in memory, and files that are being sent: a phone ends a tab that takes several times as much. */
export const BODY_MEMORY_BYTES = 3 * LARGE_BYTES;
/** Bodies in the browser's database: some hundred photographs as the page shrinks them. */
export const BODY_STORED_BYTES = 8 * LARGE_BYTES;
/** A missing message may still be on its way by gossip for so long. Then neighbours are asked for it. */
export const GAP_DELAY = 200;
/** They are asked for so long without progress before the page says that it did not arrive. */
export const GAP_PATIENCE = 20 * SECOND;
/** Runs of a room whose numbers are followed, and holes in each: about 10 MB at most. The oldest are forgotten, with their notices. */
export const RUNS = MEMBERS, HOLES = 128;
/** Waiting lines of all rooms, and the bytes of their texts. Signed and padded, they take a third of the storage at most. */
export const OUTBOX_LINES = 256, OUTBOX_BYTES = 256 * KIB;
/** Comparisons of the history for the sake of one line: the first hands it over, and the second shows that it was taken. */
export const OUTBOX_COMPARISONS = 2;
/** A page that was away fetches what it has missed of so long a time: a summer. LOG_BYTES bounds the amount. */
export const ABSENCE = 90 * 24 * HOUR;
/** How long a link's screen waits to learn whether the invitation has a name, before it asks for one. */
export const NAME_PATIENCE = 3 * SECOND;
/** Hashes of one node's certificates that are kept. It confirms six. */
export const CERTIFICATES = 8;
/** A node listens at a relay's port, or at one from Linux's first ephemeral port on, where devices have no web interface. */
export const RELAY_PORT = 4001, FREE_PORTS_FROM = 32768;
/** The least time between two downloads of the page, 250 kB each, from a node whose port for peers does not answer. */
export const SITE_REPEAT = MINUTE;
