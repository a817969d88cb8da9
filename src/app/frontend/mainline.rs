//! The texts with which terminals ask whether the node may use BitTorrent's "mainline" DHT, through which
//! nodes in different networks find each other. Each line fits into 80 columns.

/// Warning below an invitation that works only in the local network.
pub(super) const LOCAL_ONLY: &str =
    "this line works in this network only: the node has no open port and no relay";

/// Introduces the question after the user has created an invitation.
pub(super) const TO_INVITE: &str = "Other homes can find this node in BitTorrent's DHT, without a server.";

/// Introduces the question when the user joins a room or returns to one.
pub(super) const TO_JOIN: &str = "From another network, the other members are found in BitTorrent's DHT.";

/// Introduces the question when the user pairs with another node.
pub(super) const TO_PAIR: &str = "From another network, the other end is found in BitTorrent's DHT.";

/// The question, which explains what using the DHT reveals. The node's web page has the same sentence.
pub(super) const QUESTION: &str =
    "Strangers in that DHT see this machine's IP address, and which addresses look
  for each other; not names or messages.
  Turn it on? Type yes or no; warren remembers the answer.";

/// Parses a typed line as yes or no. Returns `None` for any other line.
pub(super) fn answer(line: &str) -> Option<bool> {
    match line.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Some(true),
        "n" | "no" => Some(false),
        _ => None,
    }
}
