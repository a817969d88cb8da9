//! The fuzz targets that `tests/fuzz` runs: the parsers of network input, of stored files, and of user input.
//!
//! Each parser has a `fuzzing` module beside its code. This file only groups the parsers into targets.

mod autonat;
mod settings;
mod system;

use warren_engine::{backup, node, transfers};
pub use warren_engine::{
    direct::fuzzing::mail,
    fuzzing::blobs::peer as bodies,
    transfers::fuzzing::{archive, file},
};
use warren_gossip::internal as gossip;
pub use warren_history::fuzzing::{exchange as history_exchange, file as history_file};
use warren_model::large;
use warren_net::{internal as net, internal::connections::upkeep};
pub use warren_tunnels::fuzzing::session::tunnel;

use crate::app::frontend;

/// Parsers that share a target. The first byte of an input selects one.
pub struct Target(&'static [Parser]);

/// A pair of functions. The first parses an input, and returns whether it was accepted. The second returns
/// valid inputs as seeds.
type Parser = (fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The file that `warren restore` reads.
pub const BACKUP: Target = Target(&[(backup::fuzzing::read, backup::fuzzing::samples)]);

/// Streams of gossipsub, with receipts, notes and records.
pub const GOSSIP: Target = Target(&[
    (gossip::fuzzing::streams, gossip::fuzzing::samples),
    (warren_private::fuzzing::abridging::records, warren_private::fuzzing::abridging::samples),
]);

/// The responses of name servers, gateways, proxies, the kernel and the machines of the local network.
pub const LOOKUPS: Target = Target(&[
    (net::fuzzing::address, net::fuzzing::samples),
    #[cfg(feature = "dns")]
    (net::transport::dns::fuzzing::answer, net::transport::dns::fuzzing::samples),
    #[cfg(feature = "mdns")]
    (net::discovery::mdns::fuzzing::datagram, net::discovery::mdns::fuzzing::samples),
    #[cfg(feature = "portmap")]
    (net::nat::portmap::upnp::fuzzing::answer, net::nat::portmap::upnp::fuzzing::samples),
    (system::http_proxy, system::http_proxies),
    (system::nat64_option, system::nat64_options),
    (net::transport::netlink::fuzzing::dump, net::transport::netlink::fuzzing::samples),
    (net::transport::netlink::fuzzing::table, net::transport::netlink::fuzzing::tables),
    (system::machine, system::machines),
    #[cfg(feature = "mdns")]
    (net::discovery::mdns::fuzzing::host_answer, net::discovery::mdns::fuzzing::host_answers),
]);

/// The broker's clients, their WebSocket, and its files.
#[cfg(feature = "mqtt")]
pub const MQTT: Target = Target(&[
    (warren_mqtt::fuzzing::clients, warren_mqtt::fuzzing::samples),
    #[cfg(feature = "web")]
    (net::transport::websocket::fuzzing::stream, net::transport::websocket::fuzzing::samples),
    (warren_mqtt::fuzzing::files::sessions, warren_mqtt::fuzzing::files::stored_sessions),
    (warren_mqtt::fuzzing::files::access, warren_mqtt::fuzzing::files::access_files),
]);

/// The small protocols between peers.
pub const PEERS: Target = Target(&[
    (upkeep::fuzzing::stream, upkeep::fuzzing::samples),
    (autonat::request, autonat::requests),
    (net::relay::fuzzing::request, net::relay::fuzzing::requests),
    (net::discovery::kademlia::fuzzing::message, net::discovery::kademlia::fuzzing::samples),
    #[cfg(feature = "mainline")]
    (warren_peers::fuzzing::peer_record::card, warren_peers::fuzzing::peer_record::samples),
    (warren_engine::fuzzing::leaves::stream, warren_engine::fuzzing::leaves::streams),
    (node::fuzzing::permissions, node::fuzzing::permission_lists),
    (warren_engine::requests::fuzzing::head, warren_engine::requests::fuzzing::heads),
    (warren_engine::fuzzing::pairing::guest, warren_engine::fuzzing::pairing::samples),
    (warren_tunnels::fuzzing::endpoint::stream, warren_tunnels::fuzzing::endpoint::samples),
    #[cfg(feature = "stun")]
    (net::nat::hole_punch::udp::fuzzing::message, net::nat::hole_punch::udp::fuzzing::samples),
]);

/// The contents of signed envelopes, the comparison of histories, and the rosters of private rooms.
pub const ROOMS: Target = Target(&[
    (warren_rooms::fuzzing::envelopes, warren_rooms::fuzzing::samples),
    (warren_history::fuzzing::stream, warren_history::fuzzing::samples),
    (warren_private::fuzzing::theft, warren_private::fuzzing::thefts),
    (warren_private::fuzzing::word, warren_private::fuzzing::words),
    (warren_history::fuzzing::numbered::part, warren_history::fuzzing::numbered::parts),
]);

/// Command lines, configuration files and the values in them.
pub const SETTINGS: Target = Target(&[
    (settings::command_line, settings::command_lines),
    (settings::configuration, settings::configurations),
    (settings::word, settings::words),
    #[cfg(feature = "dns")]
    (net::transport::dns::fuzzing::settings, net::transport::dns::fuzzing::files),
]);

/// The files of the state directory.
pub const STATE: Target = Target(&[
    (backup::fuzzing::key_or_places, backup::fuzzing::keys_and_places),
    (node::fuzzing::contacts, node::fuzzing::contact_files),
    (node::fuzzing::rooms, node::fuzzing::room_files),
    (warren_rooms::fuzzing::stored::list, warren_rooms::fuzzing::stored::lists),
    (warren_rooms::fuzzing::stored::ending, warren_rooms::fuzzing::stored::endings),
    (warren_engine::fuzzing::leaves::file, warren_engine::fuzzing::leaves::files),
    (warren_rooms::fuzzing::outbox::record, warren_rooms::fuzzing::outbox::records),
    (warren_private::fuzzing::file::read, warren_private::fuzzing::file::samples),
    (system::address_book, system::address_books),
    (warren_tunnels::fuzzing::forwards::file, warren_tunnels::fuzzing::forwards::files),
    (transfers::fuzzing::stored::read, transfers::fuzzing::stored::samples),
    #[cfg(feature = "mainline")]
    (net::discovery::mainline::fuzzing::saved, net::discovery::mainline::fuzzing::files),
    #[cfg(feature = "history")]
    (warren_history::fuzzing::database::damaged, warren_history::fuzzing::database::samples),
]);

/// Lines of a chat, of the control socket, and of `pub` and `sub`. Also what the proxy reads.
pub const TYPED: Target = Target(&[
    (frontend::fuzzing::chat, frontend::fuzzing::chats),
    (frontend::fuzzing::json_line, frontend::fuzzing::json_lines),
    (frontend::fuzzing::escaped, frontend::fuzzing::escapes),
    (frontend::fuzzing::ssh_options, frontend::fuzzing::ssh_lines),
    (frontend::fuzzing::cursor_file, frontend::fuzzing::cursor_files),
    (warren_tunnels::proxy::fuzzing::client, warren_tunnels::proxy::fuzzing::clients),
    (warren_tunnels::proxy::fuzzing::chunks, warren_tunnels::proxy::fuzzing::chunked_bodies),
    (warren_tunnels::proxy::fuzzing::response, warren_tunnels::proxy::fuzzing::responses),
    (warren_tunnels::proxy::fuzzing::networks, warren_tunnels::proxy::fuzzing::network_lists),
]);

impl Target {
    /// Runs the parser that the first byte selects on the rest of the input. Returns whether it accepts that.
    ///
    /// # Panics
    /// Panics if the parser panics, or violates an invariant that its `fuzzing` module asserts.
    pub fn run(&self, input: &[u8]) -> bool {
        // Skip inputs that contain the random prefix which marks a reference to a large payload. A fuzzer
        // learns that prefix from the operands of comparisons, but no peer can know it.
        if input.windows(16).any(|bytes| large::reference_in(bytes).is_some()) {
            return false;
        }
        let Some((selector, rest)) = input.split_first() else { return false };
        let (parse, _) = self.0[usize::from(*selector) % self.0.len()];
        parse(rest)
    }

    /// Returns valid inputs as seeds for the fuzzer, each behind the byte that selects its parser.
    pub fn samples(&self) -> Vec<Vec<u8>> {
        let mut inputs = Vec::new();
        for (selector, (_, samples)) in (0..).zip(self.0) {
            inputs.extend(samples().iter().map(|sample| [&[selector], &sample[..]].concat()));
        }
        inputs
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::effort;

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
            SETTINGS,
            STATE,
            TYPED,
        ] {
            for sample in target.samples() {
                assert!(target.run(&sample), "not taken: {}", sample.escape_ascii());
                for _ in 0..effort(10, 50) {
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
