//! Limits of the transports and of name resolution.

use std::time::Duration;

use crate::limits::{BULK_WINDOW, PENDING_INBOUND, UNREAD_BYTES_BESIDE, YAMUX_STREAMS, YAMUX_WINDOW};

/// How long the kernel may take for a list of our addresses. Unit: time. It takes microseconds; this is for a kernel
/// that drops the request.
pub const NETLINK_TIMEOUT: Duration = Duration::from_millis(100);

/// Parts of a list of addresses or routes that are read; the rest is left out. Unit: datagrams of up to
/// [`NETLINK_BYTES`], about 100 addresses or routes each.
///
/// So 100,000 routes, which take 0.1 s. The default route of IPv4 comes first.
pub const NETLINK_ANSWERS: u32 = 1024;

/// How often such a list is requested while it changes. The last one counts as it is.
pub const NETLINK_DUMPS: u32 = 3;

/// Interval of lookups on a machine that does not report changes of its addresses and routes. Unit: time.
pub const NETLINK_POLL: Duration = Duration::from_secs(10);

/// Punched sockets that wait for their dial. Unit: sockets.
pub const PUNCH_QUEUED_SOCKETS: usize = 4;

/// With more IPv4 routes, the kernel alone chooses the uplink. Unit: routes of 18 bytes, which are searched for each
/// packet of a machine with two uplinks. A home has some twenty, and mwan3 copies them for each uplink.
pub const UPLINK_ROUTES: usize = 256;

/// An uplink is probed when packets have gone out for this long and none has come in. Unit: time. Several round trips.
pub const UPLINK_SILENCE: Duration = Duration::from_secs(1);

/// A packet that follows the one before later than this is not its repetition. Unit: time. QUIC's first two come sooner
/// on any path, and its keep-alive later.
pub const UPLINK_REPEAT: Duration = Duration::from_secs(3);

/// QUIC datagrams at which a connection is full until it has sent them all. Unit: bytes. Streams have their turn only then.
pub(crate) const CARRIER_BATCH_BYTES: usize = 16 * 1024;

/// QUIC datagrams that wait for a connection, or for a tunnel. Unit: bytes. The oldest are dropped.
pub(crate) const CARRIER_QUEUE_BYTES: usize = 256 * 1024;

/// What quinn-proto may hold of the datagrams of one packet, which are taken at once. Unit: bytes.
pub(crate) const CARRIER_PACKET_BYTES: usize = 8 * 1024;

// ---- connections --------------------------------------------------------------------------------

/// Inbound handshakes that may begin at once, wherever they come from: a room that starts together, or the clients of a
/// relay that has restarted. Each costs about a millisecond of a PC, and 20 of a router.
pub const HANDSHAKE_BURST: u32 = 128;

/// One more may begin after this: 16 a second, a third of a router's time.
pub const HANDSHAKE_PACE: Duration = Duration::from_micros(62_500);

/// Above that pace, so many may begin at once from one IPv4 /24 or IPv6 /48: the nodes of a home, each with a few tries ...
pub const HANDSHAKE_BURST_PER_OWNER: u32 = 8;

/// ... and one more after this.
pub const HANDSHAKE_PACE_PER_OWNER: Duration = Duration::from_secs(2);

/// Networks whose pace is remembered, of 40 bytes each. An attacker with more networks has no limit per network.
pub const HANDSHAKE_OWNERS: usize = 512;

/// How long a dial with its handshakes (TCP, Noise, yamux) may take, and the handshakes of an inbound connection. Each
/// is one or two round trips, so this is for the slowest links.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

// ---- browsers -----------------------------------------------------------------------------------

/// Bytes of the request or response that opens a WebSocket. A browser sends 500, and the cookies of the host.
pub const WEBSOCKET_HEAD_BYTES: usize = 8 * 1024;

/// Its header fields. A browser sends 12, and a proxy adds some.
pub const WEBSOCKET_FIELDS: usize = 48;

/// Bytes of a received frame. No frame is held in memory, but a peer has no more than its windows to send at once.
pub const WEBSOCKET_FRAME_BYTES: u32 = YAMUX_STREAMS as u32 * YAMUX_WINDOW;

