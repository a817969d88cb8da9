//! Subscribes to the gossip topic of one room, for `Membership`.
//!
//! The topic of a private room changes with the room's key. [`Subscription`] then keeps the former topic for
//! a while, for the members that lack the new key. [`Codecs`] registers an abridger for each topic: a codec
//! with which a connection leaves out the parts of a message that the other end knows.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_gossip::internal::{
    Router, TopicId,
    link::{self, Abridgers},
    set_audience,
};
use warren_model::abridging::Envelopes;
use warren_private::Access;

/// How long members still receive messages under the former key, from those that do not have the new one yet.
const EPOCH_OVERLAP: Duration = Duration::from_secs(30);

/// The gossip topics to which this node subscribes for one room.
pub(crate) struct Subscription {
    /// `None` while a private room is closed.
    topic: Option<TopicId>,
    /// The topic from before the latest change of the key, and when to leave that topic.
    former: Option<(TopicId, Instant)>,
}

/// The abridgers of all subscribed topics.
pub(crate) struct Codecs {
    table: Abridgers,
    /// Whether rooms carry bare text instead of envelopes. Bare text is not abridged.
    is_plain: bool,
}

impl Subscription {
    /// Takes over a topic to which the caller has subscribed.
    pub(crate) fn new(topic: Option<TopicId>) -> Self {
        Subscription { topic, former: None }
    }

    /// Returns the current topic, or `None` if the room is closed.
    pub(crate) fn topic(&self) -> Option<TopicId> {
        self.topic
    }

    /// Whether the room had this topic before its latest change of the key, and has not left the topic yet.
    pub(crate) fn is_former(&self, topic: TopicId) -> bool {
        self.former.is_some_and(|(former, _)| former == topic)
    }

    /// Makes `name` the current topic, and the current topic the former one. Returns `false` if `name` is the
    /// current topic already.
    pub(crate) fn move_to(&mut self, name: &str, codecs: &Codecs, mesh: &mut Router, now: Instant) -> bool {
        let mut topic = mesh.subscribe(name, now);
        if topic.is_some() && topic == self.topic {
            return false;
        }
        // Only one former topic is kept.
        if let Some((former, _)) = self.former.take()
            && Some(former) != topic
        {
            codecs.unsubscribe(former, mesh, now);
        }
        if let Some(former) = self.topic.take() {
            if topic.is_some() {
                self.former = Some((former, now + EPOCH_OVERLAP));
            } else {
                // The router's table of topics is full, so the former topic has to make room.
                codecs.unsubscribe(former, mesh, now);
                topic = mesh.subscribe(name, now);
            }
        }
        self.topic = topic;
        true
    }

    /// Limits the former topic to the peers that `audience` returns, since whoever has lost access still has
    /// its key. If `is_key_exposed`, that also applies to the current topic.
    pub(crate) fn set_audience(
        &self,
        audience: &dyn Fn() -> Option<Vec<PeerId>>,
        is_key_exposed: bool,
        mesh: &mut Router,
        now: Instant,
    ) {
        if let Some((former, _)) = self.former {
            set_audience(mesh, former, audience(), now);
        }
        if let Some(topic) = self.topic {
            set_audience(mesh, topic, if is_key_exposed { audience() } else { None }, now);
        }
    }

    /// Returns when [`Self::poll`] has to leave the former topic.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.former.map(|(_, until)| until)
    }

    /// Leaves the former topic if its time is over.
    pub(crate) fn poll(&mut self, codecs: &Codecs, mesh: &mut Router, now: Instant) {
        if let Some((topic, _)) = self.former.take_if(|(_, until)| *until <= now) {
            codecs.unsubscribe(topic, mesh, now);
        }
    }

    /// Leaves the current and the former topic.
    pub(crate) fn leave(&mut self, codecs: &Codecs, mesh: &mut Router, now: Instant) {
        if let Some(topic) = self.topic.take() {
            codecs.unsubscribe(topic, mesh, now);
        }
        if let Some((former, _)) = self.former.take() {
            codecs.unsubscribe(former, mesh, now);
        }
    }
}

