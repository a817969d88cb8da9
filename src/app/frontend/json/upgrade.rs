//! Upgrade requests on the control socket, and their answers. As in HTTP, an upgrade changes what the
//! connection carries: after the answer, it no longer carries ordinary JSON commands. Tunnels and the
//! commands for a fleet of nodes use upgrades.

use tinyjson::JsonValue;
use warren_model::{PeerName, Port, grantee::Grantee, limits::GRANTS, naming::Naming};
use warren_tunnels::Service;

use super::{
    BadLine, Fields, Reading,
    fields::{quote, value},
    object::Object,
    value::string,
};

/// An upgrade request, such as `{"upgrade":"open","peer":"pi","service":"22"}`. Its answer has the `id` 0.
pub(crate) enum Upgrade {
    /// The connection becomes a channel to a service of a peer.
    Open(PeerName, Service),
    /// While the connection lasts, the node listens at a port and opens a channel for each client. The node
    /// reports their errors on the connection.
    Forward(PeerName, Service, Port),
    /// Offers a service to the listed peers and rooms. For each byte that the client writes, the node passes
    /// it one incoming call: a socket (`SCM_RIGHTS`) with the caller's peer ID.
    Serve(Service, Vec<Grantee>),
    /// Like `Serve`, but each socket is a lane, on which the node passes one request after the other.
    Answer(Service, Vec<Grantee>),
    /// The client sends one request after the other, each to a service of a peer or of any device.
    Request,
    /// Resolves a peer's name. The connection closes after the answer.
    Resolve(PeerName),
    /// Lists the nodes of the fleet. If `--fleet` names none, `or_members` lists the members of all rooms
    /// instead. The connection closes after the answer.
    Fleet { or_members: bool },
}

/// The boolean fields of all upgrades.
const SWITCHES: [&str; 6] = ["sockets", "allUsers", "list", "hold", "colour", "private"];

/// The fields of a line that asks for an upgrade.
pub(crate) struct UpgradeLine {
    fields: Fields,
}

impl UpgradeLine {
    /// Returns `None` if the line does not ask for an upgrade.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        // Most lines are commands that begin with `cmd`. Testing that first avoids searching their long text.
        if line.starts_with("{\"cmd\":") || !line.contains("\"upgrade\"") {
            return None;
        }
        let mut fields = Fields::parse(line).ok()?;
        // An object with `cmd` is a command. Its `upgrade` is then a field that the client has added for its
        // own use.
        if !fields.value.has("upgrade") || fields.value.has("cmd") {
            return None;
        }
        if let JsonValue::Object(object) = &mut fields.value {
            // Those who serve an upgrade only ask whether a switch or an optional field is present.
            object.retain(|name, value| match value {
                JsonValue::Null => false,
                JsonValue::Boolean(false) => !SWITCHES.contains(&name.as_str()),
                _ => true,
            });
        }
        Some(UpgradeLine { fields })
    }

    /// Whether a terminal wants to attach to the node's chat. That upgrade is no [`Upgrade`].
    pub(crate) fn is_chat(&self) -> bool {
        self.is_valid("chat")
    }

    /// Whether the client looks for any free device. That upgrade is no [`Upgrade`].
    pub(crate) fn is_any(&self) -> bool {
        self.is_valid("any")
    }

    /// Whether the client sends requests.
    pub(crate) fn is_request(&self) -> bool {
        self.is_valid("request")
    }

    /// Whether the client is `warren runner`. That upgrade is no [`Upgrade`].
    pub(crate) fn is_runner(&self) -> bool {
        self.is_valid("runner")
    }

    pub(crate) fn into_fields(self) -> JsonValue {
        self.fields.value
    }

    /// Whether the line asks for this upgrade, with fields of the right types. For a line with a wrong type,
    /// [`Self::upgrade`] returns the error.
    fn is_valid(&self, upgrade: &str) -> bool {
        self.fields.value.text("upgrade") == upgrade && self.check_types().is_ok()
    }

    fn check_types(&self) -> Result<(), BadLine> {
        let names: &[&str] = match self.fields.optional("upgrade")?.unwrap_or_default() {
            "open" => &["peer", "service", "sockets"],
            "forward" => &["peer", "service", "listen", "sockets", "allUsers"],
            "serve" | "answer" => &["service", "from", "namings"],
            "resolve" => &["peer"],
            "any" => {
                &["service", "room", "peer", "tags", "except", "list", "hold", "inside", "release", "waitMs"]
            }
            "runner" => &["user", "confinedUser"],
            "chat" => &["dir", "room", "join", "colour", "private"],
            _ => &[],
        };
        for &name in names {
            match name {
                "from" | "namings" | "tags" | "except" | "join" => _ = self.fields.texts(name)?,
                "user" | "confinedUser" | "waitMs" => _ = self.fields.number(name)?,
                _ if SWITCHES.contains(&name) => _ = self.fields.flag(name)?,
                _ => _ = self.fields.optional(name)?,
            }
        }
        Ok(())
    }

    pub(crate) fn upgrade(&self) -> Result<Upgrade, BadLine> {
        self.check_types()?;
        let object = &self.fields.value;
        let peer = || value("peer", object.text("peer"));
        let service = || value::<Service>("service", object.text("service"));
        let bad = |why: &str| BadLine::new("bad_value", why.into());
        match object.text("upgrade") {
            "open" if service()?.is_udp() => Err(bad("a UDP port needs a local port")),
            "open" => Ok(Upgrade::Open(peer()?, service()?)),
            "forward" => Ok(Upgrade::Forward(peer()?, service()?, value("listen", object.text("listen"))?)),
            "serve" | "answer" if object.list("from").len() > GRANTS => Err(bad("'from' has too many peers")),
            "request" => Ok(Upgrade::Request),
            word @ ("serve" | "answer") => {
                let mut from = Vec::new();
                for grantee in object.texts("from") {
                    from.push(value("from", grantee)?);
                }
                let service = Service::named(object.text("service")).map_err(|why| bad(&why))?;
                Ok(if word == "serve" {
                    Upgrade::Serve(service, from)
                } else {
                    Upgrade::Answer(service, from)
                })
            }
            "resolve" => Ok(Upgrade::Resolve(peer()?)),
            word @ ("fleet" | "members") => Ok(Upgrade::Fleet { or_members: word == "members" }),
            _ => Err(bad(
                "'upgrade' is one of open, forward, serve, answer, request, any, resolve, fleet and members",
            )),
        }
    }

    /// Whether the client of `open` or `forward` offers to pass its own sockets. If the node's answer accepts
    /// them, the client sends one byte with the sockets attached (`SCM_RIGHTS`). After `open`, the node then
    /// answers twice more: when the channel opens, and when it closes.
    pub(crate) fn offers_sockets(&self) -> bool {
        self.fields.value.has("sockets")
    }

    /// Whether the proxy that `forward` opens serves every user of this machine.
    pub(crate) fn is_for_all_users(&self) -> bool {
        self.fields.value.has("allUsers")
    }

    /// Parses the field `namings` of `serve`, which the client copies from the answer to `allow`. A naming
    /// states that a private room gives a certain peer a certain name.
    pub(crate) fn namings(&self) -> Result<Vec<Naming>, BadLine> {
        let bad = |text| {
            BadLine::new(
                "bad_value",
                format!("'{}' is none of the 'namings' that 'allow' returns", quote(text)),
            )
        };
        let namings = self.fields.value.texts("namings");
        namings.into_iter().map(|text| Naming::parse(text).ok_or_else(|| bad(text))).collect()
    }
}