/// Bytes of a sent frame: one of yamux fits, with its encryption.
pub const WEBSOCKET_WRITE_BYTES: usize = YAMUX_FRAME_BYTES + 1024;

/// Bytes read ahead, so that a small frame takes one system call. Longer reads bypass the buffer.
pub const WEBSOCKET_READ_BYTES: usize = 512;

/// Reads before other connections have their turn: a peer can send frames without data for ever.
pub const WEBSOCKET_READS: usize = 256;

/// [`TCP_KEEP_IDLE`] for a browser. The usual one would cost 900 bytes a minute, and keep the radio of a phone awake.
pub const BROWSER_KEEP_IDLE: Duration = Duration::from_secs(60);

/// [`TCP_UNACKED`] for a browser: a phone that saves power answers late.
pub const BROWSER_UNACKED: Duration = Duration::from_secs(75);

/// Bytes of the request that opens a session of WebTransport. A browser sends 150, and no cookies.
pub const WEBTRANSPORT_REQUEST_BYTES: usize = 4096;

/// Unidirectional streams of a client: the least that HTTP/3 allows (RFC 9114, section 6.2).
pub const WEBTRANSPORT_UNI_STREAMS: u32 = 3;

/// Streams of a session that this node has dropped, and whose end it still waits for. They count among the browser's streams.
pub(crate) const WEBTRANSPORT_LINGERING: usize = 8;

/// Bytes of a datagram frame. WebTransport requires that they are accepted; they are discarded at once.
pub const WEBTRANSPORT_DATAGRAM_BYTES: usize = 1500;

/// [`QUIC_IDLE`] at a listener. The shorter time of both ends counts, so nothing changes between warrens.
/// Chromium gives up a second early, which would be before [`QUIC_KEEP_ALIVE_ACCEPTED`].
/// A dead link to a browser, or to another program that offers as much, can take longer than `DEAD_LINK` to be noticed.
pub const WEBTRANSPORT_IDLE: Duration = Duration::from_secs(30);

/// Days for which one certificate is used. With a day more at each end, these are the 14 that browsers accept.
pub const CERTIFICATE_DAYS: u64 = 12;

/// Future certificates whose hashes a browser learns in the handshake, so that it can still connect after 48 days of absence.
pub(crate) const CERTIFICATES_AHEAD: u64 = 4;

const _: () = assert!(WEBSOCKET_WRITE_BYTES <= u16::MAX as usize);

// ---- TCP ----------------------------------------------------------------------------------------

/// Connections that the kernel may queue for one TCP listener before we accept them. Unit: connections.
///
/// One turn of the loop accepts them all; 256 covers a burst of a whole lab that starts at once, and costs nothing
/// while it is not used. The kernel caps it at `net.core.somaxconn`.
pub const TCP_LISTEN_BACKLOG: i32 = 256;

/// How long a TCP dial may take. Unit: time.
///
/// Linux repeats a SYN after 1, 3 and 7 seconds, so ten seconds are four tries. A peer that has not answered by then is
/// dialled again after a back-off.
pub const TCP_DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// First pause of a listener that could not accept because a resource ran out. Unit: time.
///
/// It doubles with every failure in a row. A peer does not notice a tenth of a second, and connections that are about
/// to close return their descriptors.
pub const TCP_ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Longest such pause. Unit: time.
///
/// A process that stays out of descriptors then wakes (and logs) once in five seconds, which is still well below the
/// timeout of a dialling peer.
pub const TCP_ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Connections that may fail in the backlog, one after the other, before the listener pauses. Unit: connections.
///
/// Each failed `accept` takes one of them out of the backlog, so the loop ends by itself; the limit is for a kernel
/// that keeps reporting the same error.
pub const TCP_ACCEPT_SKIPS: usize = 64;

/// The kernel sends a keep-alive on a TCP connection that was silent for this long. Unit: time.
///
/// It wakes no task. It costs both ends about 100 bytes, and each end sends its own.
pub const TCP_KEEP_IDLE: Duration = Duration::from_secs(9);

