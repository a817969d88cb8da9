//! The topics under `$SYS`, with mosquitto's names.
//!
//! They have this broker's statistics, and the connection states of the room's other brokers and of this
//! node's leaves or hub. Their messages are retained, and never leave this node.

use std::{sync::Arc, time::Duration};

use libp2p::PeerId;
use warren_model::{Nick, leaf::LinkState, series::Value};

use super::Broker;
use crate::{
    Uptime, packet,
    publication::Publication,
    session::{DeliveryOptions, Source},
    subscriptions::{CONNECTIONS, SYSTEM, Subscription},
};

/// Interval at which the statistics under `$SYS` are published while a client subscribes to them. It is
/// mosquitto's `sys_interval`.
const STATISTICS_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of other brokers of the room whose state is published under `$SYS`.
const MAX_OTHER_BROKERS: usize = 64;

/// Number of messages under `$SYS` beyond which the state of a further bridge is dropped. A bridge is a
/// broker such as mosquitto that connects to this one as a client. Each message has at most 400 bytes.
const MAX_SYSTEM_MESSAGES: usize = 256;

/// The names of the statistics under `$SYS/broker/`: first those of `Counts` in their order, and then those
/// that [`Broker::update_statistics`] computes.
const STATISTICS: &str = "messages/received,messages/sent,bytes/received,bytes/sent,publish/messages/received,\
    publish/messages/sent,publish/messages/dropped,publish/bytes/received,publish/bytes/sent,clients/connected,clients/active,\
    clients/disconnected,clients/inactive,clients/total,subscriptions/count,retained messages/count";

/// The state behind the topics under `$SYS`.
#[derive(Default)]
pub(super) struct SystemTopics {
    /// The retained messages under `$SYS`, except those of `links`.
    messages: Vec<Arc<Publication>>,
    /// The other brokers of the room, at most [`MAX_OTHER_BROKERS`].
    brokers: Vec<OtherBroker>,
    /// The links to this node's leaves or to its hub, sorted by name. A hub can have thousands, so they are
    /// not among `messages`.
    links: Vec<LinkState>,
    /// When the statistics are next computed, if a connected client has subscribed to them.
    pub(super) statistics_due: Uptime,
}

/// Another member of the room that runs an MQTT server.
struct OtherBroker {
    peer: PeerId,
    /// The topic on which its state is published.
    topic: String,
}

impl SystemTopics {
    /// Returns the state for a broker that replaces this one. It keeps the links, since the node reports them
    /// only when they change.
    pub(super) fn successor(&self) -> Self {
        SystemTopics { links: self.links.clone(), ..SystemTopics::default() }
    }

    /// Whether a client may publish to a topic. The only topics allowed under `$SYS` are those on which a
    /// bridge publishes its own state, as a message and as its will.
    pub(super) fn admits(&self, topic: &str) -> bool {
        if !topic.starts_with(SYSTEM) {
            return true;
        }
        let Some(name) = topic.strip_circumfix(CONNECTIONS, "/state") else {
            return false;
        };
        let is_name_taken = find_link(&self.links, name).is_some() || self.is_broker_topic(topic);
        if name.contains('/') || is_name_taken {
            return false;
        }
        self.messages.len() < MAX_SYSTEM_MESSAGES
            || self.messages.iter().any(|message| message.topic == topic)
    }

    /// Calls `each` for every retained message under `$SYS` that matches a new subscription.
    pub(super) fn offer(&self, new: &Subscription, each: &mut dyn FnMut(&Arc<Publication>, DeliveryOptions)) {
        if !new.filter.as_str().starts_with(SYSTEM) {
            return;
        }
        let links = self.links.iter().filter_map(|link| {
            let topic = self.link_topic(&link.name).filter(|topic| new.matches(topic))?;
            Some(retained_message(&topic, state_payload(link.is_up), 1, Uptime(0)))
        });
        for message in
            self.messages.iter().filter(|message| new.matches(&message.topic)).cloned().chain(links)
        {
            let mut options = DeliveryOptions::default();
            options.add(new, &message);
            each(&message, options);
        }
    }

    fn is_broker_topic(&self, topic: &str) -> bool {
        self.brokers.iter().any(|other| other.topic == topic)
    }

    /// Returns the topic of a link's state, or `None` if that topic is invalid or belongs to another broker.
    /// A leaf chooses its own name, so it must not take the topic away from a member with the same name.
    fn link_topic(&self, name: &Nick) -> Option<String> {
        Some(state_topic(name)).filter(|topic| packet::is_topic(topic) && !self.is_broker_topic(topic))
    }
}

