//! Requests to the services of peers: their format on a channel, and the caller's side.
//!
//! A request and a response each consist of a head, which is one line, and a payload. So a worker never acts on
//! half a request, and a caller never sees half a response. `N` is the length of the payload in decimal.
//!
//! ```text
//! request    N           the only request of this stream
//!            0N          the same, and the caller would like to keep the stream for further requests
//!            ?N          on a kept stream: handle this only if a worker is idle now
//! response   N
//!            error TEXT
//!            +...        either of these, and the stream is kept
//!            busy        to `?N`: not handled, and the stream is kept
//!            gone        not handled, because no process serves the name at present; see `RequestHead::accepts_gone`
//! ```
//!
//! A worker that keeps no streams reads `0N` as a plain length, so one caller serves all workers.
//!
//! - `framed`: reads and writes heads and payloads.
//! - `stream`: sends one request, tells whether it may have been handled, and keeps idle streams.

pub(crate) mod framed;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod stream;

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::{backoff::Backoff, delay::Delay};
use warren_tunnels::{Reason, Service};

pub use self::{
    framed::Framed,
    stream::{KeptStreams, Order, RequestStream},
};
use crate::api::Handle;

/// Maximum size of a request or a response. Larger data should be sent as a file.
pub const REQUEST_BYTES: usize = 1024 * 1024;

/// The time limit of a request that has none, or a longer one. It cannot overflow a clock.
pub const LONGEST_WAIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// A request of this size or more has no leading zero, because some workers accept only seven digits.
const UNMARKED_BYTES: usize = 1_000_000;

/// The pauses of a caller that waits for a worker to appear. Most workers return within a second.
pub const PAUSES: Backoff = Backoff { first: Duration::from_millis(20), most: Duration::from_secs(1) };

/// A node that has just restarted denies a name until its worker has reconnected, which takes up to this long. So
/// a denial counts only if it is repeated after this time.
const WORKER_RETURN: Duration = Duration::from_millis(750);

/// How long callers wait for the process of a service to start, after its predecessor has ended or its device has
/// returned. Then they are denied, since the service may have been withdrawn.
pub const WORKER_START: Duration = Duration::from_secs(15);

pub const BUSY: &str = "busy";
pub const GONE: &str = "gone";

/// The first line of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHead {
    pub length: usize,
    pub mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The stream ends with the response.
    Once,
    Keep,
    /// As `Keep`, but the request does not wait for a worker.
    IfIdle,
}

/// A request that a caller is about to send.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub payload: &'a [u8],
    pub deadline: Instant,
}

/// Why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// No worker has handled the request, and none will.
    #[error("{why}")]
    NotHandled { reason: Reason, why: String },
    /// The service has answered with an error.
    #[error("{0}")]
    Service(String),
    #[error("the connection was lost; the request may have been handled")]
    Lost,
    #[error("the device has gone offline; the request may have been handled")]
    Offline,
    #[error("it takes longer than the timeout allows; the request may still be handled")]
    TimedOut,
}

impl RequestHead {
    /// # Errors
    /// The text of the error with which the line is answered.
    pub fn parse(line: &str) -> Result<Self, String> {
        let (mode, digits) = match (line.strip_prefix('?'), line.strip_prefix('0')) {
            (Some(digits), _) => (Mode::IfIdle, digits),
            (_, Some(digits)) if !digits.is_empty() => (Mode::Keep, digits),
            _ => (Mode::Once, line),
        };
        Ok(RequestHead { length: parse_length(digits)?, mode })
    }

    /// Whether the caller can be told [`GONE`]. A caller that keeps no streams does not know that word. But a request
    /// that is too large for a mark may come from any caller, and the others must learn that they can wait.
    pub fn accepts_gone(self) -> bool {
        self.mode != Mode::Once || self.length >= UNMARKED_BYTES
    }

    fn encode(self) -> String {
        let mark = match self.mode {
            Mode::IfIdle => "?",
            Mode::Keep if self.length < UNMARKED_BYTES => "0",
            Mode::Keep | Mode::Once => "",
        };
        format!("{mark}{}\n", self.length)
    }
}