/// Bytes in a segment of TCP across the Internet. With its headers it fits IPv6's least MTU of 1280, so it passes a line that drops
/// larger packets in silence. That costs 1 % more bytes than Ethernet's segments. The meter estimates the headers from it, too.
pub(crate) const TCP_SEGMENT_BYTES: usize = 1220;

/// It repeats an unanswered keep-alive after this: three times before [`TCP_UNACKED`] ends the connection. Unit: time.
pub const TCP_KEEP_INTERVAL: Duration = Duration::from_secs(2);

/// How long a TCP connection lives without an acknowledgement, of data or, on a silent connection, of keep-alives,
/// counted from the last packet received. Unit: time.
///
/// The kernel checks this when the next keep-alive is due, so a silent connection ends 15 s after its link. Data sent
/// just before that starts the time anew: 29 s. An outage of 6 s is always survived, one of 14 s while sending.
pub const TCP_UNACKED: Duration = Duration::from_secs(14);

/// Dead TCP connections that wait to be reset. Unit: connections. Any more are closed in the orderly way.
pub(crate) const TCP_GIVEN_UP: usize = 32;

/// Bytes that the kernel accepts for a connection beyond those that it has sent. Unit: bytes.
///
/// The rest waits in the multiplexer, where streams take turns. So a ping waits for two frames rather than for a whole window,
/// and the writes to a slow peer move as the peer acknowledges them.
pub(crate) const TCP_UNSENT_BYTES: u32 = 2 * YAMUX_FRAME_BYTES as u32;

/// Bytes of netlink messages read at once. The kernel makes its messages fit; netlink(7) recommends at least 8192.
pub const NETLINK_BYTES: usize = 8192;

/// Pause before the interface watcher is opened again after it failed. Unit: time.
///
/// Netlink fails when the kernel has no memory for it; a few seconds give it time to recover.
pub const INTERFACE_RETRY: Duration = Duration::from_secs(3);

const _: () = assert!(TCP_KEEP_IDLE.as_secs() + 2 * TCP_KEEP_INTERVAL.as_secs() < TCP_UNACKED.as_secs());

const _: () = assert!(TCP_ACCEPT_PAUSE.as_millis() < TCP_ACCEPT_PAUSE_MAX.as_millis());

const _: () = assert!(TCP_ACCEPT_PAUSE_MAX.as_millis() < TCP_DIAL_TIMEOUT.as_millis());

const _: () = assert!(TCP_DIAL_TIMEOUT.as_millis() < HANDSHAKE_TIMEOUT.as_millis());

// ---- streams ------------------------------------------------------------------------------------

/// The least that a bulk stream of QUIC takes when its writer is woken. Unit: bytes. 13 ms at 10 Mbit/s.
pub(crate) const BULK_WRITE_BYTES: u64 = 16 * 1024;

/// A write of no more than this does not wait for those of other bulk streams. Unit: bytes. Keystrokes beside a file.
pub(crate) const BULK_FEW_BYTES: usize = 1024;

/// For how long a stream that has filled its window no longer goes before bulk streams. Unit: time. Some round trips of a busy router.
pub(crate) const BULK_FLOOD: Duration = Duration::from_secs(3);

/// Streams that a peer may open at once on one connection. Unit: streams.
///
/// A relay opens one for each circuit, and a DHT or a room that starts opens some tens. A peer that goes beyond this has a
/// fault or bad intentions, and loses the connection: each stream costs a negotiation, and some a signature.
pub const STREAM_BURST: u32 = 128;

/// One more is allowed each time this has passed. Unit: time. Honest peers need a few in a second, for long.
pub const STREAM_INTERVAL: Duration = Duration::from_millis(20);

/// A longer message of Noise may have to wait for memory. Unit: bytes. An envelope or a frame of yamux never does.
pub(crate) const NOISE_LARGE_BYTES: usize = 2 * YAMUX_FRAME_BYTES;

/// Reads of 8 KiB that Noise makes in a row before other tasks have their turn. Twice as many as yamux makes, so that
/// honest traffic seldom waits for this bound.
pub(crate) const NOISE_READS: usize = 2 * YAMUX_READS;

/// The window of all streams while half of `UNREAD_BYTES` is used. Unit: bytes.
pub const YAMUX_WINDOW_CROWDED: u32 = 64 * 1024;

