//! One-off Kademlia requests to a server that is already connected. They need no routing table, so they are
//! also available in builds without the DHT.

use std::io;

use futures::io::{AsyncRead, AsyncWrite};

use super::{
    Contact,
    wire::{self, Message, Wanted},
};
use crate::{discovery::dht_query::RoomKey, scope::Networks};

/// Encodes a request that announces a node under `key`. If `announced` is `None`, the request asks for the
/// announced nodes instead.
pub fn request(key: RoomKey, announced: Option<Contact>) -> Vec<u8> {
    let kind = if announced.is_some() { wire::ADD_PROVIDER } else { wire::GET_PROVIDERS };
    Message { kind, key: key.multihash(), closer: Vec::new(), providers: Vec::from_iter(announced) }.encode()
}

/// Sends a request, and returns the providers in the answer. Of their addresses, only those are kept that may
/// be dialled from `networks`.
pub async fn ask(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Vec<u8>,
    networks: Networks,
) -> io::Result<Vec<Contact>> {
    Ok(wire::exchange(&mut stream, request, Wanted::Dialable(networks)).await?.unwrap_or_default().providers)
}
