//! Limits and timeouts of the transports and of name resolution.
//!
//! This file has the constants that are public or shared. A limit that only one file needs is defined in that
//! file. Where limits depend on each other, a `const` assertion checks the relation.
//!
//! `UNREAD_BYTES`, in the crate's main `limits` module, is the memory budget for data that peers have sent
//! and this node has not read yet.

use std::time::Duration;

use crate::limits::{BULK_WINDOW, PENDING_INBOUND, UNREAD_BYTES_BESIDE, YAMUX_STREAMS, YAMUX_WINDOW};

/// Timeout for the kernel's answer to a netlink request. An answer takes microseconds; the timeout is for a
/// kernel that drops the request.
pub const NETLINK_TIMEOUT: Duration = Duration::from_millis(100);

/// Maximum number of datagrams that are read for one list of addresses or routes. The rest is ignored.
///
/// A datagram has up to [`NETLINK_BYTES`], or about 100 entries. That allows 100,000 routes, which take 0.1
/// s. The IPv4 default route comes first.
pub const NETLINK_ANSWERS: u32 = 1024;

/// Maximum number of requests for a netlink list that keeps changing while it is read. The last answer is
/// used even if it is inconsistent.
pub const NETLINK_DUMPS: u32 = 3;

/// Interval at which addresses and routes are polled on a machine that does not report their changes.
pub const NETLINK_POLL: Duration = Duration::from_secs(10);

/// Maximum number of sockets that have punched a hole and wait for their dial.
pub const PUNCH_QUEUED_SOCKETS: usize = 4;

/// Maximum number of IPv4 routes. With more, the choice of the uplink is left to the kernel.
///
/// A route takes 18 bytes, and a machine with two uplinks searches the list for each packet. A home has about
/// twenty routes, and mwan3 (OpenWrt's manager of several uplinks) copies them for each uplink.
pub const UPLINK_ROUTES: usize = 256;

/// How long packets may go out without any coming in before the uplink is probed. It covers several round
/// trips.
pub const UPLINK_SILENCE: Duration = Duration::from_secs(1);

/// Longest gap between two packets for which the second counts as a retransmission. QUIC's first two
/// retransmissions come sooner on any path, and its keep-alive comes later.
pub const UPLINK_REPEAT: Duration = Duration::from_secs(3);

/// Maximum bytes of QUIC datagrams that are queued for one connection to send, or for one tunnel (a forwarded
/// UDP flow) to read. The oldest are dropped.
pub(crate) const CARRIER_QUEUE_BYTES: usize = 256 * 1024;

// ---- connections --------------------------------------------------------------------------------

/// Burst size of the rate limit for inbound handshakes from all networks. It covers a group of peers that
/// start together, or the clients of a relay that has restarted. A handshake costs about 1 ms on a PC, and 20
/// ms on a router.
pub const HANDSHAKE_BURST: u32 = 128;

/// Interval between inbound handshakes once [`HANDSHAKE_BURST`] is spent. That is 16 a second, or a third of
/// a router's CPU time.
pub const HANDSHAKE_PACE: Duration = Duration::from_micros(62_500);

/// Burst size for handshakes from one IPv4 /24 or IPv6 /48 while the total rate limit is exceeded. It covers
/// the nodes of a home, each with a few tries.
pub const HANDSHAKE_BURST_PER_OWNER: u32 = 8;

/// Interval between handshakes from one network once [`HANDSHAKE_BURST_PER_OWNER`] is spent.
pub const HANDSHAKE_PACE_PER_OWNER: Duration = Duration::from_secs(2);

/// Maximum number of networks whose handshake rate is tracked, at 40 bytes each. An attacker with more
/// networks escapes the limit per network.
pub const HANDSHAKE_OWNERS: usize = 512;

/// Timeout for a dial including its handshakes (TCP, Noise, yamux), and for the handshakes of an inbound
/// connection. Each handshake takes one or two round trips, so this is sized for the slowest links.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

// ---- browsers -----------------------------------------------------------------------------------

/// Maximum size of the HTTP request or response that opens a WebSocket, in bytes. A browser sends 500, plus
/// the host's cookies.
pub const WEBSOCKET_HEAD_BYTES: usize = 8 * 1024;

/// Maximum number of header fields in a WebSocket handshake. A browser sends 12, and a proxy adds some.
pub const WEBSOCKET_FIELDS: usize = 48;