impl Upgrade {
    /// Encodes the request, as [`UpgradeLine::upgrade`] reads it.
    pub(crate) fn object(&self) -> Object {
        let to = |word| Object::new().text("upgrade", word);
        match self {
            Upgrade::Open(peer, service) => to("open").show("peer", peer).show("service", service),
            Upgrade::Forward(peer, service, listen) => {
                to("forward").show("peer", peer).show("service", service).show("listen", listen)
            }
            Upgrade::Request => to("request"),
            Upgrade::Serve(service, from) | Upgrade::Answer(service, from) => {
                to(if let Upgrade::Serve(..) = self { "serve" } else { "answer" })
                    .show("service", service)
                    .array("from", from.iter().map(|grantee| string(&grantee.to_string())))
            }
            Upgrade::Resolve(peer) => to("resolve").show("peer", peer),
            Upgrade::Fleet { or_members } => to(if *or_members { "members" } else { "fleet" }),
        }
    }
}

/// Encodes the answer to an upgrade that leads to a peer.
pub(crate) fn upgraded(peer: &libp2p::PeerId, listen: Option<&Port>) -> String {
    upgrade_answer(peer, listen).line()
}

pub(crate) fn upgrade_answer(peer: &libp2p::PeerId, listen: Option<&Port>) -> Object {
    Object::event("ok").text("cmd", "upgrade").number("id", 0).show("peerId", peer).maybe("listen", listen)
}

/// Wraps the answer of one node of a fleet, or an error in its place, with that node's peer ID.
pub(crate) fn fleet_answer(peer: &str, line: &str) -> String {
    Object::new().text("peerId", peer).raw("answer", line).line()
}

/// Encodes a node of the fleet as a target for the HTTP service discovery of Prometheus, which scrapes it at
/// `host`.
pub(crate) fn scrape_target(host: &str, peer: &str, nick: &str) -> String {
    let labels = Object::new().text("__metrics_path__", &format!("/fleet/{peer}")).text("instance", peer);
    let labels = labels.text("__meta_warren_nick", nick).line();
    Object::new().raw("targets", &format!("[{}]", string(host))).raw("labels", &labels).line()
}
