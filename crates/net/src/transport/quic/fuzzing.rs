//! The interface of `tests/fuzz` to private code. The program does not use it.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::OnceLock,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use libp2p::{PeerId, identity::Keypair};
use quinn_proto::StreamId;
use rustls::pki_types::UnixTime;

use super::{
    config::{Keys, Setup},
    core::{Core, Id, Meta},
    tls::{self, CertificateError},
};

/// Bytes of one step of a script.
const STEP_BYTES: usize = 1500;

/// Steps of a script that are executed.
const STEPS: usize = 256;

/// Parses a peer's certificate and verifies it at a time, in seconds since 1970.
///
/// # Errors
/// The reason why it is invalid.
pub fn certificate(bytes: &[u8], seconds: u64) -> Result<PeerId, CertificateError> {
    tls::verify(bytes, UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
}

/// Lets two cores communicate under the control of a script, which also damages and forges datagrams.
///
/// A script is a sequence of steps: one byte for the action and its side, and the action's parameters. Even bytes are
/// for the client, odd ones for the server; half of them deliver datagrams, so that any script can get past the
/// handshake. TLS has its own random numbers, so a failure may need several runs to reproduce.
///
/// # Panics
/// If a core panics, which is the purpose, or if a core keeps a connection that has ended.
pub fn cores(script: &[u8]) {
    let mut pair = Pair::new();
    let mut script = Script(script);
    for _ in 0..STEPS {
        let Some(step) = script.byte() else { break };
        pair.step(step, &mut script);
    }
    pair.end();
}

struct Script<'a>(&'a [u8]);

impl<'a> Script<'a> {
    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn number(&mut self) -> usize {
        let high = self.byte().unwrap_or_default();
        usize::from(high) << 8 | usize::from(self.byte().unwrap_or_default())
    }

    fn bytes(&mut self) -> &'a [u8] {
        let count = (self.number() % STEP_BYTES).min(self.0.len());
        let (bytes, rest) = self.0.split_at(count);
        self.0 = rest;
        bytes
    }
}

struct Party {
    core: Core,
    setup: &'static Setup,
    addr: SocketAddr,
    /// Datagrams that were sent to it and have not arrived.
    inbox: VecDeque<Vec<u8>>,
    connections: Vec<Id>,
    streams: Vec<(Id, StreamId)>,
}

struct Pair {
    now: Instant,
    sides: [Party; 2],
}

/// Cached: certificates cost more than anything else here.
static SETUPS: OnceLock<[Option<Setup>; 2]> = OnceLock::new();

impl Party {
    fn new(index: usize) -> Option<Self> {
        let setups = SETUPS.get_or_init(|| {
            [1, 101].map(|seed| {
                let key = Keypair::ed25519_from_bytes([seed; 32]).ok()?;
                Setup::with_keys(&key, Keys::from_seed(seed), Default::default()).ok()
            })
        });
        let setup = setups[index].as_ref()?;
        Some(Party {
            core: Core::new(&setup.keys, Some(setup.server()), true),
            setup,
            addr: SocketAddr::from(([192, 0, 2, 1 + index as u8], 4001)),
            inbox: VecDeque::new(),
            connections: Vec::new(),
            streams: Vec::new(),
        })
    }

    /// A step that concerns only one side.
    fn act(&mut self, step: u8, script: &mut Script<'_>, cx: &mut Context<'_>) {
        let connection = self.connections.get(script.number() % self.connections.len().max(1)).copied();
        let stream = self.streams.get(script.number() % self.streams.len().max(1)).copied();
        match (step, connection, stream) {
            (0, Some(id), _) => {
                if let Some(Poll::Ready(Ok(stream))) = self.core.with(id, |state| state.poll_outbound(cx)) {
                    self.streams.push((id, stream));
                }
            }
            (1, Some(id), _) => {
                if let Some(Poll::Ready(Ok(stream))) = self.core.with(id, |state| state.poll_inbound(cx)) {
                    self.streams.push((id, stream));
                }
            }
            (2, _, Some((id, stream))) => {
                let bytes = script.bytes();
                let _ = self.core.with(id, |state| state.poll_write(stream, cx, bytes));
            }
            (3, _, Some((id, stream))) => {
                let _ = self.core.with(id, |state| state.poll_read(stream, cx, &mut [0; STEP_BYTES]));
            }
            (4, _, Some((id, stream))) => {
                let _ = self.core.with(id, |state| state.finish(stream));
            }
            (5, _, Some((id, stream))) => {
                let _ = self.core.with(id, |state| state.drop_stream(stream, true, true));
            }
            (6, Some(id), _) => {
                let _ = self.core.with(id, |state| state.poll_close(cx));
            }
            _ => self.core.local_address_changed(),
        }
    }
}

