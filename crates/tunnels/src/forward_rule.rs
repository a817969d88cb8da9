//! The lasting forwards of a node: the values of `--forward` and `--socks`, and the file that stores those of
//! `warren forward --save`.
//!
//! The file has them as a configuration would, with peer IDs, so that renaming a contact changes nothing:
//!
//! ```text
//! warren forwards 1
//! forward 2222 PEER:127.0.0.1:22
//! socks 1080 PEER
//! ```

use std::{fmt, net::Ipv4Addr};

use libp2p::PeerId;
use warren_base::text_input;
use warren_model::{Port, limits, spelling};
use warren_net::internal::scope::Prefix;

use crate::{lan_service::LanService, settings::Service};

const HEADER: &str = "warren forwards 1";

/// A local port that leads to a port of a peer, or is a proxy into the peer's network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardRule {
    pub peer: PeerId,
    pub ends: ForwardEnds,
}

/// The two ends of a forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardEnds {
    /// The local port.
    pub listen: Port,
    /// Whether `listen` was written without an IP address, and so means loopback in both IP families.
    pub is_localhost: bool,
    /// The destination at the peer.
    pub service: Service,
    /// Who may use the port, if it is a proxy.
    pub audience: Audience,
}

/// Who may use a proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    /// The node's user and root, who could also open a proxy by the control socket.
    #[default]
    Owner,
    /// Every user of this machine.
    AllUsers,
    /// Every client with an address in this network, and the owner at loopback.
    Network(Prefix),
}

impl Audience {
    /// Combines the switch for all users and the network from which clients may come.
    pub fn new(is_for_all_users: bool, from: Option<&str>) -> Result<Self, String> {
        match from {
            None if is_for_all_users => Ok(Audience::AllUsers),
            None => Ok(Audience::Owner),
            Some(_) if is_for_all_users => Err("a proxy is either for all users or for a network".into()),
            Some(network) => network.parse().map(Audience::Network).map_err(|_| {
                format!("'{}' is not a network like 192.168.2.0/24", spelling::shortened(network))
            }),
        }
    }

    /// Checks the port of a proxy. A proxy asks for no password, so other machines may reach it only on purpose.
    pub fn check_port(self, listen: &Port) -> Result<(), String> {
        let is_for_network = matches!(self, Audience::Network(_));
        if !listen.is_udp && listen.addr.ip().is_loopback() != is_for_network {
            return Ok(());
        }
        Err(format!(
            "a proxy cannot listen at '{listen}'; give a TCP port of loopback, as 1080, or an address of the LAN \
             together with the network from which clients may come"
        ))
    }
}

impl ForwardEnds {
    /// Parses the local port and the target, which is a port or a name with a port. Both ends are UDP if
    /// either is.
    pub fn parse(local: &str, target: &str) -> Result<Self, String> {
        if let Some((host, number)) = named_host(target) {
            let ends = Self::to_service(local, Service::Lan(LanService::typed(host, number)?))?;
            if ends.listen.is_udp || target.ends_with("/udp") {
                return Err(format!(
                    "'{target}' has a name, which works only for TCP; give the device's address"
                ));
            }
            return Ok(ends);
        }
        let mut listen: Port = local.parse()?;
        let mut port: Port = target.parse()?;
        port.is_udp |= listen.is_udp;
        listen.is_udp = port.is_udp;
        Ok(Self { listen, ..Self::to_service(local, Service::Port(port))? })
    }

    /// Parses the local port of a forward whose destination is known.
    pub(crate) fn to_service(local: &str, service: Service) -> Result<Self, String> {
        Ok(Self {
            listen: local.parse()?,
            is_localhost: lacks_address(local),
            service,
            audience: Audience::Owner,
        })
    }

    /// Returns the destination as a user writes it.
    pub fn target(&self) -> String {
        match &self.service {
            Service::Lan(LanService::Host(host, port) | LanService::Typed(host, port)) => {
                format!("{host}:{port}")
            }
            _ => self.service.to_string(),
        }
    }

    /// Parses the local port of a proxy.
    pub fn proxy(local: &str, audience: Audience) -> Result<Self, String> {
        let ends = Self::to_service(local, Service::Lan(LanService::Socks))?;
        audience.check_port(&ends.listen)?;
        Ok(Self { audience, ..ends })
    }

    pub fn is_proxy(&self) -> bool {
        matches!(self.service, Service::Lan(LanService::Socks))
    }
}

