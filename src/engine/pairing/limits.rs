//! Limits of pairing that several files share.

use std::time::Duration;

use crate::base::model::limits::INVITATION_BYTES;

/// Maximum number of pairings that are open at once, one for each client. A stranger's proof is tried against each
/// code.
pub(crate) const PAIRINGS: usize = 4;

/// Timeout for an exchange with one peer, including the dial. The exchange takes four round trips.
pub(crate) const PAIRING_EXCHANGE: Duration = Duration::from_secs(10);

/// Pause before a peer whose exchange broke off is asked again.
pub(crate) const PAIRING_RETRY: Duration = Duration::from_secs(2);

/// Interval at which a build without Kademlia announces or looks up a pairing at its relays, and the timeout for each
/// request. A user is waiting, and a request costs less than 1 kB.
pub(crate) const PAIRING_SERVERS_PACE: Duration = Duration::from_secs(5);

/// How long a host that has stored the contact waits for its guest's receipt. A guest whose exchange has timed out can
/// make another one in that time.
pub(crate) const PAIRING_RECEIPT: Duration = Duration::from_secs(30);

const _: () = assert!(2 * PAIRING_EXCHANGE.as_secs() + PAIRING_RETRY.as_secs() < PAIRING_RECEIPT.as_secs());

/// Maximum number of exchanges that a node starts at once, and of those that it serves.
pub(crate) const PAIRING_EXCHANGES: usize = 16;

/// Maximum number of peers that a guest asks without any sign that they have the code. That is more than a node is
/// connected to and knows on its local network, unless it is a large relay.
pub(crate) const PAIRING_PEERS: usize = 1024;

/// Maximum size of a greeting, which has a name, the granted permissions and an invitation.
pub(crate) const PAIRING_GREETING_BYTES: usize = INVITATION_BYTES + 2048;
