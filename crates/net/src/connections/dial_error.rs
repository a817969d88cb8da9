//! Classifies and describes the errors of dials and listeners, looking through the wrappers that the
//! transport stack adds.

use std::{error::Error, io};

use libp2p::{TransportError, swarm::DialError};
use rustix::io::Errno;

use super::admission::Denied;
use crate::{
    named_hosts::HostError,
    outcomes::DialOutcome,
    transport::{HandshakeError, dns::LookupError, is_quic_timeout, refused_peer},
};

/// Whether the error means that this machine lacks the address's IP family.
pub fn is_missing_family(error: &TransportError<io::Error>) -> bool {
    let missing = |e: &io::Error| {
        let code = e.raw_os_error().map(Errno::from_raw_os_error);
        // EPERM is how the rules of containers refuse the family; a port that is not allowed has EACCES.
        matches!(code, Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL | Errno::PERM))
    };
    matches!(error, TransportError::Other(e) if innermost_io(e).is_some_and(missing))
}

/// Whether a listen error is permanent: permission is denied, or the address is unsupported. Other errors may
/// be temporary.
pub fn is_permanent(error: &TransportError<io::Error>) -> bool {
    match error {
        TransportError::Other(e) => innermost_io(e).unwrap_or(e).kind() == io::ErrorKind::PermissionDenied,
        TransportError::MultiaddrNotSupported(_) => true,
    }
}

/// Returns the innermost operating system error in a chain of wrapped errors.
fn innermost_io(error: &io::Error) -> Option<&io::Error> {
    let mut found = Some(error).filter(|e| e.raw_os_error().is_some());
    let mut source: Option<&(dyn Error + 'static)> = error.get_ref().map(|e| e as _);
    while let Some(error) = source {
        if let Some(io) = error.downcast_ref::<io::Error>()
            && io.raw_os_error().is_some()
        {
            found = Some(io);
        }
        source = error.source();
    }
    found
}

/// Returns the message of an error without its wrappers.
pub fn detail(error: &TransportError<io::Error>) -> String {
    if let Some(found) = other_peer(error) {
        return format!("the peer there is {found}");
    }
    match error {
        TransportError::Other(e) => innermost_io(e).map_or_else(|| e.to_string(), io::Error::to_string),
        TransportError::MultiaddrNotSupported(addr) => {
            format!("{addr} is not an address that this node can use")
        }
    }
}

/// Describes in one line why a dial failed.
pub fn describe(error: &DialError) -> String {
    match error {
        DialError::Transport(attempts) => {
            let mut reasons = Vec::new();
            for why in attempts.iter().map(|(_, e)| detail(e)) {
                if !reasons.contains(&why) {
                    reasons.push(why);
                }
            }
            if reasons.is_empty() { "no address to dial".into() } else { reasons.join("; ") }
        }
        DialError::WrongPeerId { obtained, .. } => format!("the peer there is {obtained}"),
        DialError::LocalPeerId { .. } => "that is this node itself".into(),
        DialError::NoAddresses => "no address to dial".into(),
        DialError::Denied { cause } => {
            cause.downcast_ref::<Denied>().map_or_else(|| cause.to_string(), Denied::to_string)
        }
        other => other.to_string(),
    }
}

/// Converts a dial error for status reports.
pub fn host_error(error: &DialError) -> HostError {
    HostError::new(outcome(error), describe(error))
}

/// Classifies a dial error for metrics. If several addresses failed, the one that came closest to a
/// connection decides.
pub fn outcome(error: &DialError) -> DialOutcome {
    let attempts = match error {
        DialError::Transport(attempts) => attempts,
        DialError::WrongPeerId { .. } | DialError::LocalPeerId { .. } => return DialOutcome::WrongPeer,
        DialError::Denied { .. } => return DialOutcome::Denied,
        _ => return DialOutcome::Failed,
    };
    let any_has_kind = |kinds: &[io::ErrorKind]| {
        let has_such_kind = |error: &TransportError<io::Error>| match error {
            TransportError::Other(e) => has_kind(e, kinds),
            TransportError::MultiaddrNotSupported(_) => false,
        };
        attempts.iter().any(|(_, error)| has_such_kind(error))
    };
    if attempts.iter().any(|(_, error)| other_peer(error).is_some()) {
        DialOutcome::WrongPeer
    } else if any_has_kind(&[io::ErrorKind::ConnectionRefused]) {
        DialOutcome::Refused
    } else if any_has_kind(&[io::ErrorKind::TimedOut])
        || attempts.iter().any(|(_, error)| is_unanswered_quic(error))
    {
        DialOutcome::NoAnswer
    } else if any_has_kind(&[io::ErrorKind::HostUnreachable, io::ErrorKind::NetworkUnreachable]) {
        DialOutcome::Unreachable
    } else if attempts.iter().any(|(_, error)| is_unknown_name(error)) {
        DialOutcome::UnknownName
    } else {
        DialOutcome::Failed
    }
}

/// Returns the ID of the unexpected peer that answered, if the handshake rejected one. QUIC checks the peer
/// in its handshake, so the swarm does not report [`DialError::WrongPeerId`].
pub fn other_peer(error: &TransportError<io::Error>) -> Option<&str> {
    let TransportError::Other(e) = error else { return None };
    sources(e).find_map(refused_peer)
}

/// Returns whether a dial has failed only after the other end had answered. That happens when two nodes dial each other from
/// their listening ports at the same time: TCP makes one connection of the two, on which both act as the dialler.
pub fn has_failed_in_handshake(error: &DialError) -> bool {
    let DialError::Transport(attempts) = error else { return false };
    attempts.iter().any(|(_, error)| {
        matches!(error, TransportError::Other(e) if sources(e).any(|source| source.is::<HandshakeError>()))
    })
}

fn is_unanswered_quic(error: &TransportError<io::Error>) -> bool {
    matches!(error, TransportError::Other(e) if sources(e).any(is_quic_timeout))
}

fn is_unknown_name(error: &TransportError<io::Error>) -> bool {
    matches!(error, TransportError::Other(e) if sources(e).any(|source| source.is::<LookupError>()))
}

/// Whether an error of one of these kinds is among the sources of an error.
fn has_kind(error: &(dyn Error + 'static), kinds: &[io::ErrorKind]) -> bool {
    let mut io = sources(error).filter_map(|source| source.downcast_ref::<io::Error>());
    io.any(|io| kinds.contains(&io.kind()))
}

/// Iterates over an error and the errors that it wraps, outermost first.
fn sources<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| inner(*error))
}