/// Bytes of data in one frame, and written to a stream but not sent. Unit: bytes.
///
/// Streams take turns after each frame: at 1 Mbit/s, a small message waits 0.13 s for each stream that is full.
pub const YAMUX_FRAME_BYTES: usize = 16 * 1024;

/// Frames of one stream that wait to be sent. One while half of `UNREAD_BYTES` is used.
///
/// With one frame, the tasks of a relay's two connections wake each other for each 16 KiB.
pub const YAMUX_FRAMES: usize = 4;

/// How long the orderly end of a connection may take. Unit: time. A peer that reads has the rest by then.
pub const YAMUX_CLOSE: Duration = Duration::from_secs(2);

/// Bytes received at once, on the stack. Unit: bytes.
pub const YAMUX_READ_BYTES: usize = 8 * 1024;

/// How many times, before streams are read and other connections have their turn.
pub const YAMUX_READS: usize = 8;

/// Frames after which the same happens: one read is enough to receive 600 that are nearly empty.
pub const YAMUX_FRAMES_AT_ONCE: usize = 100;

const _: () = assert!(STREAM_BURST as usize >= 4 * YAMUX_STREAMS);

const _: () = assert!(YAMUX_WINDOW_CROWDED < YAMUX_WINDOW);

// ---- DNS ----------------------------------------------------------------------------------------

/// Name servers taken from `resolv.conf`. Unit: servers.
///
/// As many as glibc and musl take (`MAXNS`).
pub const DNS_SERVERS: usize = 3;

/// How long a server may take before the next query is sent, unless `options timeout:N` sets it. Unit: time.
///
/// A home router that asks its provider answers within a fraction of a second; two seconds leave room for a lost
/// datagram on a mobile link, and a dead first server still costs little.
pub const DNS_TRY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long late answers are awaited after the last round, unless `options timeout:N` is set. Unit: [`DNS_TRY_TIMEOUT`].
///
/// A single server then has 8 s. musl gives it 5 s, and glibc 10 s.
pub(crate) const DNS_LATE: u32 = 2;

/// How often each server is asked, unless `options attempts:N` sets it. Unit: rounds.
///
/// The default of glibc and musl.
pub const DNS_TRIES: u32 = 2;

/// The most that `options attempts:N` can set. Unit: rounds. glibc caps at 5 as well.
pub const DNS_TRIES_MAX: u32 = 5;

/// How long one lookup may take, over all servers and rounds. Unit: time.
///
/// As long as a TCP dial: the caller waits for both.
pub const DNS_LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long IPv4 addresses with a route wait for those of IPv6. Unit: time.
///
/// RFC 8305 proposes 50 ms; slow home routers ask for the two families one after the other.
pub const DNS_OTHER_FAMILY: Duration = Duration::from_millis(200);

/// Datagrams that do not match a query, after which it is given up. Unit: datagrams.
///
/// Late answers to another program's query are rare. More of them come from an attacker that guesses the 16-bit ID: it
/// gets this many guesses per socket, 1 in 2,048.
pub const DNS_STRAYS: usize = 32;

/// Longest answer read from a datagram. Unit: bytes.
///
/// Queries announce it by EDNS. 1232 fits every path without fragments.
pub const DNS_UDP_BYTES: usize = 1232;

/// Longest answer read over TCP. Unit: bytes.
///
/// All that the protocol allows: a `/dnsaddr` may list hundreds of peers, of which one is wanted.
pub const DNS_TCP_BYTES: usize = 65_535;

/// Addresses taken from one lookup. Unit: addresses.
///
/// More than can be dialled are of no use. Of the records for a `/dnsaddr`, only those that match are counted.
pub const DNS_ADDRESSES: usize = 16;

/// Lookups for one dialled address, including those of names in `/dnsaddr` records. Unit: lookups.
///
/// Ends cycles. Upstream libp2p has the same number.
pub const DNS_LOOKUPS: usize = 32;

/// Lookups in progress for one dialled address. Unit: lookups.
///
/// Each has up to two sockets for each server; together with the dials that is what a flood of names can cost.
pub const DNS_LOOKUPS_AT_ONCE: usize = 4;