/// Maximum size of a received WebSocket frame, in bytes. Frames are never buffered whole, but a peer cannot
/// have more to send at once than its yamux windows allow.
pub const WEBSOCKET_FRAME_BYTES: u32 = YAMUX_STREAMS as u32 * YAMUX_WINDOW;

/// Maximum size of a sent WebSocket frame, in bytes. One encrypted yamux frame fits.
pub const WEBSOCKET_WRITE_BYTES: usize = YAMUX_FRAME_BYTES + 1024;

/// Size of a WebSocket's read buffer, in bytes, so that a small frame takes one system call. Longer reads
/// bypass the buffer.
pub const WEBSOCKET_READ_BYTES: usize = 512;

/// Maximum number of reads before a WebSocket yields to other tasks. A peer could send frames without data
/// for ever.
pub const WEBSOCKET_READS: usize = 256;

/// [`TCP_KEEP_IDLE`] for a browser. The usual value would cost 900 bytes a minute, and keep the radio of a
/// phone awake.
pub const BROWSER_KEEP_IDLE: Duration = Duration::from_secs(60);

/// [`TCP_UNACKED`] for a browser. It is longer because a phone that saves power answers late.
pub const BROWSER_UNACKED: Duration = Duration::from_secs(75);

/// Maximum size of the request that opens a WebTransport session, in bytes. A browser sends 150, and no
/// cookies.
pub const WEBTRANSPORT_REQUEST_BYTES: usize = 4096;

/// Maximum number of unidirectional streams of a client. This is the minimum that HTTP/3 allows (RFC 9114,
/// section 6.2).
pub const WEBTRANSPORT_UNI_STREAMS: u32 = 3;

/// Size of the datagram frames that are accepted for WebTransport, in bytes. WebTransport requires support
/// for them; they are discarded at once.
pub const WEBTRANSPORT_DATAGRAM_BYTES: usize = 1500;

/// Replaces [`QUIC_IDLE`] at a listener, whose client may be a browser.
///
/// The shorter timeout of the two ends applies, so nothing changes between warren nodes. Chromium times out a
/// second before the agreed time. With [`QUIC_IDLE`] that would be after 14 s, before this node's keep-alive
/// ([`QUIC_KEEP_ALIVE_ACCEPTED`]). The price: a dead link to a browser, or to another program that offers as
/// long a timeout, can take longer than `DEAD_LINK` (30 s) to be noticed.
pub const WEBTRANSPORT_IDLE: Duration = Duration::from_secs(30);

/// Number of days for which one WebTransport certificate is used. With a day of margin at each end, this
/// makes the 14 days that browsers accept.
pub const CERTIFICATE_DAYS: u64 = 12;

const _: () = assert!(WEBSOCKET_WRITE_BYTES <= u16::MAX as usize);

// ---- TCP ----------------------------------------------------------------------------------------

/// Maximum number of connections that the kernel queues for one TCP listener until they are accepted.
///
/// One turn of the loop accepts them all; 256 covers a burst of a whole lab that starts at once, and costs nothing
/// while it is not used. The kernel caps it at `net.core.somaxconn`.
pub const TCP_LISTEN_BACKLOG: i32 = 256;

/// Timeout for a TCP dial.
///
/// Linux repeats a SYN after 1, 3 and 7 seconds, so ten seconds are four tries. A peer that has not answered by then is
/// dialled again after a back-off.
pub const TCP_DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// First pause of a listener that could not accept because a resource ran out.
///
/// The pause doubles with every failure in a row. A peer does not notice a tenth of a second, and in that
/// time connections that are about to close return their descriptors.
pub const TCP_ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Longest pause of a listener that cannot accept.
///
/// A process that stays out of descriptors then wakes (and logs) once in five seconds, which is still well below the
/// timeout of a dialling peer.
pub const TCP_ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Maximum number of connections in a row that may fail in the backlog before the listener pauses.
///
/// Each failed `accept` removes one connection from the backlog, so the loop ends by itself. The limit is for
/// a kernel that keeps reporting the same error.
pub const TCP_ACCEPT_SKIPS: usize = 64;

/// How long a TCP connection is idle before the kernel sends a keep-alive.
///
/// A keep-alive wakes no task. It costs both ends about 100 bytes, and each end sends its own.
pub const TCP_KEEP_IDLE: Duration = Duration::from_secs(9);

