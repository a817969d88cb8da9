//! The constructor `Node::new` and its error, as released in 0.2. It takes the [`Config`] of that release,
//! converts it to the current one, and calls `Node::from_config`.

use std::sync::Arc;

use libp2p::{Multiaddr, identity::Keypair};
use smol::Executor;

use super::{api::Refusal, config::Config};
use crate::{
    base::model::Room,
    engine::{
        api::Handle,
        node::{Node, StartFault},
    },
};

/// Why a node could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot listen on {addr}: {why}")]
    Listen { addr: Multiaddr, why: String },
    #[error("cannot set up the transport: {0}")]
    Transport(String),
    #[error("cannot join room '{room}': {why}")]
    Room { room: Room, why: Refusal },
}

impl Node {
    /// Creates a node that listens and has joined its rooms. Connections run as tasks on `executor`.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn new(
        config: &Config,
        key: Keypair,
        executor: Arc<Executor<'static>>,
    ) -> Result<(Self, Handle), StartError> {
        Ok(Self::from_config(&config.to_live(), key, executor)?)
    }
}

// Generates the conversions between `StartError` and its current counterpart; `compat/v0_2.rs` defines the
// macro. An error that release 0.2 lacks becomes `Transport`.
twins! {
    enum StartError, StartFault {
        Listen { addr, why }, Transport(a), Room { room, why },
    }
    else later => StartError: StartError::Transport(later.to_string())
}
