//! Owns the user's choices that outlast a restart: the nickname, the rooms, and whether to use the mainline
//! DHT.
//!
//! The choices are stored in [`Remembered`] and two [`RoomList`]s. The *paired rooms* are the private rooms that
//! the node has entered by a pairing or a command, and the *configured rooms* those to which its options led.

use libp2p::PeerId;
use warren_base::{optional::Optional, store::Written};
use warren_model::{Nick, Room, features};
use warren_peers::meeting::Meeting;

use super::{
    paired_rooms::{Reply, RoomList},
    remembered::Remembered,
};
use crate::{
    api::{Answer, Refusal, after_writes},
    logs,
    settings::Config,
};

/// The user's choices, and their files.
pub(super) struct Choices {
    remembered: Remembered,
    nick: Nick,
    /// The nickname of a user who has chosen none.
    default_nick: Nick,
    paired_rooms: Optional<RoomList, { (features::PAIRING.is_built && features::ROOMS.is_built) as usize }>,
    configured_rooms: Optional<RoomList, { features::PRIVATE.is_built as usize }>,
    /// Whether a room may need the mainline DHT, and the user has not chosen since that became known.
    is_mainline_wanted: bool,
}

impl Choices {
    pub(super) fn open(config: &Config, default_nick: Nick) -> Self {
        let remembered = Remembered::open(config);
        let nick = config.nick.clone().or(remembered.nick()).unwrap_or_else(|| default_nick.clone());
        let paired_rooms = Optional::new(|| RoomList::paired(config.kept.as_ref(), &config.faults));
        let configured_rooms = Optional::new(|| RoomList::configured(config.kept.as_ref(), &config.faults));
        Choices { remembered, nick, default_nick, paired_rooms, configured_rooms, is_mainline_wanted: false }
    }

    pub(super) fn nick(&self) -> &Nick {
        &self.nick
    }

    /// Whether the user has chosen the nickname.
    pub(super) fn has_own_nick(&self) -> bool {
        self.nick != self.default_nick
    }

    pub(super) fn remembered(&self) -> &Remembered {
        &self.remembered
    }

    /// Returns the private rooms that a node which runs as a service joins again after a restart.
    pub(super) fn paired_rooms(&self) -> &[Room] {
        self.paired_rooms.get().map_or(&[], RoomList::rooms)
    }

    /// Returns the private rooms that the node joins again if its options are lost.
    pub(super) fn configured_rooms(&self) -> &[Room] {
        self.configured_rooms.get().map_or(&[], RoomList::rooms)
    }

    pub(super) fn set_configured_rooms(&mut self, rooms: Vec<Room>) {
        self.configured_rooms.with(|configured| configured.set(rooms));
    }

    /// Adds a room to the configured ones. `joined_rooms` lists all rooms that the node is in.
    pub(super) fn add_configured_room(&mut self, room: &Room, joined_rooms: &[Room]) {
        self.configured_rooms.with(|configured| configured.add(room, joined_rooms));
    }

    pub(super) fn set_nick(&mut self, nick: Option<&Nick>) {
        self.nick = nick.unwrap_or(&self.default_nick).clone();
        self.remembered.set_nick(nick);
    }

    /// Adds a room to the remembered ones. `joined_rooms` lists all rooms that the node is in.
    pub(super) fn remember_room(&mut self, room: &Room, joined_rooms: &[Room]) {
        self.remembered.on_joined(room, joined_rooms);
    }

    /// Removes a room from the remembered and the configured ones.
    pub(super) fn forget_room(&mut self, room: &Room) {
        self.remembered.on_left(room);
        self.configured_rooms.with(|configured| configured.remove(room));
    }

    /// Adds a room to the paired ones. `joined_rooms` lists all rooms that the node is in.
    pub(super) fn add_paired_room(&mut self, room: &Room, joined_rooms: &[Room]) {
        self.paired_rooms.with(|paired| paired.add(room, joined_rooms));
    }

    /// Removes a room from the paired ones.
    pub(super) fn remove_paired_room(&mut self, room: &Room) {
        self.paired_rooms.with(|paired| paired.remove(room));
    }

    /// Records whether the node is in the lobby because the user chose that room explicitly.
    pub(super) fn set_lobby_named(&mut self, is_named: bool) {
        self.remembered.set_lobby_named(is_named);
    }

    /// Applies the choices of earlier runs about the mainline DHT.
    ///
    /// If the user has chosen the DHT, it is turned on, unless the options rule it out. Giving `--mainline`
    /// in an earlier run does not count as such a choice.
    pub(super) fn restore_mainline(&mut self, meeting: &mut Meeting, config: &Config) {
        for (room, peer) in &self.remembered.inviters() {
            meeting.on_invitation(room, *peer);
        }
        if !allows_mainline(config) {
            return;
        }
        if let Some(is_wanted) = self.remembered.on_mainline_option(meeting.is_on()) {
            self.is_mainline_wanted = is_wanted;
            if is_wanted {
                meeting.on_needed();
            }
        }
        if self.remembered.mainline() == Some(true) {
            logs::info!("the mainline DHT is on, as was chosen earlier; 'warren mainline off' ends that");
            meeting.set_on(true);
        }
    }

