//! The words with which terminals offer the mainline DHT. Their lines fit 80 columns.

/// Of an invitation.
pub(super) const LOCAL_ONLY: &str =
    "this line works in this network only: the node has no open port and no relay";

/// Why a user who invites is asked.
pub(super) const TO_INVITE: &str = "Other homes can find this node in BitTorrent's DHT, without a server.";

/// Why a user who joins or returns is asked.
pub(super) const TO_JOIN: &str = "From another network, the other members are found in BitTorrent's DHT.";

/// Why a user who pairs is asked.
pub(super) const TO_PAIR: &str = "From another network, the other end is found in BitTorrent's DHT.";

/// What a yes reveals. The node's page has the same sentence.
pub(super) const QUESTION: &str =
    "Strangers in that DHT see this machine's IP address, and which addresses look
  for each other; not names or messages.
  Turn it on? Type yes or no; warren remembers the answer.";

/// The answer in a typed line, if it is one.
pub(super) fn answer(line: &str) -> Option<bool> {
    match line.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Some(true),
        "n" | "no" => Some(false),
        _ => None,
    }
}
