//! Single requests to a server that is connected anyway. They need no routing table, so a build without the DHT has them.

use std::io;

use futures::io::{AsyncRead, AsyncWrite};

use super::{
    Contact,
    wire::{self, Message, Wanted},
};
use crate::{discovery::dht_query::RoomKey, scope::Networks};

/// The request that announces a node under a key. Without a node, it asks for those that are announced.
pub fn request(key: RoomKey, announced: Option<Contact>) -> Vec<u8> {
    let kind = if announced.is_some() { wire::ADD_PROVIDER } else { wire::GET_PROVIDERS };
    Message { kind, key: key.multihash(), closer: Vec::new(), providers: Vec::from_iter(announced) }.encode()
}

/// Sends a request, and returns the providers in the answer, with the addresses that may be dialled from these networks.
pub async fn ask(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Vec<u8>,
    networks: Networks,
) -> io::Result<Vec<Contact>> {
    Ok(wire::exchange(&mut stream, request, Wanted::Dialable(networks)).await?.unwrap_or_default().providers)
}