    /// Turns the mainline DHT on or off, and begins to store the choice.
    pub(super) fn choose_mainline(
        &mut self,
        is_on: bool,
        meeting: &mut Meeting,
        config: &Config,
    ) -> Result<(), Refusal> {
        if is_on && !allows_mainline(config) && !meeting.is_on() {
            let why = "the mainline DHT needs UDP and discovery; start without --tcp-only and --no-discovery";
            return Err(Refusal::Mainline(why));
        }
        meeting.set_on(is_on);
        self.is_mainline_wanted = false;
        self.remembered.set_mainline(is_on);
        Ok(())
    }

    /// Describes the choice about the mainline DHT to a frontend. `is_local`: only the local network reaches
    /// the node.
    pub(super) fn mainline_answer(&self, meeting: &Meeting, config: &Config, is_local: bool) -> Answer {
        let choice = self.mainline_choice(meeting, config);
        Answer::Mainline { choice, is_wanted: self.is_mainline_wanted, is_local }
    }

    /// Returns whether the mainline DHT is on, or `None` if it is off and the user may still be asked.
    fn mainline_choice(&self, meeting: &Meeting, config: &Config) -> Option<bool> {
        let is_on = meeting.is_on();
        let is_decided = is_on || self.remembered.mainline().is_some() || !allows_mainline(config);
        is_decided.then_some(is_on)
    }

    /// Handles an invitation which says that `inviter` can be found in the mainline DHT. Returns whether to warn
    /// the user that this DHT is off.
    pub(super) fn on_mainline_inviter(
        &mut self,
        public_room: Option<&Room>,
        inviter: PeerId,
        meeting: &mut Meeting,
        config: &Config,
    ) -> bool {
        if let Some(room) = public_room {
            meeting.on_invitation(room, inviter);
            self.remembered.set_inviter(room, inviter);
        }
        if meeting.is_on() {
            return false;
        }
        meeting.on_needed();
        self.is_mainline_wanted = true;
        // A terminal asks the user instead, unless the choice is made.
        !self.remembered.is_interactive() || self.mainline_choice(meeting, config).is_some()
    }

    /// Reads the file `remembered` if it has just become readable, and returns whether it has.
    pub(super) fn take_recovered_remembered(&mut self) -> bool {
        let is_recovered = features::HISTORY.is_built && self.remembered.take_recovered();
        if is_recovered && let Some(nick) = self.remembered.nick() {
            self.nick = nick;
        }
        is_recovered
    }

    /// Reads the file `paired-rooms` if it has just become readable, and returns whether it has.
    pub(super) fn take_recovered_paired_rooms(&mut self) -> bool {
        self.paired_rooms.get_mut().is_some_and(RoomList::take_recovered)
    }

    /// Returns a future for the result of the pending writes to the file `paired-rooms`.
    pub(super) fn paired_rooms_written(&self) -> Option<Written> {
        self.paired_rooms.get().map(RoomList::written)
    }

    /// Wraps a client's channel, so that the answer waits until all files are written from which a restart
    /// learns the rooms. With `reports_failure`, a failed write turns a success into [`Refusal::NotStored`].
    pub(super) fn after_writes(&self, keys: Option<Written>, reports_failure: bool, answer: Reply) -> Reply {
        let mut writes = vec![self.remembered.file().written()];
        writes.extend(keys);
        writes.extend(self.paired_rooms_written());
        after_writes(writes, reports_failure, answer)
    }

    /// Waits until the files are written.
    pub(super) async fn flush(&mut self) {
        self.configured_rooms.run(|configured| configured.flush()).await;
        self.paired_rooms.run(|paired| paired.flush()).await;
        // Builds without these features never open the file `remembered`.
        if features::MAINLINE.is_built || features::HISTORY.is_built {
            self.remembered.file().flush().await;
        }
    }
}

/// Whether the build and the options allow the mainline DHT.
fn allows_mainline(config: &Config) -> bool {
    features::MAINLINE.is_built && config.transports.has_quic() && !config.no_discovery
}

#[cfg(all(feature = "history", feature = "mainline"))]
#[cfg(test)]
mod tests {
    use std::time::Instant;

    use libp2p::identity::Keypair;
    use warren_model::testing::{nick, room};

    use super::*;
    use crate::node::tests::config;

    /// Returns the choices of a new node, and a meeting without a socket, which therefore stays off.
    fn start(config: &Config) -> (Choices, Meeting) {
        let meeting = Meeting::new(&Keypair::generate_ed25519(), None, Instant::now(), &config.faults);
        (Choices::open(config, nick("ada")), meeting)
    }

    #[test]
    fn a_marked_invitation_asks_for_the_dht_until_the_user_chooses() {
        let config = config();
        let (mut choices, mut meeting) = start(&config);
        assert!(choices.on_mainline_inviter(Some(&room("den")), PeerId::random(), &mut meeting, &config));
        assert!(choices.is_mainline_wanted && meeting.is_needed());
        assert_eq!(choices.mainline_choice(&meeting, &config), None);

        assert_eq!(choices.choose_mainline(false, &mut meeting, &config), Ok(()));
        assert!(!choices.is_mainline_wanted);
        assert_eq!(choices.mainline_choice(&meeting, &config), Some(false));
    }

    #[test]
    fn without_discovery_the_dht_is_refused_and_the_user_is_not_asked() {
        let config = Config { no_discovery: true, ..config() };
        let (mut choices, mut meeting) = start(&config);
        assert!(matches!(choices.choose_mainline(true, &mut meeting, &config), Err(Refusal::Mainline(_))));
        assert_eq!(choices.remembered().mainline(), None);
        assert_eq!(choices.mainline_choice(&meeting, &config), Some(false));
    }
}