/// Maximum size of a TCP segment across the Internet, in bytes.
///
/// With its headers it fits IPv6's minimum MTU of 1280, so it passes a link that silently drops larger
/// packets. That costs 1 % more bytes than Ethernet's segments. The traffic meter also uses this size to
/// estimate the headers.
pub(crate) const TCP_SEGMENT_BYTES: usize = 1220;

/// Interval at which the kernel repeats an unanswered keep-alive. Three keep-alives are sent before
/// [`TCP_UNACKED`] closes the connection.
pub const TCP_KEEP_INTERVAL: Duration = Duration::from_secs(2);

/// How long a TCP connection survives without an acknowledgement of its data or, if it is idle, of its
/// keep-alives. The time counts from the last packet received.
///
/// The kernel checks this when the next keep-alive is due, so an idle connection closes 15 s after its link
/// dies. Data sent just before that restarts the timer, which makes 29 s. A connection always survives an
/// outage of 6 s, and one of 14 s while it is sending.
pub const TCP_UNACKED: Duration = Duration::from_secs(14);

/// Size of the buffer for one read from netlink, in bytes. The kernel makes its messages fit; netlink(7)
/// recommends at least 8192.
pub const NETLINK_BYTES: usize = 8192;

/// Pause before the interface watcher is reopened after a failure.
///
/// Netlink fails when the kernel has no memory for it; a few seconds give it time to recover.
pub const INTERFACE_RETRY: Duration = Duration::from_secs(3);

const _: () = assert!(TCP_KEEP_IDLE.as_secs() + 2 * TCP_KEEP_INTERVAL.as_secs() < TCP_UNACKED.as_secs());

const _: () = assert!(TCP_ACCEPT_PAUSE.as_millis() < TCP_ACCEPT_PAUSE_MAX.as_millis());

const _: () = assert!(TCP_ACCEPT_PAUSE_MAX.as_millis() < TCP_DIAL_TIMEOUT.as_millis());

const _: () = assert!(TCP_DIAL_TIMEOUT.as_millis() < HANDSHAKE_TIMEOUT.as_millis());

// ---- streams ------------------------------------------------------------------------------------

/// Burst size of the rate limit for the streams that a peer opens on one connection.
///
/// A relay opens one stream for each circuit, and a DHT or a topic that starts opens some tens. A peer that
/// exceeds the limit is faulty or malicious, and its connection is closed: each stream costs a negotiation,
/// and some cost a signature.
pub const STREAM_BURST: u32 = 128;

/// Interval between new streams once [`STREAM_BURST`] is spent. Honest peers need a few streams a second over
/// long periods.
pub const STREAM_INTERVAL: Duration = Duration::from_millis(20);

/// Receive window of a yamux stream while half of `UNREAD_BYTES` is used, in bytes.
pub const YAMUX_WINDOW_CROWDED: u32 = 64 * 1024;

/// Maximum payload of a sent yamux frame, in bytes.
///
/// Streams take turns after each frame. At 1 Mbit/s, a small message waits 0.13 s for each stream that has a
/// full frame to send.
pub const YAMUX_FRAME_BYTES: usize = 16 * 1024;

/// Maximum number of frames that one stream queues for sending. While half of `UNREAD_BYTES` is used, the
/// limit is one.
///
/// With only one frame, the tasks of a relay's two connections wake each other for each 16 KiB.
pub const YAMUX_FRAMES: usize = 4;

/// Timeout for the orderly close of a yamux connection. A peer that reads has received the remaining data by
/// then.
pub const YAMUX_CLOSE: Duration = Duration::from_secs(2);

/// Size of yamux's read buffer, which is on the stack, in bytes.
pub const YAMUX_READ_BYTES: usize = 8 * 1024;

/// Maximum number of reads before a yamux connection yields, so that its streams are read and other
/// connections get a turn.
pub const YAMUX_READS: usize = 8;

/// Number of received frames after which a yamux connection yields early. A single read can contain 600
/// nearly empty frames.
pub const YAMUX_FRAMES_AT_ONCE: usize = 100;

const _: () = assert!(STREAM_BURST as usize >= 4 * YAMUX_STREAMS);

const _: () = assert!(YAMUX_WINDOW_CROWDED < YAMUX_WINDOW);

// ---- DNS ----------------------------------------------------------------------------------------