fn inner<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    // An io::Error reports the source of its inner error as its own, so the inner one comes first.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => Some(inner),
        None => error.source(),
    }
}

#[cfg(test)]
mod tests {
    use libp2p::{Multiaddr, PeerId};

    use super::*;

    fn failed(kinds: &[io::ErrorKind]) -> DialError {
        let attempt = |kind: &io::ErrorKind| {
            let inner = io::Error::other(io::Error::other(io::Error::from(*kind)));
            (Multiaddr::empty(), TransportError::Other(inner))
        };
        DialError::Transport(kinds.iter().map(attempt).collect())
    }

    #[test]
    fn a_failed_dial_has_one_outcome() {
        use io::ErrorKind::{ConnectionRefused, HostUnreachable, InvalidData, TimedOut};
        assert_eq!(outcome(&failed(&[HostUnreachable, TimedOut])), DialOutcome::NoAnswer);
        assert_eq!(outcome(&failed(&[TimedOut, ConnectionRefused])), DialOutcome::Refused);
        assert_eq!(outcome(&failed(&[InvalidData, HostUnreachable])), DialOutcome::Unreachable);
        assert_eq!(outcome(&failed(&[InvalidData])), DialOutcome::Failed);
        assert_eq!(outcome(&failed(&[])), DialOutcome::Failed);
        let (obtained, address) = (PeerId::random(), Multiaddr::empty());
        assert_eq!(outcome(&DialError::WrongPeerId { obtained, address }), DialOutcome::WrongPeer);
    }
}