/// Splits a target such as `nas.lan:80`. Returns `None` if its host is not a name.
fn named_host(target: &str) -> Option<(&str, u16)> {
    let (host, number) = target.split_once(':')?;
    let is_name = host.contains(|c: char| c.is_ascii_alphabetic()) && target.parse::<Port>().is_err();
    is_name.then_some((host, number.trim_end_matches("/udp").parse().ok()?))
}

/// Whether a port is written without an IP address, which shows by a dot, a bracket or the wildcard `*`.
fn lacks_address(port: &str) -> bool {
    !spelling::bare(port).contains(['.', '[', '*'])
}

impl ForwardRule {
    /// Returns the word for the peer in a value of `--forward` or `--socks`, as a slice of that value.
    pub fn peer_word(value: &str) -> &str {
        let word = value.split_whitespace().nth(1).and_then(|word| word.split(':').next());
        word.unwrap_or(&value[..0])
    }

    /// Parses the file. Also returns whether it is intact.
    pub fn parse_file(bytes: &[u8]) -> (Vec<Self>, bool) {
        let mut rules = Vec::new();
        let is_intact = read_lines(bytes, HEADER, &mut |option, value| {
            rules.len() < limits::GRANTS && Self::add(&mut rules, option, value).is_ok()
        });
        (rules, is_intact)
    }

    /// Returns the content of the file.
    pub fn file_text(rules: &[Self]) -> String {
        let mut text = format!("{HEADER}\n");
        for rule in rules {
            text += &format!("{rule}\n");
        }
        text
    }

    /// Returns the name of the option that has such a rule.
    pub fn option(&self) -> &'static str {
        if self.ends.is_proxy() { "socks" } else { "forward" }
    }

    /// Parses a value of an option, and appends it to `rules`.
    pub fn add(rules: &mut Vec<Self>, option: &str, value: &str) -> Result<(), String> {
        let example = if option == "socks" { "1080 PEER" } else { "2222 PEER:22" };
        let syntax_error = || format!("'{value}' is not like '{example}', with a contact or a peer ID");
        let (local, rest) = value.trim().split_once(char::is_whitespace).ok_or_else(syntax_error)?;
        let words: Vec<&str> = rest.split_whitespace().collect();
        let (peer, ends) = match (option, &words[..], rest.split_once(':')) {
            ("forward", _, Some((peer, target))) => (peer.trim(), ForwardEnds::parse(local, target)?),
            ("socks", [peer], _) => (*peer, ForwardEnds::proxy(local, Audience::Owner)?),
            ("socks", [peer, "all-users"], _) => (*peer, ForwardEnds::proxy(local, Audience::AllUsers)?),
            ("socks", [peer, "from", network], _) => {
                (*peer, ForwardEnds::proxy(local, Audience::new(false, Some(network))?)?)
            }
            _ => return Err(syntax_error()),
        };
        if ends.listen.addr.port() == 0 || rules.iter().any(|rule| rule.ends.listen == ends.listen) {
            return Err(format!("'{value}' needs a local port of its own"));
        }
        rules.push(ForwardRule { peer: spelling::peer(peer).ok_or_else(syntax_error)?, ends });
        Ok(())
    }
}

/// Writes the line of the file.
impl fmt::Display for ForwardRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ForwardRule { peer, ends } = self;
        let listen = ends.listen.to_string();
        let is_bare = ends.is_localhost && ends.listen.addr.ip() == Ipv4Addr::LOCALHOST;
        let local = if is_bare { listen.trim_start_matches("127.0.0.1:") } else { &listen };
        write!(f, "{} {local} {peer}", self.option())?;
        match ends.audience {
            _ if !ends.is_proxy() => write!(f, ":{}", ends.target()),
            Audience::Owner => Ok(()),
            Audience::AllUsers => f.write_str(" all-users"),
            Audience::Network(network) => write!(f, " from {network}"),
        }
    }
}