/// Maximum number of name servers that are used from `resolv.conf`. glibc and musl have the same limit
/// (`MAXNS`).
pub const DNS_SERVERS: usize = 3;

/// How long a server may take before the next query is sent, unless `options timeout:N` sets it.
///
/// A home router that asks its provider answers within a fraction of a second; two seconds leave room for a lost
/// datagram on a mobile link, and a dead first server still costs little.
pub const DNS_TRY_TIMEOUT: Duration = Duration::from_secs(2);

/// How often each server is asked, unless `options attempts:N` sets it. This is the default of glibc and
/// musl.
pub const DNS_TRIES: u32 = 2;

/// Largest value that `options attempts:N` can set. glibc caps it at 5 as well.
pub const DNS_TRIES_MAX: u32 = 5;

/// Timeout for one lookup, over all servers and rounds. It equals the timeout of a TCP dial; the caller waits
/// for both.
pub const DNS_LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a lookup waits for IPv6 addresses once it has an IPv4 address with a route.
///
/// RFC 8305 proposes 50 ms; slow home routers ask for the two families one after the other.
pub const DNS_OTHER_FAMILY: Duration = Duration::from_millis(200);

/// Number of mismatching datagrams after which a query to a server is given up.
///
/// Late answers to another program's query are rare. A larger number comes from an attacker who guesses the
/// 16-bit ID, and who gets this many guesses per socket: a chance of 1 in 2,048.
pub const DNS_STRAYS: usize = 32;

/// Maximum size of an answer over UDP, in bytes. Queries announce it by EDNS. 1232 fits every path without
/// fragmentation.
pub const DNS_UDP_BYTES: usize = 1232;

/// Maximum size of an answer over TCP, in bytes.
///
/// This is all that the protocol allows, because a `/dnsaddr` may list hundreds of peers, of which one is
/// wanted.
pub const DNS_TCP_BYTES: usize = 65_535;

/// Maximum number of addresses that are used from one lookup, for each IP family.
///
/// More addresses than can be dialled are of no use. Of the records for a `/dnsaddr`, only the matching ones
/// count.
pub const DNS_ADDRESSES: usize = 16;

/// Maximum number of lookups for one dialled address, including those of names in `/dnsaddr` records.
///
/// The limit breaks cycles. Upstream libp2p has the same number.
pub const DNS_LOOKUPS: usize = 32;

/// Maximum number of concurrent lookups for one dialled address.
///
/// Each lookup has up to two sockets for each server. Together with the dials, that bounds what a flood of
/// names can cost.
pub const DNS_LOOKUPS_AT_ONCE: usize = 4;

/// Maximum number of connection attempts for one dialled address. Upstream libp2p has the same number.
pub const DNS_DIALS: usize = 16;

/// Head start of one connection attempt over the next.
///
/// RFC 8305, section 5, recommends 250 ms: longer than most round trips, shorter than a user notices.
pub const DNS_DIAL_STAGGER: Duration = Duration::from_millis(250);

/// Maximum number of bytes that are read from `resolv.conf`. Three servers and some comments fit many times.
pub const DNS_RESOLV_CONF_BYTES: u64 = 16 * 1024;

/// Maximum number of bytes that are read from the hosts file, line by line.
///
/// Block lists make the file long. This much is read in a few milliseconds, on a separate thread.
pub const DNS_HOSTS_BYTES: u64 = 4 * 1024 * 1024;

const _: () = assert!(DNS_TRIES <= DNS_TRIES_MAX);

const _: () = assert!(DNS_TRY_TIMEOUT.as_millis() * 2 < DNS_LOOKUP_TIMEOUT.as_millis());

const _: () = assert!(DNS_UDP_BYTES < DNS_TCP_BYTES && DNS_TCP_BYTES <= u16::MAX as usize);

// ---- QUIC ---------------------------------------------------------------------------------------

/// Maximum size of a certificate that is parsed, in bytes.
///
/// Ours has 400; one with an RSA key of 8,192 bits, for a host with another such key, would have 4,300.
pub const QUIC_CERTIFICATE_BYTES: usize = 8 * 1024;

/// The start of 2026, in seconds since 1970. A clock that shows an earlier time is wrong.
///
/// Routers without a clock chip boot in 1970, or at the build time of their firmware, and may stay there.
pub const CLOCK_FLOOR: u64 = 1_767_225_600;