impl Pair {
    fn new() -> Self {
        let sides = [0, 1].map(|index| Party::new(index).unwrap_or_else(|| panic!("there are no keys")));
        let mut pair = Pair { now: Instant::now(), sides };
        pair.connect();
        pair
    }

    fn connect(&mut self) {
        let [client, server] = &mut self.sides;
        let Ok(config) = client.setup.client(None) else { return };
        if let Ok(id) = client.core.connect(self.now, config, server.addr) {
            client.connections.push(id);
        }
    }

    fn step(&mut self, step: u8, script: &mut Script<'_>) {
        let index = usize::from(step & 1);
        match step >> 1 & 15 {
            // Deliver one datagram, or all.
            0..=4 => self.arrive(index, |bytes| bytes),
            5..=7 => (0..16).for_each(|_| self.arrive(index, |bytes| bytes)),
            // Deliver it damaged, truncated, twice, or never.
            8 => {
                let (at, flip) = (script.number(), script.byte().unwrap_or(1));
                self.arrive(index, |mut bytes| {
                    let count = bytes.len().max(1);
                    if let Some(byte) = bytes.get_mut(at % count) {
                        *byte ^= flip;
                    }
                    bytes
                });
            }
            9 => {
                let count = script.number();
                self.arrive(index, |mut bytes| {
                    bytes.truncate(count % (bytes.len() + 1));
                    bytes
                });
            }
            10 => {
                let again = self.sides[index].inbox.front().cloned();
                self.sides[index].inbox.extend(again);
            }
            11 => drop(self.sides[index].inbox.pop_front()),
            // Deliver a forged datagram.
            12 => {
                let bytes = script.bytes();
                self.sides[index].inbox.push_front(bytes.to_vec());
                self.arrive(index, |bytes| bytes);
            }
            13 => self.pass(Duration::from_millis(script.number() as u64)),
            14 if self.sides[0].connections.len() < 4 => self.connect(),
            _ => {
                let act = script.byte().unwrap_or_default() % 8;
                self.sides[index].act(act, script, &mut Context::from_waker(Waker::noop()));
            }
        }
        self.transmit();
    }

    /// Delivers the next datagram to a side.
    fn arrive(&mut self, index: usize, change: impl FnOnce(Vec<u8>) -> Vec<u8>) {
        let from = self.sides[1 - index].addr;
        let side = &mut self.sides[index];
        if let Some(bytes) = side.inbox.pop_front() {
            side.core.handle_datagram(self.now, Meta { from, local_ip: None, ecn: None }, &change(bytes));
        }
        while let Some(arrival) = side.core.poll_incoming() {
            side.connections.push(arrival.id);
        }
        self.transmit();
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        for side in &mut self.sides {
            side.core.handle_timeout(self.now);
        }
        self.transmit();
    }

    fn transmit(&mut self) {
        for index in [0, 1] {
            let mut bytes = Vec::new();
            while let Some(transmit) = self.sides[index].core.poll_transmit(self.now, 4, &mut bytes) {
                let segment = transmit.segment_size.unwrap_or(transmit.size).max(1);
                let other = &mut self.sides[1 - index];
                other.inbox.extend(bytes[..transmit.size].chunks(segment).map(<[u8]>::to_vec));
                bytes.clear();
            }
        }
    }

    /// Releases all connections and delivers nothing more: in the end both cores must be empty.
    fn end(mut self) {
        for side in &mut self.sides {
            for id in std::mem::take(&mut side.connections) {
                side.core.release(id);
            }
        }
        self.transmit();
        // A script can make a round trip look a minute long, and draining a connection takes a few of them.
        for _ in 0..64 {
            self.pass(Duration::from_secs(60));
        }
        for side in &self.sides {
            assert!(side.core.is_empty(), "a connection is kept for ever");
        }
    }
}

/// Returns whether the frames of HTTP/3 ask for a session of WebTransport.
///
/// # Panics
/// If later bytes change the headers that were found.
#[cfg(feature = "web")]
pub fn request(bytes: &[u8]) -> bool {
    use super::session::{has_path, headers};

    assert!(headers(&bytes[..bytes.len() / 2]).is_none_or(|early| headers(bytes) == Some(early)));
    headers(bytes).is_some_and(has_path)
}
