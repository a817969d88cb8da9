//! Answers the readiness probe at the port of `--metrics`.

use std::time::{Duration, Instant};

use warren_model::features::METRICS;
use warren_net::internal::{
    connections::bootstrap::BootstrapPeers,
    named_hosts::{HostState, NamedHost},
    outcomes::DialOutcome,
};
use warren_private::PrivateError;
use warren_rooms::Rooms;

use super::configured_rooms::empty_file_complaint;
use crate::{api::Refusal, settings::Config};

/// How long a node that meets nobody looks for members before it reports that it is ready. A cluster's DNS
/// caches a missing name for 5 s.
const READY_ALONE_DELAY: Duration = Duration::from_secs(10);

/// The state of the readiness probe.
pub(super) struct Readiness {
    /// When a node that meets nobody may assume that it is the first member.
    alone_after: Instant,
    /// Whether the node has been ready. It does not take that back when the other members leave.
    was_ready: bool,
}

impl Readiness {
    pub(super) fn new(started: Instant) -> Self {
        Readiness { alone_after: started + READY_ALONE_DELAY, was_ready: false }
    }

    /// Succeeds if the node is ready: it may write in its rooms, and has the history that their members keep.
    ///
    /// The first node of a room has nobody to meet. A node assumes that it is the first if each of its
    /// bootstrap addresses has answered, is not needed (such as one that leads to the node itself), or is a
    /// name that does not exist yet. It does not assume that before `alone_after`.
    pub(super) fn check(
        &mut self,
        config: &Config,
        rooms: &Rooms,
        bootstraps: &BootstrapPeers,
        now: Instant,
    ) -> Result<(), Refusal> {
        if !METRICS.is_built {
            return Err(Refusal::NotBuilt(METRICS.noun));
        }
        let membership = rooms.membership();
        if let Some(why_no_rooms) = empty_file_complaint(config)
            && membership.room_names().is_empty()
        {
            return Err(PrivateError::NotAdmitted(why_no_rooms).into());
        }
        let allows_being_first = |host: NamedHost| {
            let leads_to_nobody = host.state == HostState::Unused
                || host.cause.is_some_and(|cause| cause.outcome == DialOutcome::UnknownName);
            (leads_to_nobody || host.state == HostState::Up) && now >= self.alone_after
        };
        let may_be_first = bootstraps.named(now).all(allows_being_first);
        for room in membership.room_names() {
            // A guest, which has joined by an invitation and is not in the roster yet, got its key from a
            // member, and so is not the first.
            let is_guest = membership.private().get(room).is_some_and(|access| access.awaits_listing());
            let is_alone = membership.receiving_neighbours(room) == 0;
            let is_first_member = is_alone && may_be_first && !is_guest;
            let is_admitted =
                membership.topic_of(room).is_some() && membership.exclusion(room, rooms.clocks()).is_none();
            let why = if !is_admitted {
                "is not admitted to"
            } else if self.was_ready || is_first_member {
                continue;
            } else if is_alone {
                "has met no member of"
            } else if rooms.is_catching_up(room) {
                "still fetches the history of"
            } else {
                continue;
            };
            return Err(PrivateError::NotAdmitted(format!("this node {why} '{room}'")).into());
        }
        self.was_ready = true;
        Ok(())
    }
}

#[cfg(feature = "metrics")]
#[cfg(test)]
mod tests {
    use warren_base::testing::addr;
    use warren_model::testing::room;

    use super::*;
    use crate::node::tests::{config, node, rooms};

    #[test]
    fn a_node_waits_for_its_bootstrap_peer_unless_it_has_been_ready() {
        let config = Config { rooms: vec![room("den")], ..config() };
        let node = node(&config);
        let rooms = &node.rooms.get().expect("built").rooms;
        let now = Instant::now();
        let unanswered = BootstrapPeers::new([addr("/ip4/192.0.2.1/tcp/1")], now);
        let later = now + READY_ALONE_DELAY;
        let mut readiness = Readiness::new(now);
        assert!(readiness.check(&config, rooms, &unanswered, later).is_err());
        assert!(readiness.check(&config, rooms, &BootstrapPeers::new([], now), later).is_ok());
        assert!(readiness.check(&config, rooms, &unanswered, later).is_ok());
    }

    #[test]
    fn a_node_whose_file_of_rooms_is_empty_is_not_ready() {
        let mut config = config();
        config.source.empty_file = Some("rooms".into());
        let now = Instant::now();
        let result = Readiness::new(now).check(&config, &rooms(), &BootstrapPeers::new([], now), now);
        assert_eq!(
            result.err(),
            Some(Refusal::from(PrivateError::NotAdmitted("'rooms' names no room".into())))
        );
    }
}