impl Codecs {
    pub(crate) fn new(is_plain: bool) -> Self {
        Codecs { table: Abridgers::default(), is_plain }
    }

    /// Returns the handle through which connections read the table.
    pub(crate) fn table(&self) -> Abridgers {
        self.table.clone()
    }

    /// Registers the abridger of a topic that was just subscribed to. `access` is `None` for a public room.
    pub(crate) fn register(&self, topic: Option<TopicId>, access: Option<&Access>, mesh: &Router) {
        // `link::IS_BUILT` says whether this build can abridge.
        if link::IS_BUILT
            && !self.is_plain
            && let Some(name) = topic.and_then(|topic| mesh.name(topic))
        {
            let abridger = match access {
                Some(access) => access.abridger(),
                None => Some(Arc::new(Envelopes) as _),
            };
            self.table.set(name, abridger);
        }
    }

    /// Leaves a topic, and removes its abridger, which may hold the room's key.
    fn unsubscribe(&self, topic: TopicId, mesh: &mut Router, now: Instant) {
        if link::IS_BUILT
            && let Some(name) = mesh.name(topic)
        {
            self.table.set(name, None);
        }
        mesh.unsubscribe(topic, now);
    }
}

#[cfg(test)]
mod tests {
    use warren_model::limits::ROOMS;

    use super::*;

    /// Returns a room that has subscribed to the topic `a`.
    fn subscribed(now: Instant) -> (Subscription, Codecs, Router) {
        let mut mesh = Router::new(1, now);
        (Subscription::new(mesh.subscribe("a", now)), Codecs::new(false), mesh)
    }

    fn subscribed_names(mesh: &Router) -> Vec<&'static str> {
        ["a", "b", "c"].into_iter().filter(|name| mesh.find(name).is_some()).collect()
    }

    #[test]
    fn the_former_topic_is_left_after_the_overlap() {
        let now = Instant::now();
        let (mut subscription, codecs, mut mesh) = subscribed(now);
        assert!(!subscription.move_to("a", &codecs, &mut mesh, now));
        assert_eq!(subscription.next_timeout(), None);

        assert!(subscription.move_to("b", &codecs, &mut mesh, now));
        assert_eq!(subscription.topic(), mesh.find("b"));
        subscription.poll(&codecs, &mut mesh, now + EPOCH_OVERLAP / 2);
        assert!(subscription.is_former(mesh.find("a").expect("the former topic")));
        subscription.poll(&codecs, &mut mesh, now + EPOCH_OVERLAP);
        assert_eq!(subscribed_names(&mesh), ["b"]);
    }

    #[test]
    fn only_one_former_topic_is_kept_and_leaving_drops_both() {
        let now = Instant::now();
        let (mut subscription, codecs, mut mesh) = subscribed(now);
        subscription.move_to("b", &codecs, &mut mesh, now);
        subscription.move_to("c", &codecs, &mut mesh, now);
        assert_eq!(subscribed_names(&mesh), ["b", "c"]);
        subscription.leave(&codecs, &mut mesh, now);
        assert!(subscribed_names(&mesh).is_empty() && subscription.topic().is_none());
    }

    #[test]
    fn a_return_to_the_former_topic_keeps_it_subscribed() {
        let now = Instant::now();
        let (mut subscription, codecs, mut mesh) = subscribed(now);
        subscription.move_to("b", &codecs, &mut mesh, now);
        subscription.move_to("a", &codecs, &mut mesh, now);
        subscription.poll(&codecs, &mut mesh, now + EPOCH_OVERLAP);
        assert_eq!(subscribed_names(&mesh), ["a"]);
    }

    #[test]
    fn a_full_router_gives_up_the_former_topic_at_once() {
        let now = Instant::now();
        let (mut subscription, codecs, mut mesh) = subscribed(now);
        for number in 1..ROOMS {
            mesh.subscribe(&number.to_string(), now).expect("a free topic");
        }
        assert!(subscription.move_to("b", &codecs, &mut mesh, now));
        assert_eq!(subscribed_names(&mesh), ["b"]);
        assert_eq!(subscription.topic(), mesh.find("b"));
    }
}