/// Connections tried for one dialled address. Unit: connections. Upstream libp2p has the same number.
pub const DNS_DIALS: usize = 16;

/// Head start of one connection attempt over the next. Unit: time.
///
/// RFC 8305, section 5, recommends 250 ms: longer than most round trips, shorter than a user notices.
pub const DNS_DIAL_STAGGER: Duration = Duration::from_millis(250);

/// How much of `resolv.conf` is read. Unit: bytes. Three servers and some comments fit many times.
pub const DNS_RESOLV_CONF_BYTES: u64 = 16 * 1024;

/// How much of the hosts file is read, line by line. Unit: bytes.
///
/// Block lists make it long; this much is read in a few milliseconds, and never on the loop's thread.
pub const DNS_HOSTS_BYTES: u64 = 4 * 1024 * 1024;

const _: () = assert!(DNS_TRIES <= DNS_TRIES_MAX);

const _: () = assert!(DNS_TRY_TIMEOUT.as_millis() * 2 < DNS_LOOKUP_TIMEOUT.as_millis());

const _: () = assert!(DNS_UDP_BYTES < DNS_TCP_BYTES && DNS_TCP_BYTES <= u16::MAX as usize);

// ---- QUIC ---------------------------------------------------------------------------------------

/// Longest certificate that is parsed. Unit: bytes.
///
/// Ours has 400; one with an RSA key of 8,192 bits, for a host with another such key, would have 4,300.
pub const QUIC_CERTIFICATE_BYTES: usize = 8 * 1024;

/// A clock that shows less than this is wrong. Unit: seconds since 1970; this is the start of 2026.
///
/// Routers without a clock chip boot in 1970, or at the build time of their firmware, and may stay there.
pub const CLOCK_FLOOR: u64 = 1_767_225_600;

// The certificate parser supports lengths of up to two bytes.
const _: () = assert!(QUIC_CERTIFICATE_BYTES <= u16::MAX as usize);

/// Streams that a peer may have open on one QUIC connection. Unit: streams. As with yamux.
pub const QUIC_STREAMS: u32 = YAMUX_STREAMS as u32;

/// Bytes that any peer may have in flight or waiting to be read, on one stream that is alone. Unit: bytes.
///
/// As [`YAMUX_WINDOW`]: fifteen of the largest messages, and 5 MB/s at 50 ms.
pub const QUIC_STREAM_WINDOW: u32 = YAMUX_WINDOW;

/// The most of one stream, where the window of the connection has grown. Unit: bytes. It leaves some for the others.
pub(crate) const QUIC_BULK_STREAM_WINDOW: u32 = BULK_WINDOW as u32 - QUIC_STREAM_WINDOW;

/// Unread streams beside which the others of a connection go on. Unit: streams. Gossip and a catch-up wait for the same disk.
pub(crate) const QUIC_BACKLOG_STREAMS: usize = 2;

/// The least by which the window of a connection grows for them. Unit: bytes. Each growth costs a frame.
pub(crate) const QUIC_BACKLOG_STEP: usize = 64 * 1024;

/// Bytes of all streams of one connection, unless it has bulk streams. Unit: bytes.
///
/// What a hostile peer can make one connection hold. `UNREAD_BYTES` limits all of them together.
pub const QUIC_WINDOW: u32 = 512 * 1024;

/// The same for a connection that we accepted: any stranger makes one, and what it holds behind a gap is not seen.
pub const QUIC_WINDOW_ACCEPTED: u32 = QUIC_STREAM_WINDOW;

/// Bytes of one connection that may be written and not acknowledged. Unit: bytes.
///
/// The counterpart of [`QUIC_WINDOW`]: a peer with the same limits accepts no more.
pub const QUIC_SEND_WINDOW: u64 = 512 * 1024;

/// Bytes of the handshake that may arrive out of order. Unit: bytes. A libp2p handshake has about 1,500.
pub const QUIC_CRYPTO_BUFFER: usize = 8 * 1024;