// The certificate parser supports lengths of up to two bytes.
const _: () = assert!(QUIC_CERTIFICATE_BYTES <= u16::MAX as usize);

/// Maximum number of streams that a peer may have open on one QUIC connection. It is the same as with yamux.
pub const QUIC_STREAMS: u32 = YAMUX_STREAMS as u32;

/// Bytes that any peer may have in flight or unread on a QUIC stream, if that is the only stream in use.
///
/// It equals [`YAMUX_WINDOW`], which holds fifteen of the largest messages and allows 5 MB/s at a round trip
/// of 50 ms.
pub const QUIC_STREAM_WINDOW: u32 = YAMUX_WINDOW;

/// Receive window of one stream on a machine with ample memory, in bytes. It matters once the connection's
/// window has grown, and leaves some of that window for the other streams.
pub(crate) const QUIC_BULK_STREAM_WINDOW: u32 = BULK_WINDOW as u32 - QUIC_STREAM_WINDOW;

/// Receive window of a connection without bulk streams, in bytes.
///
/// This is how much a hostile peer can make one connection hold. `UNREAD_BYTES` limits all connections
/// together.
pub const QUIC_WINDOW: u32 = 512 * 1024;

/// [`QUIC_WINDOW`] for a connection that we accepted. It is smaller because anybody can open such a
/// connection, and data that it holds behind a gap in a stream cannot be counted.
pub const QUIC_WINDOW_ACCEPTED: u32 = QUIC_STREAM_WINDOW;

/// Maximum bytes of one connection that are written and not yet acknowledged.
///
/// It is the counterpart of [`QUIC_WINDOW`]: a peer with the same limits accepts no more.
pub const QUIC_SEND_WINDOW: u64 = 512 * 1024;

/// Maximum bytes of the handshake that may arrive out of order. A libp2p handshake has about 1,500.
pub const QUIC_CRYPTO_BUFFER: usize = 8 * 1024;

/// Idle timeout: a QUIC connection on which nothing arrives for this long is lost.
///
/// The first packet that we send during the silence restarts the timer (RFC 9000, section 10.1), so a dead
/// link is noticed within this time plus the keep-alive interval. Packets are retransmitted at intervals that
/// double, so an outage of half this time is survived. Other programs that dial this node may agree on up to
/// [`WEBTRANSPORT_IDLE`].
pub const QUIC_IDLE: Duration = Duration::from_secs(15);

/// How long a QUIC connection that we dialled is idle before it sends a keep-alive.
///
/// RFC 4787, REQ-5, requires NATs to keep a UDP mapping for 2 minutes; many home routers keep it for 30 s. So
/// one keep-alive may be lost with all its retransmissions, and the next still comes in time.
pub const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(13);

/// How long a QUIC connection that we accepted is idle before it sends a keep-alive.
///
/// It is longer than [`QUIC_KEEP_ALIVE`], so that the dialer's keep-alive arrives before ours is due. One of
/// the two is enough, and each wakes both ends twice. It has to be the dialer's, because outbound packets
/// refresh its NAT mapping.
pub const QUIC_KEEP_ALIVE_ACCEPTED: Duration = Duration::from_millis(14_500);

/// Interval between repeated keep-alives on a hole-punched path, and between the first two knocks of a dial
/// (see `quic/core/silent.rs`). QUIC's own retransmissions begin with the same pause.
pub(crate) const QUIC_PING_AGAIN: Duration = Duration::from_secs(1);

/// Size of a nudge, the datagram that keeps a NAT mapping open on a metered link, in bytes. Some firewalls
/// drop an empty datagram.
pub(crate) const QUIC_NUDGE_BYTES: usize = 1;

/// Number of unanswered dials in a row after which an address counts as silent. They take a minute or more.
pub(crate) const QUIC_SILENT_DIALS: u32 = 6;

/// One in this many dials of a silent address sends a real handshake instead of knocks, since a node with
/// another key answers no knock.
pub(crate) const QUIC_KNOCKING_DIALS: u32 = 16;

/// Size of a knock (see `quic/core/silent.rs`), in bytes. The stateless reset that answers it has to be
/// shorter, and has at least 21 (RFC 9000, section 10.3).
pub(crate) const QUIC_KNOCK_BYTES: usize = 24;

/// Timeout for a QUIC handshake, dialled or accepted. It equals the timeout of a TCP dial.
pub const QUIC_HANDSHAKE_TIMEOUT: Duration = TCP_DIAL_TIMEOUT;

