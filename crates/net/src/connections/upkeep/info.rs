//! Encodes and decodes the messages of the identify protocol.
//!
//! ```text
//!   message Identify {
//!     bytes publicKey = 1; repeated bytes listenAddrs = 2; repeated string protocols = 3; bytes observedAddr = 4;
//!     string protocolVersion = 5; string agentVersion = 6;
//!     bytes line = 1000;
//!   }
//! ```
//! A peer's key and signed record are ignored, since the connection has authenticated the sender. `line` is
//! an extension of warren: one byte, which is 1 on a metered link and otherwise 0.

use libp2p::{Multiaddr, PeerId, StreamProtocol, identity::PublicKey, multiaddr::Protocol};
use warren_base::{
    logs,
    protobuf::{Fields, Value, write_bytes, write_varint},
};

use crate::{connections::limits, introduction::Introduction, scope::Networks};

/// Field number of `publicKey`.
const PUBLIC_KEY: u64 = 1;

/// Field number of `listenAddrs`.
const LISTEN_ADDRS: u64 = 2;

/// Field number of `protocols`.
const PROTOCOLS: u64 = 3;

/// Field number of `observedAddr`.
const OBSERVED_ADDR: u64 = 4;

/// Field number of `protocolVersion`.
const PROTOCOL_VERSION: u64 = 5;

/// Field number of `agentVersion`.
const AGENT_VERSION: u64 = 6;

/// Field number of the `line` extension.
const LINE: u64 = 1000;

/// Encodes this node's public key, protocol version and agent version.
pub(super) fn identity_fields(key: &PublicKey, agent: &str) -> Vec<u8> {
    let mut message = Vec::new();
    write_bytes(&mut message, PUBLIC_KEY, &key.encode_protobuf());
    write_bytes(&mut message, PROTOCOL_VERSION, b"/warren/1.0.0");
    write_bytes(&mut message, AGENT_VERSION, agent.as_bytes());
    message
}

/// Appends the `line` extension, which says whether this node's Internet link is metered.
pub(super) fn add_metered_flag(message: &mut Vec<u8>, is_metered: bool) {
    write_bytes(message, LINE, &[is_metered.into()]);
}

pub(super) fn add_address(message: &mut Vec<u8>, addr: &Multiaddr) {
    write_bytes(message, LISTEN_ADDRS, addr.as_ref());
}

/// Completes a message for one connection and prefixes its length. `remote` is the address at which this node
/// sees the peer.
pub(super) fn frame(mut message: Vec<u8>, protocols: &[StreamProtocol], remote: &Multiaddr) -> Vec<u8> {
    for name in protocols {
        write_bytes(&mut message, PROTOCOLS, name.as_ref().as_bytes());
    }
    write_bytes(&mut message, OBSERVED_ADDR, remote.as_ref());
    let mut frame = Vec::new();
    write_varint(&mut frame, message.len() as u64);
    frame.extend_from_slice(&message);
    frame
}

/// Information merged from the messages of one stream, or from all messages of a peer. Missing fields are
/// empty.
#[derive(Default)]
pub(super) struct Info {
    pub(super) introduction: Introduction,
    /// Where the peer sees this node.
    pub(super) observed: Option<Multiaddr>,
    /// Whether the peer's link is metered. A peer that sends this field also reports every change of its
    /// information unasked (identify push), and supports QUIC keep-alives at longer intervals.
    pub(super) is_metered: Option<bool>,
}

impl Info {
    /// Merges a message from `peer`. Returns whether it contained any field of interest, or `None` if it is
    /// malformed.
    pub(super) fn add(&mut self, message: &[u8], peer: &PeerId, networks: &Networks) -> Option<bool> {
        let Introduction { agent_version, listen_addrs, protocols, .. } = &mut self.introduction;
        let mut has_known_field = false;
        for (tag, value) in Fields::read(message)? {
            let Value::Bytes(bytes) = value else { continue };
            // An address that does not parse is skipped, since peers list transports that libp2p's crates do
            // not know.
            let addr = || Multiaddr::try_from(bytes.to_vec()).ok().filter(|addr| !addr.is_empty());
            let text = || String::from_utf8_lossy(bytes).into_owned();
            // `is_of_sender` rejects an address that ends in the ID of another peer than the sender.
            let is_of_sender =
                |addr: &Multiaddr| !matches!(addr.iter().last(), Some(Protocol::P2p(id)) if id != *peer);
            match tag {
                LISTEN_ADDRS => listen_addrs.extend(addr().filter(is_of_sender)),
                PROTOCOLS => protocols.extend(StreamProtocol::try_from_owned(text()).ok()),
                OBSERVED_ADDR => self.observed = addr(),
                AGENT_VERSION => *agent_version = text(),
                LINE => self.is_metered = Some(bytes == [1]),
                _ => continue,
            }
            has_known_field = true;
        }
        // Put dialable addresses first, since the list is truncated and a container host has hundreds of
        // useless ones.
        listen_addrs.sort_by_key(|addr| !networks.may_dial(addr));
        let kept_addresses = count_fitting(&mut listen_addrs.iter().map(Multiaddr::len));
        let kept_protocols = count_fitting(&mut protocols.iter().map(|name| name.as_ref().len()));
        if kept_addresses < listen_addrs.len() || kept_protocols < protocols.len() {
            logs::debug!(
                "{peer} lists too much: {kept_addresses} of its addresses and {kept_protocols} of its protocols are kept"
            );
        }
        listen_addrs.truncate(kept_addresses);
        protocols.truncate(kept_protocols);
        Some(has_known_field)
    }

    /// Overwrites the introduction and the metered flag with the fields that are present in `newer`.
    pub(super) fn update(&mut self, newer: &Info) {
        self.is_metered = newer.is_metered.or(self.is_metered);
        self.introduction.is_metered = self.is_metered == Some(true);
        let known = &mut self.introduction;
        let newer = newer.introduction.clone();
        if !newer.agent_version.is_empty() {
            known.agent_version = newer.agent_version;
        }
        if !newer.listen_addrs.is_empty() {
            known.listen_addrs = newer.listen_addrs;
        }
        if !newer.protocols.is_empty() {
            known.protocols = newer.protocols;
        }
    }
}

/// Returns how many items of these lengths fit into [`limits::IDENTIFY_LIST_BYTES`].
fn count_fitting(lengths: &mut dyn Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fits = |length: &usize| {
        bytes += length + limits::IDENTIFY_ITEM_BYTES;
        bytes <= limits::IDENTIFY_LIST_BYTES
    };
    lengths.take_while(fits).count()
}