/// A QUIC connection that is silent for this long is lost. Unit: time.
///
/// The first packet that we send into the silence starts the time anew (RFC 9000, section 10.1), so a dead link is
/// noticed within this and the interval of a keep-alive. Packets are repeated at intervals that double, so an outage of
/// half this time is survived. Other programs that dial this node may agree on up to [`WEBTRANSPORT_IDLE`].
pub const QUIC_IDLE: Duration = Duration::from_secs(15);

/// A QUIC connection that we dialled sends a keep-alive after it was silent for this long. Unit: time.
///
/// RFC 4787, REQ-5, requires NATs to keep a UDP mapping for 2 minutes; many home routers keep it for 30 s. So one
/// keep-alive may be lost with all its repetitions, and the next still comes in time.
pub const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(13);

/// The same for a connection that we accepted. Unit: time.
///
/// It is longer, so that the dialer's keep-alive arrives before ours is due: one of the two is enough, and each wakes
/// both ends twice. The dialer has to keep the NAT mapping open: outbound packets refresh it.
pub const QUIC_KEEP_ALIVE_ACCEPTED: Duration = Duration::from_millis(14_500);

/// The idle timeout that stands for the keep-alives of a punched path. Peers compare it, so it never changes.
pub(crate) const QUIC_IDLE_PUNCHED: Duration = Duration::from_millis(120_001);

/// The idle timeout that stands for the keep-alives of a metered line. Peers compare it, so it never changes.
pub(crate) const QUIC_IDLE_METERED: Duration = Duration::from_millis(120_002);

/// [`QUIC_KEEP_ALIVE`] on a punched path. Unit: time.
pub(crate) const QUIC_KEEP_ALIVE_PUNCHED: Duration = Duration::from_secs(19);

/// The time for its answer. Unit: time. A dead link is noticed as soon as with [`QUIC_KEEP_ALIVE`].
pub(crate) const QUIC_GRACE_PUNCHED: Duration =
    QUIC_KEEP_ALIVE.saturating_add(QUIC_IDLE).saturating_sub(QUIC_KEEP_ALIVE_PUNCHED);

/// Between its repetitions, and between the first two knocks of a dial. Unit: time. QUIC begins with the same pause.
pub(crate) const QUIC_PING_AGAIN: Duration = Duration::from_secs(1);

// A punched path survives an outage of half the idle time, too.
const _: () =
    assert!(QUIC_GRACE_PUNCHED.as_millis() - QUIC_PING_AGAIN.as_millis() > QUIC_IDLE.as_millis() / 2);

/// Round trips that an answer may always take: about three probe timeouts, as RFC 9000, section 10.1, requires.
pub(crate) const QUIC_GRACE_ROUND_TRIPS: u32 = 6;

/// [`QUIC_KEEP_ALIVE`] on a metered line. Unit: time. A ping and its answer have 133 bytes.
pub(crate) const QUIC_KEEP_ALIVE_METERED: Duration = Duration::from_secs(100);

/// An end of such a connection sends a nudge when it has sent nothing for this long. Unit: time. Many NATs forget after
/// 30 s. The fourth nudge would come just after the ping. The further times are for NATs that turn out to forget after 20, 15
/// and 10 s.
pub(crate) const QUIC_NUDGES: [Duration; 4] =
    [Duration::from_secs(26), Duration::from_secs(18), Duration::from_secs(13), Duration::from_secs(8)];

/// Bytes of a nudge. Some firewalls drop an empty datagram.
pub(crate) const QUIC_NUDGE_BYTES: usize = 1;

const _: () = assert!(QUIC_KEEP_ALIVE_METERED.as_secs() + QUIC_IDLE.as_secs() < QUIC_IDLE_PUNCHED.as_secs());

/// The time at which a peer was last heard is this exact. Unit: time. A fast flow does not pay for each packet.
pub(crate) const QUIC_HEARD_STEP: Duration = Duration::from_millis(20);

/// A packet that leaves later than this after the peer's latest one is no mere acknowledgement, which takes 25 ms. Unit: time.
pub(crate) const QUIC_ACKNOWLEDGED: Duration = Duration::from_millis(200);

/// Peers that are remembered because they accept a slower rhythm. Unit: peers. The dial follows within seconds.
pub(crate) const PATIENT_PEERS: usize = 16;

