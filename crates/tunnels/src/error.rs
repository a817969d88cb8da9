//! The errors of tunnels and of local ports.

/// Why a channel was not opened, or a port not served. Frontends show the text to the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TunnelError {
    #[error("{0}")]
    Failed(String),
    /// The node has stopped before it could open the channel.
    #[error("the node is shutting down")]
    Ended,
}
