//! What `tests/fuzz` calls: the protocols between two peers, lookups, MQTT and backups.

pub use crate::engine::blobs::fuzzing::peer as bodies;
pub use crate::engine::direct::fuzzing::mail;
pub use crate::engine::transfers::fuzzing::{archive, file};
pub use crate::engine::tunnels::session::fuzzing::tunnel;
use crate::{
    base::model::large,
    engine::{backup, rooms},
    net::{self, connections::upkeep, gossip},
};

/// Parsers that share a target. The first byte of an input selects one.
pub struct Target(&'static [Parser]);

/// What reads an input, and what makes valid inputs. The first says whether the input has got through to its result.
type Parser = (fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The file that `warren restore` reads.
pub const BACKUP: Target = Target(&[(backup::fuzzing::read, backup::fuzzing::samples)]);

/// Streams of gossipsub, with receipts and notes.
pub const GOSSIP: Target = Target(&[(gossip::fuzzing::streams, gossip::fuzzing::samples)]);

/// What name servers, gateways and the machines of the local network answer.
pub const LOOKUPS: Target = Target(&[
    (net::fuzzing::address, net::fuzzing::samples),
    #[cfg(feature = "dns")]
    (net::transport::dns::fuzzing::answer, net::transport::dns::fuzzing::samples),
    #[cfg(feature = "mdns")]
    (net::discovery::mdns::fuzzing::datagram, net::discovery::mdns::fuzzing::samples),
    #[cfg(feature = "portmap")]
    (net::nat::portmap::upnp::fuzzing::answer, net::nat::portmap::upnp::fuzzing::samples),
]);

/// The broker's clients, and their WebSocket.
#[cfg(feature = "mqtt")]
pub const MQTT: Target = Target(&[
    (crate::app::frontend::mqtt::fuzzing::clients, crate::app::frontend::mqtt::fuzzing::samples),
    #[cfg(feature = "web")]
    (net::transport::websocket::fuzzing::stream, net::transport::websocket::fuzzing::samples),
]);

/// The small protocols between peers.
pub const PEERS: Target = Target(&[
    (upkeep::fuzzing::stream, upkeep::fuzzing::samples),
    (net::discovery::kademlia::fuzzing::message, net::discovery::kademlia::fuzzing::samples),
    #[cfg(feature = "mainline")]
    (
        crate::engine::meeting::peer_record::fuzzing::card,
        crate::engine::meeting::peer_record::fuzzing::samples,
    ),
    (crate::engine::pairing::fuzzing::guest, crate::engine::pairing::fuzzing::samples),
    (crate::engine::tunnels::endpoint::fuzzing::stream, crate::engine::tunnels::endpoint::fuzzing::samples),
]);

/// Envelopes behind their signatures, the comparison of histories, and the rosters of private rooms.
pub const ROOMS: Target = Target(&[
    (rooms::fuzzing::envelopes, rooms::fuzzing::samples),
    (rooms::history::fuzzing::stream, rooms::history::fuzzing::samples),
    (rooms::private::fuzzing::theft, rooms::private::fuzzing::thefts),
    (rooms::private::fuzzing::word, rooms::private::fuzzing::words),
]);

impl Target {
    /// Returns whether the input has got through to the result of its parser.
    ///
    /// # Panics
    /// If the parser does, or breaks one of the rules that its `fuzzing` module names.
    pub fn run(&self, input: &[u8]) -> bool {
        // A fuzzer sees the operands of comparisons, and so learns the random mark of references. No peer can.
        if input.windows(16).any(|bytes| large::reference_in(bytes).is_some()) {
            return false;
        }
        input.split_first().is_some_and(|(first, rest)| self.0[usize::from(*first) % self.0.len()].0(rest))
    }

    /// Valid inputs, from which a fuzzer begins.
    pub fn samples(&self) -> Vec<Vec<u8>> {
        let mut inputs = Vec::new();
        for (first, (_, samples)) in (0..).zip(self.0) {
            inputs.extend(samples().iter().map(|sample| [&[first], &sample[..]].concat()));
        }
        inputs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_inputs_get_through_and_damaged_ones_do_no_harm() {
        let mut random = fastrand::Rng::with_seed(1);
        for target in [
            BACKUP,
            GOSSIP,
            LOOKUPS,
            #[cfg(feature = "mqtt")]
            MQTT,
            PEERS,
            ROOMS,
        ] {
            for sample in target.samples() {
                assert!(target.run(&sample), "not taken: {}", sample.escape_ascii());
                for _ in 0..50 {
                    let mut input = sample.clone();
                    for _ in 0..random.usize(1..4) {
                        input[random.usize(1..sample.len())] = [0, 0xff, random.u8(..)][random.usize(..3)];
                    }
                    input.truncate(random.usize(1..4 * sample.len()));
                    target.run(&input);
                }
            }
        }
    }
}
