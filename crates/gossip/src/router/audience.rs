//! Limits a topic to an *audience*: the peers that may get its messages.
//!
//! Any other subscriber is *barred*. It counts as not subscribed, so it is in no mesh, is offered nothing,
//! and its requests are ignored. Its own messages are still read, since one of them may show the application
//! that the peer belongs to the audience.

use std::time::Instant;

use libp2p::PeerId;

use super::Router;
use crate::topics::TopicId;

/// Sends the messages of a topic only to the peers in `audience` from now on, or with `None` to every
/// subscriber.
///
/// A subscriber that is left out is not notified, and causes no event. It causes
/// [`Event::Subscribed`](super::Event::Subscribed) when it is let in again.
pub fn set_audience(router: &mut Router, topic: TopicId, audience: Option<Vec<PeerId>>, now: Instant) {
    let Some(state) = router.topics.get_mut(topic) else { return };
    if state.audience == audience {
        return;
    }
    state.audience = audience;
    let former_peers = router.former_peers.iter_mut().map(|former| (&former.id, &mut former.peer));
    for (id, peer) in former_peers {
        // The peer repeats its subscriptions when it reconnects.
        if !router.topics.is_open_to(topic, id) {
            peer.remove_subscription(topic);
        }
    }
    let mut let_in = Vec::new();
    for (id, peer) in router.peers.iter_mut() {
        if router.topics.is_open_to(topic, id) {
            if peer.barred.remove(topic) {
                let_in.push(*id);
            }
        } else if peer.subscribed.contains(topic) {
            peer.remove_subscription(topic);
            peer.barred.insert(topic);
        }
    }
    for id in &let_in {
        router.on_subscriber(id, topic, now);
    }
    router.replace_parents();
    router.schedule_heartbeat(now);
}
