//! A laboratory on one machine for programs that talk with each other: networks made of namespaces, the NATs and faults
//! in them, and nodes that are spoken to in JSON lines. It knows nothing of warren, and warren's tests use it, too.

pub mod block;
pub mod confinement;
mod conntrack;
mod event_log;
pub mod home;
pub mod http;
pub mod impairment;
pub mod kind;
pub mod line;
pub mod memory_limit;
pub mod miniupnpd;
pub mod mqtt;
mod network;
pub mod node;
pub mod process;
pub mod reflector;
mod scratch;
pub mod sites;
pub mod table;
mod tun;

pub use event_log::EventLog;
pub use network::{Cable, Counters, End, Host, Lab};
pub use scratch::Scratch;
