//! Both parts of the exchange against each other, and against recordings.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{future::join, io::Cursor};
use warren_base::testing::{Loop, duplex, peers};

use super::*;

/// A stream that keeps what was read from it.
struct Recorded<S>(S, Vec<u8>);

impl<S: AsyncRead + Unpin> AsyncRead for Recorded<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let length = ready!(Pin::new(&mut self.0).poll_read(cx, buf))?;
        self.1.extend(&buf[..length]);
        Poll::Ready(Ok(length))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Recorded<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_close(cx)
    }
}

/// The result of one part, and what it has read.
type Part = (io::Result<Met>, Vec<u8>);

fn end(seed: u8, greeting: &str) -> Arc<LocalEnd> {
    LocalEnd::new(&Code::new([seed; 16]), greeting.into())
}

/// The host, then the guest: each with its own peer ID, that of the peer that it is connected to, and its ends.
fn run(host: ([PeerId; 2], &[Weak<LocalEnd>]), guest: ([PeerId; 2], &[Weak<LocalEnd>])) -> (Part, Part) {
    let part = async |stream, is_host, (peers, ends)| {
        let mut stream = Recorded(stream, Vec::new());
        (exchange(&mut stream, is_host, peers, ends).await, stream.1)
    };
    let (a, b) = duplex();
    smol::block_on(join(part(a, true, host), part(b, false, guest)))
}

fn meet([host, guest]: [PeerId; 2], hosts: &[&Arc<LocalEnd>], end: &Arc<LocalEnd>) -> (Part, Part) {
    let hosts: Vec<_> = hosts.iter().map(|end| Arc::downgrade(end)).collect();
    run(([host, guest], &hosts), ([guest, host], &[Arc::downgrade(end)]))
}

fn is_denied(result: &io::Result<Met>) -> bool {
    result.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::PermissionDenied)
}

#[test]
fn both_ends_get_the_greeting_and_a_secret_that_the_code_does_not_give() {
    let (peers, other, pi, laptop) = (peers(), end(2, "other"), end(1, "pi"), end(1, "laptop"));
    let secrets = [(); 2].map(|()| {
        let ((host, _), (guest, _)) = meet(peers, &[&other, &pi], &laptop);
        let (host, guest) = (host.expect("the host"), guest.expect("the guest"));
        assert_eq!((&*host.greeting, &*guest.greeting), ("laptop", "pi"));
        assert!(host.end.ptr_eq(&Arc::downgrade(&pi)));
        assert_eq!(host.secret, guest.secret);
        host.secret
    });
    assert_ne!(secrets[0], secrets[1]);
}

#[test]
fn a_stranger_gets_no_greeting_and_does_not_use_the_code_up() {
    let (pi, laptop) = (end(1, "pi"), end(1, "laptop"));
    let ((host, heard), (guest, answer)) = meet(peers(), &[&pi], &end(2, "eve"));
    assert!(is_denied(&host) && is_denied(&guest));
    assert_eq!((heard.len(), answer.len()), (64, 64), "a nonce and a proof");
    assert_eq!(answer[..32], answer[32..], "nothing of the host follows from the code");
    assert!(meet(peers(), &[&pi], &laptop).0.0.is_ok());
}

#[test]
fn a_code_works_for_one_peer_and_until_it_is_withdrawn() {
    let ([host, guest], pi) = (peers(), end(1, "pi"));
    assert!(meet([host, guest], &[&pi], &end(1, "laptop")).0.0.is_ok());
    assert!(is_denied(&meet([host, PeerId::random()], &[&pi], &end(1, "eve")).0.0));
    let (withdrawn, laptop) = (Arc::downgrade(&end(1, "pi")), end(1, "laptop"));
    assert!(is_denied(&run(([host, guest], &[withdrawn]), ([guest, host], &[Arc::downgrade(&laptop)])).0.0));
}

#[test]
fn a_recording_cannot_be_played_to_either_end() {
    let [host, guest] = peers();
    let ((met, to_host), (_, to_guest)) = meet([host, guest], &[&end(1, "pi")], &end(1, "laptop"));
    assert!(met.is_ok());
    for (is_host, peers, recording) in [(true, [host, guest], to_host), (false, [guest, host], to_guest)] {
        let (unused, mut stream) = (end(1, ""), Loop(Cursor::new(recording)));
        assert!(is_denied(&smol::block_on(exchange(
            &mut stream,
            is_host,
            peers,
            &[Arc::downgrade(&unused)]
        ))));
    }
}

#[test]
fn a_peer_in_the_middle_cannot_pass_the_proofs_on() {
    let ([host, guest], eve, pi, laptop) = (peers(), PeerId::random(), end(1, "pi"), end(1, "laptop"));
    let ((host, _), (guest, _)) =
        run(([host, eve], &[Arc::downgrade(&pi)]), ([guest, eve], &[Arc::downgrade(&laptop)]));
    assert!(is_denied(&host) && is_denied(&guest));
}

#[test]
fn a_greeting_above_the_limit_is_not_read() {
    let long = end(1, &"x".repeat(PAIRING_GREETING_BYTES));
    let ((host, _), _) = meet(peers(), &[&end(1, "pi")], &long);
    assert!(host.is_err_and(|e| e.kind() == io::ErrorKind::InvalidData));
}
