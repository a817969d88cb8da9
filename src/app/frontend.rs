//! The frontends: the interfaces through which people and programs use a node. They include the terminal
//! chat, JSON lines, the control socket, the web page, metrics and MQTT. Each converts between its own format
//! and the commands and events of [`api`](warren_engine::api).
//!
//! In a build without the feature for a server, the stubs in `inert` replace that server's module.

pub(crate) mod backup;
pub(crate) mod commands;
pub(crate) mod control;
pub(crate) mod ctl;
mod display;
pub(crate) mod fleet;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
#[cfg(any(feature = "metrics", feature = "web"))]
pub(crate) mod http;
#[cfg(not(all(feature = "metrics", feature = "mqtt", feature = "web")))]
pub(crate) mod inert;
pub(crate) mod jobs;
pub(crate) mod json;
pub(crate) mod json_lines;
pub(crate) mod limits;
pub(crate) mod local_time;
mod mainline;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
mod notes;
mod peer_page;
mod privacy;
#[cfg_attr(not(feature = "terminal"), path = "frontend/inert/qr.rs")]
mod qr;
mod requests;
pub(crate) mod stdio;
pub(crate) mod terminal;
mod text;
#[cfg(feature = "web")]
pub(crate) mod web;

#[cfg(feature = "mqtt")]
pub(crate) use warren_mqtt as mqtt;

#[cfg(not(feature = "metrics"))]
pub(crate) use self::inert as metrics;
#[cfg(not(feature = "mqtt"))]
pub(crate) use self::inert as mqtt;
#[cfg(not(feature = "web"))]
pub(crate) use self::inert as web;
