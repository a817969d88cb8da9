//! `/warren/pair/1.0.0`: two ends prove that they have the same code, and introduce themselves.
//!
//! ```text
//!   guest, which was given the code            host, which made it
//!     nonce                           ◀─▶      nonce
//!     proof                           ──▶
//!                                     ◀──      proof, or its nonce again if it has no such code
//!     greeting                        ◀─▶      greeting
//!                                     ◀──      one byte: 1 if it has stored the contact
//!     receipt: one byte               ──▶
//! ```
//! Nonces and proofs have 32 bytes. A proof is an HMAC-SHA-256, keyed with the code, of the sender's role,
//! both peer IDs and both nonces. So it is useless in another exchange, or between other peers. The contacts'
//! permanent secret is derived in the same way, and only the two ends have seen the nonces. A stranger that
//! poses as the guest gets only a nonce. One that poses as the host gets a proof, but to find the code from
//! it, it would have to try 2⁷⁵ codes in the ten minutes for which a code is valid.
//!
//! A greeting is a length-prefixed protobuf string, which `node/pairing/greeting.rs` describes. Until the host
//! has the receipt, the same guest may repeat the exchange, and both ends keep the secret of the last exchange.

use std::{
    io,
    sync::{Arc, OnceLock, Weak},
};

use futures::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::{PeerId, StreamProtocol};
use ring::hmac;
use warren_base::random;
use warren_model::{code::Code, limits::INVITATION_BYTES};
use warren_net::internal::protocols::frame;

/// Maximum size of a greeting, which has a name, the granted permissions and an invitation.
pub(super) const PAIRING_GREETING_BYTES: usize = INVITATION_BYTES + 2048;

pub(super) const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/pair/1.0.0");

/// A nonce, a proof or a secret.
type Bytes = [u8; 32];

/// This node's end of a pairing. Exchanges hold a weak reference, so that a code becomes invalid as soon as
/// its pairing is closed.
pub(super) struct LocalEnd {
    /// The code, as a key.
    key: hmac::Key,
    greeting: String,
    /// The first peer that proved the code. Only this peer may try again, for example if its connection
    /// breaks.
    partner: OnceLock<PeerId>,
}

/// The result of a successful exchange.
pub(super) struct Met {
    pub(super) end: Weak<LocalEnd>,
    pub(super) secret: Bytes,
    /// The other end's greeting.
    pub(super) greeting: String,
}

impl LocalEnd {
    pub(super) fn new(code: &Code, greeting: String) -> Arc<Self> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, code.as_bytes());
        Arc::new(LocalEnd { key, greeting, partner: OnceLock::new() })
    }

    /// Derives a secret from the code, for one `purpose`. Knowing the secrets for other purposes does not
    /// help to find this one. `transcript` has the peer IDs and nonces of an exchange, or is empty.
    pub(super) fn derive(&self, purpose: &str, transcript: &[u8]) -> Bytes {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(hmac::sign(&self.key, &message(purpose, transcript)).as_ref());
        bytes
    }

    /// Verifies a peer's proof. The first peer with a valid proof becomes the partner, and all others are
    /// rejected.
    fn admits(&self, peer: PeerId, role: &str, transcript: &[u8], proof: &Bytes) -> bool {
        hmac::verify(&self.key, &message(role, transcript), proof).is_ok()
            && *self.partner.get_or_init(|| peer) == peer
    }
}

/// Returns the bytes over which the HMAC for a purpose is computed.
fn message(purpose: &str, transcript: &[u8]) -> Vec<u8> {
    [b"warren-pair ", purpose.as_bytes(), b":", transcript].concat()
}

/// Runs the exchange with `peer` in either role, up to and including the greetings. `ends` has one element at
/// a guest, and one for each open code at a host.
///
/// # Errors
/// [`io::ErrorKind::PermissionDenied`] if the peer has none of these codes, or another peer has used the
/// code. Otherwise, the errors of the stream.
pub(super) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    is_host: bool,
    [local, peer]: [PeerId; 2],
    ends: &[Weak<LocalEnd>],
) -> io::Result<Met> {
    let own_nonce: Bytes = random::bytes()?;
    let mut peer_nonce: Bytes = [0; 32];
    send(stream, &own_nonce).await?;
    stream.read_exact(&mut peer_nonce).await?;
    let mut parts =
        [[local.to_bytes(), own_nonce.into()].concat(), [peer.to_bytes(), peer_nonce.into()].concat()];
    // Both ends need the same transcript, so the host's part comes first.
    if !is_host {
        parts.reverse();
    }
    // The concatenation is unambiguous, since a peer ID encodes its own length.
    let transcript = parts.concat();
    let denied = || io::Error::from(io::ErrorKind::PermissionDenied);
    if !is_host {
        let proof = ends.first().and_then(Weak::upgrade).ok_or_else(denied)?.derive("guest", &transcript);
        send(stream, &proof).await?;
    }
    let mut proof = [0; 32];
    stream.read_exact(&mut proof).await?;
    let role = if is_host { "guest" } else { "host" };
    let end = ends.iter().filter_map(Weak::upgrade).find(|end| end.admits(peer, role, &transcript, &proof));
    if is_host {
        // Answer even without a match, so that the guest knows that it need not ask again.
        let proof = end.as_ref().map_or(own_nonce, |end| end.derive("host", &transcript));
        send(stream, &proof).await?;
    }
    let end = end.ok_or_else(denied)?;
    let secret = end.derive("secret", &transcript);
    let greeting = end.greeting.clone();
    let weak_end = Arc::downgrade(&end);
    // The code must not stay valid while this task waits for the peer.
    drop(end);
    frame::write(stream, &greeting).await?;
    Ok(Met { end: weak_end, secret, greeting: frame::read(stream, PAIRING_GREETING_BYTES).await? })
}

/// Runs the last step of the exchange. The host sends its `verdict`, which is whether it has stored the
/// contact, and waits for the guest's receipt. The guest passes `None`, and gets the host's verdict as the
/// result.
///
/// # Errors
/// The errors of the stream.
pub(super) async fn confirm(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    verdict: Option<bool>,
) -> io::Result<bool> {
    if let Some(verdict) = verdict {
        send(stream, &[verdict.into()]).await?;
    }
    let mut byte = [0];
    stream.read_exact(&mut byte).await?;
    if verdict.is_none() {
        // The verdict is valid even if the receipt cannot be sent.
        let _ = send(stream, &[1]).await;
    }
    Ok(byte == [1])
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests;
