//! Stubs for the metrics, MQTT and web servers in builds without those features.
//!
//! They have the signatures of the real types, so that callers need no `#[cfg]`. Such a build rejects the
//! options that would start a server.
//!
//! The methods are documented at the real types, in `metrics.rs`, `web.rs` and the crate `warren-mqtt`.

use std::{io, net::SocketAddr, path::Path, sync::Arc};

use libp2p::identity::Keypair;
use smol::Executor;
use warren_base::faults::FaultList;
use warren_engine::{
    api::Handle,
    settings::{Config, MqttConfig, MqttFiles, sites::WebHost},
};
use warren_net::internal::transport::handshakes::Handshakes;

/// Stands in for each server. It has no values, so binding always fails.
pub(crate) enum NoServer {}

pub(crate) use NoServer as MetricsServer;
pub(crate) use NoServer as MqttServer;
pub(crate) use NoServer as WebServer;

impl NoServer {
    pub(crate) fn bind(_: SocketAddr) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn open(addr: SocketAddr, _: Option<&Path>, _: &FaultList) -> io::Result<Self> {
        Self::bind(addr)
    }

    pub(crate) fn with_access_control(self, _: MqttFiles, _: Vec<String>) -> Guarded {
        Guarded
    }

    pub(crate) async fn serve(self, _: MqttConfig, _: usize, _: Handle) {}

    pub(crate) async fn serve_pages(
        self,
        _: Vec<WebHost>,
        _: Handshakes,
        _: Arc<Executor<'static>>,
        _: Handle,
    ) {
    }

    pub(crate) async fn run(self, _: Arc<Executor<'static>>, _: Handle) {}
}

/// Closes the connection of an operator without sending metrics.
pub(crate) async fn serve_operator(_: std::os::fd::OwnedFd, _: Handle) {}

/// Stands in for a configured MQTT server. Unlike [`NoServer`] it has a value, so that the compiler does not
/// warn about unreachable code in the caller.
pub(crate) struct Guarded;

impl Guarded {
    pub(crate) fn with_late_if(self, _: bool) -> Self {
        self
    }

    pub(crate) fn with_site_if(self, _: bool) -> Self {
        self
    }

    pub(crate) fn with_session_file(self, _: SessionFile) -> Self {
        self
    }

    pub(crate) async fn serve(self, _: MqttConfig, _: usize, _: Handle) {}
}

/// Stands in for the file of stored MQTT sessions.
pub(crate) struct SessionFile;

impl SessionFile {
    /// This build cannot read sessions, and so finds no damage.
    pub(crate) fn is_intact(_: &Keypair, _: &[u8]) -> bool {
        true
    }

    pub(crate) fn is_journal_intact(_: &Keypair, _: &[u8]) -> bool {
        true
    }

    pub(crate) fn waiting_for_disk(self, _: Option<async_channel::Receiver<()>>, _: &FaultList) -> Self {
        self
    }

    pub(crate) fn new(_: &Config, _: &Keypair) -> Self {
        SessionFile
    }
}

/// Stands in for the counters of messages that the MQTT server has lost.
pub(super) mod losses {
    pub(in crate::app::frontend) fn totals() -> impl Iterator<Item = ([&'static str; 1], u64)> {
        std::iter::empty()
    }
}