/// While at least this many inbound handshakes are pending on a socket, a new client must prove its address.
///
/// The proof (Retry) costs an honest peer a round trip, so a lab that starts together is spared.
pub const QUIC_RETRY_ABOVE: usize = 12;

/// Maximum number of pending inbound handshakes on a socket.
///
/// Each holds a TLS session and its buffers of about 25 kB, which makes 600 kB in total.
pub const QUIC_HALF_OPEN: usize = 24;

/// Maximum number of queued responses that belong to no connection. Each is a datagram of at most 1,200
/// bytes.
pub const QUIC_REPLIES: usize = 32;

/// Number of buffers for one receiving system call.
///
/// With GRO each has room for 64 KiB, which is address space rather than memory: untouched pages cost nothing.
pub const QUIC_RECEIVE_BUFFERS: usize = 8;

/// Maximum number of receiving system calls before the driver does other work.
///
/// Without GRO, four full calls return 32 datagrams, which take a router about a millisecond to decrypt.
pub const QUIC_RECEIVE_CALLS: usize = 4;

/// Maximum number of sending system calls before the driver does other work. Each sends up to
/// [`QUIC_SEGMENTS`] datagrams.
pub const QUIC_SEND_CALLS: usize = 16;

/// Maximum number of datagrams of one connection in one sending system call.
///
/// This many fit the 64 KiB that the kernel accepts. Pacing allows such a burst only above 200 Mbit/s.
pub const QUIC_SEGMENTS: usize = 44;

/// Number of receive errors in a row after which a socket pauses.
///
/// Each error concerns one datagram. The limit is for a kernel that keeps reporting the same error.
pub const QUIC_RECEIVE_ERRORS: usize = 16;

/// How long a socket pauses after [`QUIC_RECEIVE_ERRORS`] errors.
pub const QUIC_RECEIVE_PAUSE: Duration = Duration::from_secs(1);

/// Head start of a QUIC dial over the TCP dials of the same peer (RFC 8305, section 5).
pub const QUIC_HEAD_START: Duration = DNS_DIAL_STAGGER;

/// Shortest and longest interval between the packets that open our NAT for DCUtR, from its specification.
pub const PUNCH_INTERVAL: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(200)];

/// Timeout for a DCUtR hole punch over QUIC.
///
/// The other peer dials as we begin, give or take a round trip; upstream libp2p waits as long.
pub const PUNCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Size of a packet that opens our NAT for DCUtR, in bytes. Its content is random. Upstream libp2p uses the
/// same size.
pub const PUNCH_BYTES: usize = 64;

/// Maximum number of non-QUIC datagrams that are queued for the protocol that registered for them.
pub const DATAGRAM_QUEUE: usize = 64;

/// Maximum size of a STUN or punch datagram, in bytes. STUN messages stay below this on every path (RFC 8489,
/// section 6.1).
pub const DATAGRAM_BYTES: usize = 548;

const _: () = assert!(QUIC_STREAM_WINDOW <= QUIC_WINDOW && QUIC_WINDOW as u64 <= QUIC_SEND_WINDOW);

const _: () = assert!(QUIC_WINDOW as usize <= UNREAD_BYTES_BESIDE);

const _: () = assert!(QUIC_KEEP_ALIVE.as_millis() + 1000 < QUIC_KEEP_ALIVE_ACCEPTED.as_millis());

const _: () = assert!(QUIC_KEEP_ALIVE_ACCEPTED.as_millis() < QUIC_IDLE.as_millis());

const _: () = assert!(2 * QUIC_KEEP_ALIVE.as_secs() < 30);

const _: () = assert!(QUIC_RETRY_ABOVE < QUIC_HALF_OPEN && QUIC_HALF_OPEN <= PENDING_INBOUND as usize);

const _: () = assert!(PUNCH_TIMEOUT.as_millis() < QUIC_HANDSHAKE_TIMEOUT.as_millis());

// ---- judging paths ------------------------------------------------------------------------------

/// Rate below which a path may be worth replacing, in bytes per second (256 kbit/s).
pub const SLOW_RATE: u32 = 32_000;

/// Size of a full datagram at QUIC's minimum MTU (RFC 9000, section 14), in bytes. A path that drops such
/// datagrams is of no use.
pub(crate) const FULL_DATAGRAM_BYTES: usize = 1200;