/// Addresses of ended connections and unanswered dials that a socket remembers. Unit: addresses, of 48 bytes.
pub(crate) const QUIC_SILENT_ADDRESSES: usize = 32;

/// Unanswered dials in a row after which an address counts as silent. Unit: dials. They take a minute or more.
pub(crate) const QUIC_SILENT_DIALS: u32 = 6;

/// One in so many dials of a silent address is a real one, since a node with another key answers no knock. Unit: dials.
pub(crate) const QUIC_KNOCKING_DIALS: u32 = 16;

/// Bytes of a knock. The stateless reset that answers it has to be shorter, and has at least 21 (RFC 9000, section 10.3).
pub(crate) const QUIC_KNOCK_BYTES: usize = 24;

/// Between two searches for a larger MTU. Unit: time. On a line with a small one, each loses several full datagrams.
pub(crate) const QUIC_MTU_SEARCH: Duration = Duration::from_secs(6 * 60 * 60);

/// How long a QUIC handshake may take, dialled or accepted. Unit: time. As long as a TCP dial.
pub const QUIC_HANDSHAKE_TIMEOUT: Duration = TCP_DIAL_TIMEOUT;

/// Inbound handshakes per socket above which a client must prove its address. Unit: handshakes.
///
/// The proof (Retry) costs an honest peer a round trip, so a lab that starts together is spared.
pub const QUIC_RETRY_ABOVE: usize = 12;

/// Inbound handshakes per socket above which new ones are refused. Unit: handshakes.
///
/// Each holds a TLS session and its buffers, about 25 kB: 600 kB.
pub const QUIC_HALF_OPEN: usize = 24;

/// Queued responses that belong to no connection. Unit: datagrams, of at most 1,200 bytes.
pub const QUIC_REPLIES: usize = 32;

/// Buffers for one receiving system call. Unit: buffers.
///
/// With GRO each has room for 64 KiB, which is address space rather than memory: untouched pages cost nothing.
pub const QUIC_RECEIVE_BUFFERS: usize = 8;

/// So many calls of a new socket have one such buffer. Most sockets end sooner: those of AutoNAT's dials, and of hole punches.
pub(crate) const QUIC_CALLS_OF_ONE_BUFFER: u32 = 100;

/// Receiving system calls before other work. Unit: calls.
///
/// Four full ones without GRO are 32 datagrams, about a millisecond of decryption on a router.
pub const QUIC_RECEIVE_CALLS: usize = 4;

/// Sending system calls before other work. Unit: calls, of [`QUIC_SEGMENTS`] datagrams.
pub const QUIC_SEND_CALLS: usize = 16;

/// A system call that moves this much is part of a transfer. Unit: bytes. More than a handshake or a usual message.
pub(crate) const QUIC_BUSY_BYTES: usize = 4096;

/// The transfer is over after so many turns without such a call. Unit: turns. Some have only an acknowledgement.
pub(crate) const QUIC_BUSY_TURNS: u8 = 8;

/// A slow machine asks for one acknowledgement for so many packets, instead of two. Unit: packets. The least burst of pacing.
pub(crate) const QUIC_ACK_PACKETS: u32 = 10;

/// Fewer packets are then acknowledged after this. Unit: time. Half of the shortest queue that congestion control aims at.
pub(crate) const QUIC_ACK_DELAY: Duration = Duration::from_millis(2);

/// Datagrams of one connection in one sending system call. Unit: datagrams.
///
/// As many as fit the 64 KiB that the kernel takes. Pacing allows so many only above 200 Mbit/s.
pub const QUIC_SEGMENTS: usize = 44;

/// What the kernel may queue for a socket while the node is busy. Unit: bytes. With the usual 208 kB, a pause of 10 ms loses
/// packets at 100 Mbit/s.
pub(crate) const QUIC_SOCKET_BYTES: usize = 1024 * 1024;

/// Errors of a receiving socket, one after the other, before it pauses. Unit: errors.
///
/// Each concerns one datagram; the limit is for a kernel that keeps reporting the same one.
pub const QUIC_RECEIVE_ERRORS: usize = 16;

