//! Limits of pairing.

use std::time::Duration;

use crate::base::model::limits::INVITATION_BYTES;

/// Pairings that are open at once, one for each client. A stranger's proof is tried against each code.
pub(crate) const PAIRINGS: usize = 4;

/// How long an exchange with one peer may take, with the dial: four round trips.
pub(crate) const PAIRING_EXCHANGE: Duration = Duration::from_secs(10);

/// The time after which a peer whose exchange broke off is asked again.
pub(crate) const PAIRING_RETRY: Duration = Duration::from_secs(2);

/// How often a build without Kademlia announces or looks up a pairing at its relays, and how long it waits for each. A user
/// waits meanwhile, and a request costs less than 1 kB.
pub(crate) const PAIRING_SERVERS_PACE: Duration = Duration::from_secs(5);

/// How long a host that has stored the contact waits for its guest's receipt. A guest whose exchange has timed out can
/// make another one in that time.
pub(crate) const PAIRING_RECEIPT: Duration = Duration::from_secs(30);

const _: () = assert!(2 * PAIRING_EXCHANGE.as_secs() + PAIRING_RETRY.as_secs() < PAIRING_RECEIPT.as_secs());

/// Exchanges that a node begins at once, and that it serves.
pub(crate) const PAIRING_EXCHANGES: usize = 16;

/// Peers that one search asks without a sign that they have the code: more than a node is connected to and knows in its
/// network, unless it is a large relay.
pub(crate) const PAIRING_PEERS: usize = 1024;

/// Bytes of what an end says of itself: a name, the rights that it grants, and an invitation.
pub(crate) const PAIRING_GREETING_BYTES: usize = INVITATION_BYTES + 2048;
