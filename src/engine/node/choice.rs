//! The user's choice of the mainline DHT, and what invitations say of it.

use async_channel::Sender;
use libp2p::PeerId;

use super::Node;
use crate::{
    base::{features, logs, model::Room},
    engine::api::{Answer, Refusal, reply, reply_when_stored},
};

impl Node {
    /// Whether the DHT is on. `None`: it is off, and the user may be asked.
    pub(super) fn mainline_choice(&self) -> Option<bool> {
        let is_on = self.meeting.is_on();
        (is_on || self.remembered.mainline.is_some() || !self.may_use_mainline()).then_some(is_on)
    }

    fn may_use_mainline(&self) -> bool {
        let config = &self.reloads.now;
        features::MAINLINE.is_built && config.transports.has_quic() && !config.no_discovery
    }

    /// A yes of an earlier run holds, unless the options rule the DHT out. An option of an earlier run is no yes.
    pub(super) fn restore_mainline(&mut self) {
        self.remembered.inviters().iter().for_each(|(room, peer)| self.meeting.on_invitation(room, *peer));
        if !self.may_use_mainline() {
            return;
        }
        if self.remembered.on_mainline_option(self.meeting.is_on()) {
            self.meeting.on_needed();
        }
        if self.remembered.mainline == Some(true) {
            logs::info!("the mainline DHT is on, as was chosen earlier; 'warren mainline off' ends that");
            self.meeting.set_on(true);
        }
    }

    /// Answers when the choice is stored.
    pub(super) fn choose_mainline(&mut self, is_on: bool, answer: Sender<Result<Answer, Refusal>>) {
        if is_on && !self.may_use_mainline() && !self.meeting.is_on() {
            let why = "the mainline DHT needs UDP and discovery; start without --tcp-only and --no-discovery";
            return reply(&answer, Err(Refusal::Mainline(why)));
        }
        self.meeting.set_on(is_on);
        self.remembered.set_mainline(is_on);
        reply_when_stored(answer, self.mainline_answer(), &self.remembered.file);
    }

    pub(super) fn mainline_answer(&mut self) -> Answer {
        let choice = self.mainline_choice();
        let is_wanted = self.remembered.is_mainline_wanted;
        Answer::Mainline { choice, is_wanted, is_local: self.connectivity().is_local_only(&self.meeting) }
    }

    /// The user joins by an invitation with the mark of this peer. A terminal asks by itself, if it has not yet.
    pub(super) fn on_mark(&mut self, room: &Room, inviter: PeerId) {
        if !features::MAINLINE.is_built || inviter == *self.swarm.local_peer_id() {
            return;
        }
        if !self.rooms.membership().is_private(room) {
            self.meeting.on_invitation(room, inviter);
            self.remembered.set_inviter(room, inviter);
        }
        if self.meeting.is_on() {
            return;
        }
        self.meeting.on_needed();
        self.remembered.is_mainline_wanted = true;
        if !self.remembered.is_interactive || self.mainline_choice().is_some() {
            self.rooms.membership_mut().report(format!(
                "from another network, the invitation to '{room}' needs BitTorrent's DHT, which is off here; \
                 --mainline or /mainline on turns it on"
            ));
        }
    }
}