/// How long such a pause is. Unit: time.
pub const QUIC_RECEIVE_PAUSE: Duration = Duration::from_secs(1);

/// Head start of a QUIC dial over the TCP dials of the same peer. Unit: time. RFC 8305, section 5.
pub const QUIC_HEAD_START: Duration = DNS_DIAL_STAGGER;

/// Shortest and longest time between two packets that open our NAT for DCUtR. Unit: time.
///
/// From the DCUtR specification.
pub const PUNCH_INTERVAL: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(200)];

/// How long a DCUtR hole punch over QUIC may take. Unit: time.
///
/// The other peer dials as we begin, give or take a round trip; upstream libp2p waits as long.
pub const PUNCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of such a packet, which are random. Unit: bytes. Upstream libp2p has the same.
pub const PUNCH_BYTES: usize = 64;

/// Datagrams that are not QUIC, queued for the protocol that registered for them. Unit: datagrams.
pub const DATAGRAM_QUEUE: usize = 64;

/// Longest such datagram. Unit: bytes. STUN messages stay below this on every path (RFC 8489, section 6.1).
pub const DATAGRAM_BYTES: usize = 548;

const _: () = assert!(QUIC_STREAM_WINDOW <= QUIC_WINDOW && QUIC_WINDOW as u64 <= QUIC_SEND_WINDOW);

const _: () = assert!(QUIC_WINDOW as usize <= UNREAD_BYTES_BESIDE);

const _: () = assert!(QUIC_KEEP_ALIVE.as_millis() + 1000 < QUIC_KEEP_ALIVE_ACCEPTED.as_millis());

const _: () = assert!(QUIC_KEEP_ALIVE_ACCEPTED.as_millis() < QUIC_IDLE.as_millis());

const _: () = assert!(2 * QUIC_KEEP_ALIVE.as_secs() < 30);

const _: () = assert!(QUIC_RETRY_ABOVE < QUIC_HALF_OPEN && QUIC_HALF_OPEN <= PENDING_INBOUND as usize);

const _: () = assert!(PUNCH_TIMEOUT.as_millis() < QUIC_HANDSHAKE_TIMEOUT.as_millis());

// ---- judging paths, and the proxy ---------------------------------------------------------------

/// A path that carries less may be worth replacing. Unit: bytes a second. 256 kbit/s.
pub const SLOW_RATE: u32 = 32_000;

/// The least time over which the counters of a connection are compared. Several round trips of any line.
pub(crate) const GAUGE_PERIOD: Duration = Duration::from_secs(2);

/// Less than two full packets say nothing of a path. Unit: bytes.
pub(crate) const GAUGE_BYTES: u32 = 2000;

/// Datagrams of this size show that data waits, since a sender with a backlog fills them to within a few bytes of its MTU.
/// Acknowledgements, chat messages and keystrokes make smaller ones.
pub(crate) const LARGE_DATAGRAM_BYTES: usize = 1100;

/// QUIC never lowers its MTU below this (RFC 9000, section 14), so a path that drops such full datagrams is of no use.
pub(crate) const FULL_DATAGRAM_BYTES: usize = 1200;

/// A trickle has to last for so many periods. The peer's own probe is a shorter one, and must not bring another.
pub(crate) const GAUGE_TRICKLE_PERIODS: u8 = 5;

/// Slow periods count as a row if they end within this. A throttled sender pauses for seconds after its losses.
pub(crate) const GAUGE_PAUSE: Duration = Duration::from_secs(8);

/// The first period is longer by this. Handshakes and the search for the MTU look like symptoms, and the connections
/// that a peer makes for a comparison end within it.
pub(crate) const GAUGE_WARM_UP: Duration = Duration::from_secs(6);

/// To lose more than one byte in so many is a symptom. Bad Wi-Fi loses less.
pub(crate) const GAUGE_LOSS_PART: u32 = 16;

/// How long one address of a proxy has to accept a connection: three packets.
pub(crate) const PROXY_CONNECT: Duration = Duration::from_secs(4);

/// The head of a proxy's answer, as web servers limit theirs. Unit: bytes.
pub(crate) const PROXY_HEAD_BYTES: usize = 8 * 1024;
