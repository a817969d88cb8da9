//! Rooms between machines behind home routers, without a server.
//!
//! A [`Warren`] is a node of a peer-to-peer network. Nodes meet in [rooms](Room), where each member's signed messages
//! reach all other members. A node can also open a [byte stream](Stream) to one peer, or send that peer a
//! [direct message](DirectMessage). Nodes find their peers, traverse NATs and reconnect automatically. warren speaks
//! [libp2p](https://libp2p.io), and runs on Linux. Nodes of this library and of the `warren` program can share rooms.
//!
//! The public registry's crate `warren` is another program. Depend on this one by `cargo add warren --git URL`, with the
//! address of its repository, or by `--path`. The examples also need `cargo add smol`.
//!
//! # Two nodes, a private room and a stream
//!
//! ```
//! use warren::Warren;
//!
//! fn main() -> warren::Result<()> {
//!     smol::block_on(async {
//!         let ada = Warren::builder().nick("ada").loopback().spawn().await?;
//!         let home = ada.create_private("home").await?;
//!         let mut temperatures = home.subscribe("+/temp").await?;
//!         let log = ada.listen("log", &home).await?;
//!
//!         let pump = Warren::builder().nick("pump").loopback().spawn().await?;
//!         let room = pump.join(home.invite().await?).await?;
//!         room.publish("cellar/temp", "4.5").await?;
//!         let message = temperatures.next().await.expect("ada runs")?;
//!         assert_eq!((message.nick(), message.payload()), ("pump", &b"4.5"[..]));
//!
//!         pump.connect(ada.id(), "log").await?.write_all(b"started").await?;
//!         let mut line = String::new();
//!         log.accept().await?.read_to_string(&mut line).await?;
//!         assert_eq!(line, "started");
//!
//!         pump.shutdown().await?;
//!         ada.shutdown().await
//!     })
//! }
//! ```
//!
//! Between machines, leave out [`loopback`](Builder::loopback), and pass the [`Invitation`] on as text.
//!
//! **Any executor will do.** Each node runs on a thread of its own, and its handles and futures are `Send`. Under tokio,
//! put the same lines into a `#[tokio::main] async fn main`. A process can have several nodes. They log through the
//! [`log`] crate.
//!
//! # Finding peers
//!
//! Members of a room in one local network find each other automatically. An invitation contains the addresses of the
//! node that created it. Nodes in different homes need one node that all can reach: a member whose router opens a port
//! for it, or a `warren relay` that you run. Pass its address to [`bootstrap`](Builder::bootstrap). There are no public
//! relays. Finding peers through BitTorrent's DHT is available only in the program.
//!
//! # Messages
//!
//! A room is **public** unless it was [created as private](Warren::create_private): anybody who knows its name can read and
//! write there. [`publish`](Room::publish) sends up to 16 MiB under a subject, and [`subscribe`](Room::subscribe) selects
//! subjects as MQTT does. A [`Subscription`] receives each author's messages once and in order. Lost messages are
//! reported as a [`Gap`], an error after which the subscription continues.
//!
//! A subscription can also [start](Start) with the retained message of each subject, or resume an earlier subscription:
//!
//! ```
//! # smol::block_on(async {
//! use warren::{Start, Warren};
//!
//! let node = Warren::builder().loopback().spawn().await?;
//! let room = node.join("garden").await?;
//! room.publish_retained("valve", "open").await?;
//!
//! let mut valve = room.subscribe_from("valve", Start::Retained).await?;
//! assert_eq!(valve.next().await.expect("the node runs")?.text(), "open");
//! let stored = valve.cursor().to_string();
//! drop(valve);
//!
//! room.publish_retained("valve", "closed").await?;
//! let mut valve = room.subscribe_from("valve", Start::Cursor(stored.parse()?)).await?;
//! assert_eq!(valve.next().await.expect("the node runs")?.text(), "closed");
//! # node.shutdown().await }).unwrap();
//! ```
//!
//! # One peer
//!
//! [`listen`](Warren::listen) offers a service to the peers that you [allow](Allow), and [`connect`](Warren::connect) opens a
//! [`Stream`] to it. A stream survives a change of address, and moves from a relay to a direct connection when there is
//! one. Both nodes must be running. A direct message instead waits in an outbox until its recipient is reachable:
//!
//! ```
//! # smol::block_on(async {
//! # let ada = warren::Warren::builder().loopback().spawn().await?;
//! # let bob = warren::Warren::builder().loopback().spawn().await?;
//! # bob.join(ada.join("den").await?.invite().await?).await?;
//! let receipt = ada.send_direct(bob.id(), "is the door closed?").await?;
//! receipt.delivered().await?;
//!
//! let message = bob.inbox().next().await.expect("bob runs");
//! assert_eq!((message.author(), message.text()), (ada.id(), "is the door closed?"));
//! # ada.shutdown().await?;
//! # bob.shutdown().await }).unwrap();
//! ```
//!
//! # State
//!
//! By default a node writes no file, so it has a new [`PeerId`] at each start, and forgets its private rooms. With
//! [`state_dir`](Builder::state_dir) it keeps its identity and those rooms. Messages survive a restart only at other
//! members, or in a [`history_dir`](Builder::history_dir).
//!
//! ```no_run
//! # async fn example(invitation: &str) -> warren::Result<()> {
//! let node = warren::Warren::builder().state_dir("/var/lib/pump").spawn().await?;
//! // Once the node is a member, this also works after the invitation has expired.
//! let room = node.join(invitation).await?;
//! # Ok(()) }
//! ```
//!
//! # Errors
//!
//! Calls return an [`Error`] with an [`ErrorKind`] to match on. Besides the kinds that a method documents, every call can
//! fail with [`Stopped`](ErrorKind::Stopped), and every call on a room with [`NotInRoom`](ErrorKind::NotInRoom).
//!
//! # Cargo features
//!
//! All features are on by default. With only `rooms`, a node has public rooms over TCP. Private rooms need `private`, direct
//! messages `mail`, and streams `control`; without its feature, a call returns an error. `kad`, `quic`, `dns`, `mdns`, `stun`,
//! `portmap` and `autonat` find and reach peers. The last six do not turn `rooms` on.
//!
//! # More
//!
//! [`transport`] has TCP, QUIC and DNS for a libp2p swarm of your own on smol. The folder `examples` of the source has a
//! chat, a sensor, an echo service and such a swarm.
#![forbid(unsafe_code)]
// Only the full build checks for unused code, because a smaller build leaves some shared code unused.
#![cfg_attr(not(feature = "default"), allow(dead_code, unused_imports))]
// Some items are `pub` only for the module `internal`.
#![cfg_attr(not(feature = "internal"), allow(unreachable_pub))]

// The unit tests include harnesses of `tests/fuzz`, which use this crate by its name.
#[cfg(test)]
extern crate self as warren;

mod app;
mod embed;
#[cfg(any(test, feature = "internal"))]
#[doc(hidden)]
pub mod internal;

#[doc(no_inline)]
pub use libp2p::{Multiaddr, PeerId, identity::Keypair};
pub use warren_net::transport;

#[doc(hidden)]
pub use self::app::entry;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub use self::app::fuzzing;
pub use self::embed::{
    Allow, Builder, Cursor, Device, DirectMessage, Error, ErrorKind, Event, Events, Gap, Inbox, Invitation,
    Listener, Message, OpenInvitation, Peer, Receipt, Result, Role, Room, Roster, Start, Stream,
    Subscription, Warren,
};
