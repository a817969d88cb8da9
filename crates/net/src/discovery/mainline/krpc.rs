//! Encodes queries and parses answers in KRPC, the message format of the mainline DHT (BEP 5).

use std::net::SocketAddr;

use super::{
    bencode::{self, Value, put_seq, put_string},
    item::{Item, Slot},
    limits,
    node_id::Id,
};
use crate::{ip_from_bytes, limits::MAINLINE_ANSWER_BYTES};

/// Maximum size of a write token. Known programs use 4 to 20 bytes.
const MAINLINE_TOKEN_BYTES: usize = 64;

/// An unguessable transaction ID, which matches an answer to its query.
pub(super) type Transaction = [u8; 4];

pub(super) enum Query<'a> {
    /// Asks for the nodes closest to an ID. It is used for nodes without BEP 44, such as some bootstrap
    /// hosts, and to search around the target.
    FindNode(Id),
    /// Asks for the value of the target, the slot's position in the DHT. With a sequence number, only a newer
    /// value is wanted.
    Get(Option<i64>),
    /// Stores a signed value at `slot`, its location in the DHT. `token` is from the node's answer to a get.
    Put { slot: &'a Slot, item: Item<'a>, token: &'a [u8] },
}

/// A response or an error. Nothing in it is verified.
pub(super) struct Answer<'a> {
    pub(super) transaction: Transaction,
    /// The ID of the answering node, or `None` in an error response.
    pub(super) id: Option<Id>,
    /// This node's external address: the source of the query, as the answering node saw it (BEP 42).
    pub(super) external_addr: Option<SocketAddr>,
    /// The write token, which a put to this node has to repeat.
    pub(super) token: Option<&'a [u8]>,
    /// The sequence number of the node's value, even if the value is not included.
    pub(super) seq: Option<i64>,
    pub(super) item: Option<Item<'a>>,
    /// The closest nodes that it knows, up to [`limits::MAINLINE_CLOSEST`] of each IP family.
    pub(super) nodes: Vec<(Id, SocketAddr)>,
}

impl Query<'_> {
    /// Encodes the query. The keys are written in sorted order, as bencoding requires.
    ///
    /// The literals are ready-made bencoding: `d…e` is a dictionary, `l…e` a list, `i1e` the number 1, and
    /// `2:id` the string "id". `put_string` appends such a literal, and then its last argument as a string.
    /// The result is `{a: {id: own_id, …}, q: method, ro: 1, t: transaction, y: "q"}`.
    pub(super) fn encode(&self, own_id: &Id, target: &Id, transaction: Transaction) -> Vec<u8> {
        let mut out = Vec::new();
        put_string(&mut out, "d1:ad2:id", own_id);
        let method: &[u8] = match self {
            Query::FindNode(nearby_id) => {
                put_string(&mut out, "6:target", nearby_id);
                // BEP 32: a host that is reached by one IP family may know nodes of the other.
                out.extend_from_slice(b"4:wantl2:n42:n6e");
                b"find_node"
            }
            Query::Get(seq) => {
                if let Some(seq) = seq {
                    put_seq(&mut out, *seq);
                }
                put_string(&mut out, "6:target", target);
                b"get"
            }
            Query::Put { slot, item, token } => {
                put_string(&mut out, "1:k", &slot.key);
                slot.put_salt_and_seq(&mut out, item.seq);
                put_string(&mut out, "3:sig", item.signature);
                // BEP 44 has no target here, but the crate `mainline` requires one.
                put_string(&mut out, "6:target", target);
                put_string(&mut out, "5:token", token);
                out.extend_from_slice(b"1:v");
                out.extend_from_slice(item.value);
                b"put"
            }
        };
        put_string(&mut out, "e1:q", method);
        // `ro` (read-only, BEP 43) says that this node answers no queries.
        put_string(&mut out, "2:roi1e1:t", &transaction);
        out.extend_from_slice(b"1:y1:qe");
        out
    }
}

impl<'a> Answer<'a> {
    /// Parses an answer. Returns `None` if the message is malformed, oversized, or a query.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (message, []) = bencode::split(bytes)? else { return None };
        // `y` is the type of the message: `r` for a response, whose fields are under the key `r`, or `e` for
        // an error.
        let (body, id) = match message.get("y").string()? {
            b"r" => {
                let body = message.get("r");
                (body, Some(body.get("id").string()?.try_into().ok()?))
            }
            b"e" => (Value::default(), None),
            _ => return None,
        };
        let seq = body.get("seq").number();
        let value = body.get("v").0;
        let token = body.get("token").string();
        if bytes.len() > MAINLINE_ANSWER_BYTES
            || value.len() > limits::MAINLINE_VALUE_BYTES
            || token.is_some_and(|token| token.len() > MAINLINE_TOKEN_BYTES)
        {
            return None;
        }
        let item = match value {
            [] => None,
            _ => Some(Item { seq: seq?, value, signature: body.get("sig").string()? }),
        };
        let mut nodes = Vec::new();
        // Each node takes 20 bytes of ID, 4 or 16 of IP address, and 2 of port.
        for (key, node_bytes) in [("nodes", 26), ("nodes6", 38)] {
            let list = body.get(key).string().unwrap_or_default();
            for node in list.chunks_exact(node_bytes).take(limits::MAINLINE_CLOSEST) {
                let (id, addr) = node.split_first_chunk()?;
                nodes.push((*id, parse_address(addr)?));
            }
        }
        let transaction = message.get("t").string()?.try_into().ok()?;
        Some(Answer {
            transaction,
            id,
            external_addr: message.get("ip").string().and_then(parse_address),
            token,
            seq,
            item,
            nodes,
        })
    }
}

/// Parses a compact address: 4 or 16 bytes of IP address, and 2 bytes of port.
fn parse_address(bytes: &[u8]) -> Option<SocketAddr> {
    let (ip, port) = bytes.split_last_chunk()?;
    Some(SocketAddr::new(ip_from_bytes(ip)?, u16::from_be_bytes(*port)))
}
