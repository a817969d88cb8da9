//! Upgrades: lines after whose answer a connection with the control socket carries something else than JSON lines.

use super::{
    BadLine, Reading,
    fields::{quote, value},
    object::Object,
    value::{parse_command, string},
};
use crate::{
    base::model::PeerName,
    engine::{
        limits,
        settings::{Grantee, Port, Service, naming::Naming},
    },
};

/// `{"upgrade":"open","peer":"pi","service":"22"}`. Its answer has the `id` 0.
pub enum Upgrade {
    /// The connection becomes a channel to a service of a peer.
    Open(PeerName, Service),
    /// While the connection lasts, the node listens at a port and opens a channel for each client. It writes their errors.
    Forward(PeerName, Service, Port),
    /// For each byte that the client writes, the node passes it one call: a socket (`SCM_RIGHTS`) with the caller's peer ID.
    Serve(Service, Vec<Grantee>),
    /// The connection ends after the answer, here and below.
    Resolve(PeerName),
    Fleet {
        or_members: bool,
    },
}

impl Upgrade {
    /// `None`: the line is something else.
    pub fn parse(line: &str) -> Option<Result<Self, BadLine>> {
        // Most commands begin with their name, which spares a search of their long text.
        if line.starts_with("{\"cmd\":") || !line.contains("\"upgrade\"") {
            return None;
        }
        let object = parse_command(line).ok()?;
        // In a command it is a field of the program's own.
        if !object.has("upgrade") || object.has("cmd") {
            return None;
        }
        let peer = || value("peer", object.text("peer"));
        let service = || value::<Service>("service", object.text("service"));
        let bad = |why: &str| BadLine::new("bad_value", why.into());
        let upgrade = || match object.text("upgrade") {
            "open" if service()?.is_udp() => Err(bad("a UDP port needs a local port")),
            "open" => Ok(Upgrade::Open(peer()?, service()?)),
            "forward" => Ok(Upgrade::Forward(peer()?, service()?, value("listen", object.text("listen"))?)),
            "serve" if object.list("from").len() > limits::GRANTS => Err(bad("'from' has too many peers")),
            "serve" => {
                let mut from = Vec::new();
                for grantee in object.texts("from") {
                    from.push(value("from", grantee)?);
                }
                Ok(Upgrade::Serve(Service::named(object.text("service")).map_err(|why| bad(&why))?, from))
            }
            "resolve" => Ok(Upgrade::Resolve(peer()?)),
            word @ ("fleet" | "members") => Ok(Upgrade::Fleet { or_members: word == "members" }),
            _ => Err(bad("'upgrade' is one of open, forward, serve, resolve, fleet and members")),
        };
        Some(upgrade())
    }

    /// Whether the client of `open` or `forward` brings the sockets. A node that takes them says so in its answer, and then the
    /// client sends them with one byte. After `open`, the node answers twice more: when the channel is open, and at its end.
    pub(crate) fn offers_sockets(line: &str) -> bool {
        parse_command(line).is_ok_and(|object| object.has("sockets"))
    }

    /// The `namings` of `serve`, which its client has from the answer to `allow`.
    pub(crate) fn namings(line: &str) -> Result<Vec<Naming>, BadLine> {
        let Ok(object) = parse_command(line) else { return Ok(Vec::new()) };
        let bad = |text| {
            BadLine::new(
                "bad_value",
                format!("'{}' is none of the 'namings' that 'allow' returns", quote(text)),
            )
        };
        object.texts("namings").into_iter().map(|text| Naming::parse(text).ok_or_else(|| bad(text))).collect()
    }

    /// The inverse of [`Self::parse`].
    pub fn line(&self) -> String {
        self.object().line()
    }

    pub(crate) fn object(&self) -> Object {
        let to = |word| Object::new().text("upgrade", word);
        match self {
            Upgrade::Open(peer, service) => to("open").show("peer", peer).show("service", service),
            Upgrade::Forward(peer, service, listen) => {
                to("forward").show("peer", peer).show("service", service).show("listen", listen)
            }
            Upgrade::Serve(service, from) => to("serve")
                .show("service", service)
                .array("from", from.iter().map(|grantee| string(&grantee.to_string()))),
            Upgrade::Resolve(peer) => to("resolve").show("peer", peer),
            Upgrade::Fleet { or_members } => to(if *or_members { "members" } else { "fleet" }),
        }
    }
}

/// The answer to an upgrade that leads to a peer.
pub fn upgraded(peer: &libp2p::PeerId, listen: Option<&Port>) -> String {
    upgrade_answer(peer, listen).line()
}

pub(crate) fn upgrade_answer(peer: &libp2p::PeerId, listen: Option<&Port>) -> Object {
    Object::event("ok").text("cmd", "upgrade").number("id", 0).show("peerId", peer).maybe("listen", listen)
}

/// What one node of a fleet has answered, or an error in its place.
pub fn fleet_answer(peer: &str, line: &str) -> String {
    Object::new().text("peerId", peer).raw("answer", line).line()
}

/// A node of the fleet for the HTTP service discovery of Prometheus, which scrapes it at `host`.
pub fn scrape_target(host: &str, peer: &str, nick: &str) -> String {
    let labels = Object::new().text("__metrics_path__", &format!("/fleet/{peer}")).text("instance", peer);
    let labels = labels.text("__meta_warren_nick", nick).line();
    Object::new().raw("targets", &format!("[{}]", string(host))).raw("labels", &labels).line()
}
