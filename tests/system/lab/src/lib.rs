//! A laboratory on one machine for programs that talk with each other: networks made of namespaces, the NATs and faults
//! in them, and nodes that are spoken to in JSON lines. Tests, checks and measurements share it.
//!
//! A [`World`] is a [`Lab`] with files and logs. A [`program::Program`] makes a [`Launch`], which starts a [`node::Node`].
//! The lab knows warren's command line, and does not link to warren.

pub mod block;
pub mod choice;
pub mod circuit;
pub mod confinement;
mod conntrack;
mod event_log;
pub mod home;
pub mod http;
pub mod impairment;
pub mod kind;
mod launch;
pub mod line;
pub mod machine;
pub mod memory_limit;
pub mod memory_of;
pub mod miniupnpd;
pub mod mqtt;
mod network;
pub mod node;
pub mod observer;
pub mod process;
pub mod program;
pub mod queue;
pub mod reflector;
pub mod relay_peers;
pub mod relay_site;
pub mod running;
mod scratch;
pub mod sites;
pub mod ssh;
pub mod table;
pub mod tally;
mod tun;
pub mod verdict;
pub mod wait;
mod world;

pub use event_log::EventLog;
pub use launch::Launch;
pub use network::{Cable, Counters, End, Host, Lab};
pub use scratch::{Scratch, write_random};
pub use world::World;
