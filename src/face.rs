//! Faces: the interfaces of a node for humans and programs. They convert between their formats and [`api`](crate::api),
//! and depend on nothing else of the node.

pub(crate) mod commands;
pub mod control;
pub mod ctl;
mod display;
pub mod fleet;
#[cfg(any(feature = "metrics", feature = "web"))]
pub mod http;
#[cfg(not(all(feature = "metrics", feature = "mqtt", feature = "web")))]
pub mod inert;
pub mod json;
pub mod json_lines;
pub mod local_time;
mod mainline;
#[cfg(feature = "metrics")]
pub mod metrics;
#[cfg(feature = "mqtt")]
pub mod mqtt;
mod peer_page;
mod privacy;
#[cfg_attr(not(feature = "terminal"), path = "face/inert/qr.rs")]
mod qr;
pub mod repl;
pub mod stdio;
mod text;
#[cfg(feature = "web")]
pub mod web;

#[cfg(not(feature = "metrics"))]
pub use self::inert as metrics;
#[cfg(not(feature = "mqtt"))]
pub use self::inert as mqtt;
#[cfg(not(feature = "web"))]
pub use self::inert as web;