/// Passes each line of a state file to `add`, as its first word and the rest. Returns whether the file is intact:
/// `add` has accepted all lines, and the last one has its end.
///
/// A line without its end is left out. If it was cut short, it may name another port or a wider network.
pub(crate) fn read_lines(bytes: &[u8], header: &str, add: &mut dyn FnMut(&str, &str) -> bool) -> bool {
    let text = text_input::decode(bytes);
    let (whole_lines, rest) = text.rsplit_once('\n').unwrap_or(("", &text));
    let mut is_intact = rest.is_empty() && !whole_lines.is_empty();
    for (_, line) in text_input::entries(whole_lines).filter(|(_, line)| *line != header) {
        is_intact &= line.split_once(' ').is_some_and(|(word, rest)| add(word, rest));
    }
    is_intact
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn file(lines: &str) -> String {
        format!("{HEADER}\n{}", lines.replace("PEER", &warren_base::testing::peer(1).to_string()))
    }

    #[test]
    fn a_configured_forward_accepts_the_targets_of_the_command() {
        let peer = PeerId::random();
        let parse = |local: &str, target: &str| {
            let mut rules = Vec::new();
            ForwardRule::add(&mut rules, "forward", &format!("{local} {peer}:{target}")).ok()?;
            Some((rules[0].ends.listen.to_string(), rules[0].ends.target()))
        };
        let ends = |listen: &str, target: &str| Some((listen.to_owned(), target.to_owned()));
        assert_eq!(parse("5000", "NAS.lan:80"), ends("127.0.0.1:5000", "nas.lan:80"));
        assert_eq!(parse("5000", "nas.example.org:80"), ends("127.0.0.1:5000", "nas.example.org:80"));
        assert_eq!(parse("5353", "192.168.1.9:53/udp"), ends("127.0.0.1:5353/udp", "192.168.1.9:53/udp"));
        assert_eq!(parse("5353/udp", "53"), ends("127.0.0.1:5353/udp", "127.0.0.1:53/udp"));
        for (local, target) in [("5000", "a..org:80"), ("5000/udp", "nas.lan:53"), ("5000", "nas:53/udp")] {
            assert_eq!(parse(local, target), None, "{local} {target}");
        }
    }

    #[test]
    fn a_proxy_leaves_loopback_only_with_a_network() {
        let is_valid = |value: &str| ForwardRule::parse_file(file(&format!("socks {value}\n")).as_bytes()).1;
        for value in ["1080 PEER", "[::1]:1080 PEER all-users", "0.0.0.0:1080 PEER from 192.168.2.0/24"] {
            assert!(is_valid(value), "{value}");
        }
        for value in [
            "0.0.0.0:1080 PEER",
            "192.168.2.1:1080 PEER all-users",
            "1080 PEER from 192.168.2.0/24",
            "0.0.0.0:1080 PEER from",
            "1080/udp PEER",
            "0 PEER",
            "1080 PEER:22",
        ] {
            assert!(!is_valid(value), "{value}");
        }
    }

    #[test]
    fn a_damaged_line_costs_only_itself() {
        let text = file("forward 2222 PEER:nas.lan:22\nsocks 1080 PEER\n");
        for damage in ["forward 2222 PEER:23\n", "\0\0\n", "socks 0.0.0.0:1081 PEER from 192.0.0.0/2"] {
            let damaged = file(&format!("forward 2222 PEER:nas.lan:22\nsocks 1080 PEER\n{damage}"));
            let (rules, is_intact) = ForwardRule::parse_file(damaged.as_bytes());
            assert_eq!(ForwardRule::file_text(&rules), text);
            assert!(!is_intact, "{damage}");
        }
        assert!(!ForwardRule::parse_file(b"").1);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(500) })]

        #[test]
        fn a_rule_means_the_same_after_it_was_stored(
            line in prop_oneof![
                "forward (127\\.0\\.0\\.1:|\\[::1\\]:|0\\.0\\.0\\.0:)?[1-9]{1,4}(/udp)? PEER:(10\\.0\\.0\\.9:|\\[fd00::9\\]:)?[1-9]{1,4}(/udp)?",
                "forward [1-9]{1,4} PEER:nas(\\.lan)?:[1-9]{1,4}",
                "socks (127\\.0\\.0\\.1:|\\[::1\\]:)?[1-9]{1,4} PEER( all-users)?",
                "socks (10\\.0\\.0\\.1|\\[::\\]):[1-9]{1,4} PEER from (10\\.0\\.0\\.0/8|fd00::/64)",
            ],
        ) {
            let (rules, is_intact) = ForwardRule::parse_file(file(&format!("{line}\n")).as_bytes());
            prop_assert!(is_intact);
            let again = ForwardRule::parse_file(ForwardRule::file_text(&rules).as_bytes());
            prop_assert_eq!(again, (rules, true));
        }
    }
}