/// Parses the head of a response without its `+`, and returns the length of the payload.
///
/// # Errors
/// The text of the service's error, or what is wrong with the line.
pub fn parse_response(line: &str) -> Result<usize, String> {
    line.strip_prefix("error ").map_or_else(|| parse_length(line), |text| Err(text.into()))
}

fn parse_length(digits: &str) -> Result<usize, String> {
    match digits.parse() {
        Ok(length) if digits.starts_with(|first: char| first.is_ascii_digit()) => check_length(length),
        _ => Err("the first line is not a length".into()),
    }
}

/// # Errors
/// A sentence that names the limit.
pub fn check_length(length: usize) -> Result<usize, String> {
    if length > REQUEST_BYTES {
        return Err(format!("a request or response has at most {REQUEST_BYTES} bytes"));
    }
    Ok(length)
}

impl Request<'_> {
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Pauses before a further attempt. Returns whether there is time for one.
    pub async fn pause(&self, pause: &mut Duration) -> bool {
        Delay::new(PAUSES.advance(pause).min(self.time_left())).await;
        !self.time_left().is_zero()
    }

    /// Sends the request to a service of a peer, and returns the response. While the peer is offline, or says that
    /// the service's process is away or its queue is full, this waits.
    pub async fn send_to(
        &self,
        peer: PeerId,
        service: &Service,
        kept_streams: &KeptStreams,
        handle: &Handle,
    ) -> Result<Vec<u8>, RequestError> {
        let mut pause = PAUSES.first;
        let mut silent_since = Instant::now();
        let mut denials_end = None;
        loop {
            let kept = kept_streams.take(service, Order::LatestFirst, &mut |stream| stream.peer == peer);
            let was_kept = kept.is_some();
            let mut stream = match kept {
                Some(stream) => stream,
                None => RequestStream::open(peer, service, handle).await?,
            };
            if stream.has_gone_offline(handle).await {
                // The kept stream remembers that the peer was online.
                kept_streams.add(stream);
                if self.pause(&mut pause).await {
                    continue;
                }
                return Err(stream::not_handled(Reason::TimedOut));
            }
            let result = stream.exchange(self, Mode::Keep, kept_streams, handle).await;
            let Err(RequestError::NotHandled { reason, .. }) = result else { return result };
            let now = Instant::now();
            match reason {
                _ if was_kept && !self.time_left().is_zero() => {}
                Reason::Refused | Reason::Busy if self.pause(&mut pause).await => silent_since = now,
                Reason::Lost | Reason::TimedOut if self.pause(&mut pause).await => {}
                Reason::Denied if self.time_left() > 2 * WORKER_RETURN => {
                    // A device that was silent for long may have rebooted, and start its worker after its node.
                    if now > *denials_end.get_or_insert(now + (now - silent_since).min(WORKER_START)) {
                        return result;
                    }
                    Delay::new(WORKER_RETURN).await;
                }
                _ => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_head_keeps_its_length_and_is_a_plain_one_unless_it_needs_a_kept_stream(length in 0..=REQUEST_BYTES) {
            for mode in [Mode::Once, Mode::Keep, Mode::IfIdle] {
                let line = RequestHead { length, mode }.encode();
                let line = line.trim_end();
                let expected = if mode == Mode::Keep && length >= UNMARKED_BYTES { Mode::Once } else { mode };
                prop_assert_eq!(RequestHead::parse(line), Ok(RequestHead { length, mode: expected }));
                prop_assert!(mode == Mode::IfIdle || (line.len() <= 7 && line.parse() == Ok(length)));
            }
        }
    }

    #[test]
    fn a_bad_head_is_explained() {
        for line in ["", "?", "+1", "-1", "1 ", "GET /"] {
            assert_eq!(RequestHead::parse(line), Err("the first line is not a length".into()), "{line}");
        }
        assert!(RequestHead::parse("01048577").is_err_and(|why| why.contains("at most")));
        assert_eq!(parse_response("error no"), Err("no".into()));
    }
}