impl Broker {
    /// Notes that a member of the room is a broker, and publishes its state. If `is_online` is false, this
    /// only adds a broker that is not known yet.
    pub(crate) fn on_other_broker(&mut self, peer: PeerId, nick: &Nick, is_online: bool) {
        if self.local_peer == Some(peer) {
            return;
        }
        if !is_online && self.system.brokers.iter().any(|other| other.peer == peer) {
            return;
        }
        let topic = state_topic(nick);
        // The broker was renamed, or it was set up anew and has another peer ID.
        while let Some(at) =
            self.system.brokers.iter().position(|other| other.peer == peer || other.topic == topic)
        {
            if !is_online {
                return;
            }
            let former_topic = self.system.brokers.remove(at).topic;
            if former_topic != topic {
                self.set_system(&former_topic, b"", 1);
            }
        }
        if self.system.brokers.len() < MAX_OTHER_BROKERS && packet::is_topic(&topic) {
            self.system.brokers.push(OtherBroker { peer, topic });
            self.on_presence(&peer, is_online);
        }
    }

    /// Publishes the state of a peer that has come or gone, if the peer is a known broker.
    pub(crate) fn on_presence(&mut self, peer: &PeerId, is_online: bool) {
        if let Some(OtherBroker { topic, .. }) = self.system.brokers.iter().find(|other| other.peer == *peer)
        {
            self.set_system(&topic.clone(), state_payload(is_online), 1);
        }
    }

    /// Publishes the changes in the states of the links. A link that is gone first gets the payload `0`
    /// (down) if it was up, and its topic is then deleted.
    pub(crate) fn on_links(&mut self, mut links: Vec<LinkState>) {
        links.sort_unstable_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
        links.shrink_to_fit();
        let before = std::mem::take(&mut self.system.links);
        for gone in before.iter().filter(|link| find_link(&links, link.name.as_str()).is_none()) {
            if gone.is_up {
                self.publish_link(&gone.name, state_payload(false));
            }
            self.publish_link(&gone.name, b"");
        }
        for link in &links {
            if find_link(&before, link.name.as_str()).is_none_or(|known| known.is_up != link.is_up) {
                self.publish_link(&link.name, state_payload(link.is_up));
            }
        }
        self.system.links = links;
    }

    fn publish_link(&mut self, name: &Nick, payload: &[u8]) {
        let Some(topic) = self.system.link_topic(name) else { return };
        // A mosquitto bridge may have used the same name.
        self.system.messages.retain(|message| message.topic != topic);
        self.distribute(&retained_message(&topic, payload, 1, self.now), None, Source::Unlogged);
    }

    /// Publishes the statistics that have changed.
    pub(super) fn update_statistics(&mut self) {
        self.system.statistics_due = self.now.after(STATISTICS_INTERVAL);
        let mut connected = 0;
        let mut disconnected = 0;
        let mut subscriptions = 0;
        for session in self.sessions.iter().filter(|session| !session.is_free()) {
            if session.is_connected() {
                connected += 1;
            } else {
                disconnected += 1;
            }
            subscriptions += session.subscriptions.iter().count();
        }
        let retained = self.retained.count();
        // In the order of `STATISTICS`, where two counts have two names each: `connected` and `active`, and
        // `disconnected` and `inactive`.
        let gauges = [
            connected,
            connected,
            disconnected,
            disconnected,
            connected + disconnected,
            subscriptions,
            retained,
        ];
        let counts = self.counts.0;
        let now = self.now;
        let mut set =
            |name: &str, text: &str| self.set_system(&[SYSTEM, "broker/", name].concat(), text.as_bytes(), 0);
        set("version", concat!("warren version ", env!("CARGO_PKG_VERSION")));
        set("uptime", &format!("{} seconds", now.0 / 1000));
        for (at, name) in STATISTICS.split(',').enumerate() {
            let value = match counts.get(at) {
                Some(count) => *count,
                None => gauges[at - counts.len()] as u64,
            };
            set(name, &value.to_string());
        }
    }

    /// Retains and publishes a message under `$SYS`, unless its payload is unchanged. An empty payload
    /// deletes the retained message.
    pub(super) fn set_system(&mut self, subject: &str, bytes: &[u8], qos: u8) {
        let messages = &mut self.system.messages;
        // Count the search below towards the work that bounds one turn of the server.
        self.turn_work += messages.len();
        if let Some(at) = messages.iter().position(|message| message.topic == subject) {
            if messages[at].payload == bytes {
                return;
            }
            messages.remove(at);
        }
        let message = retained_message(subject, bytes, qos, self.now);
        if !bytes.is_empty() {
            messages.push(message.clone());
        }
        self.distribute(&message, None, Source::Unlogged);
    }
}

fn retained_message(subject: &str, bytes: &[u8], qos: u8, now: Uptime) -> Arc<Publication> {
    Publication::new(&Value { subject, qos, bytes, ..Value::default() }, true, Duration::ZERO, now)
}

fn state_topic(name: &Nick) -> String {
    format!("{CONNECTIONS}{}/state", name.as_str().replace(['/', '+', '#'], "_"))
}

fn state_payload(is_up: bool) -> &'static [u8] {
    if is_up { b"1" } else { b"0" }
}

/// Finds a link by its name. `links` must be sorted by name.
fn find_link<'a>(links: &'a [LinkState], name: &str) -> Option<&'a LinkState> {
    links.binary_search_by(|link| link.name.as_str().cmp(name)).ok().map(|at| &links[at])
}
