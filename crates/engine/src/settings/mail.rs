//! The settings of direct messages: this node's mailbox, and the peers for which it is a mailbox.

use libp2p::{Multiaddr, PeerId};
use warren_model::features;
use warren_net::internal::{limits::ADDRESS_BYTES, scope::peer_of};

use super::{ConfigError, access::peers, addresses::addresses, at_most, dialable};
use crate::limits;

/// How a node handles direct messages.
#[derive(Clone, Debug, Default)]
pub struct MailConfig {
    /// The node that stores messages while this one is away. The address ends with its peer ID.
    pub mailbox: Option<Multiaddr>,
    /// The peers whose mailbox this node is.
    pub owners: Vec<PeerId>,
    /// Whether typing indicators are sent and shown.
    pub has_typing: bool,
    /// Whether the node rejects direct messages, since it only serves one `warren pub` or `warren sub`.
    pub is_off: bool,
}

impl MailConfig {
    pub(super) fn new(
        mailbox: &[String],
        mailbox_for: &[String],
        no_typing: bool,
    ) -> Result<Self, ConfigError> {
        // A build without the feature has already rejected these options.
        if !features::MAIL.is_built {
            return Ok(MailConfig::default());
        }
        at_most("mailbox-for", mailbox_for.len(), limits::MAILBOX_OWNERS)?;
        Ok(MailConfig {
            mailbox: addresses("mailbox", mailbox, &check_announceable)?.pop(),
            owners: peers("mailbox-for", mailbox_for)?,
            has_typing: !no_typing,
            is_off: false,
        })
    }

    /// Whether a peer is the mailbox of this node.
    pub(crate) fn is_mailbox(&self, peer: &PeerId) -> bool {
        self.mailbox.as_ref().and_then(peer_of) == Some(*peer)
    }
}

/// Checks that the address of a mailbox can be announced to other peers, and dialled by them.
fn check_announceable(addr: &Multiaddr) -> Result<(), &'static str> {
    match peer_of(addr) {
        None => {
            Err("it must end with /p2p/PEER: without the peer ID, another machine could pose as the mailbox")
        }
        Some(_) if addr.len() > ADDRESS_BYTES => Err("it is too long for an announcement"),
        Some(_) => dialable(addr),
    }
}
