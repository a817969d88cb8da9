//! Carries out `warren pair`, by which two nodes that share a short code become contacts.
//!
//! The protocol is in `engine/pairing.rs`. This module opens and closes pairings, suggests peers that may be
//! the host, and stores the new contact with its permissions and its room.
//!
//! The meeting point of a pairing is the name under which the two ends find each other in Kademlia. A
//! `request` is a client's command to pair.

mod greeting;

use std::time::Instant;

use async_channel::Sender;
use libp2p::{Multiaddr, PeerId};

use self::greeting::Greeting;
use super::{Node, connectivity::Connectivity, membership::describe_invitation, nick_of};
use crate::{
    base::{
        features, files, logs,
        model::{Role, Room, invitation::terms::Terms},
    },
    engine::{
        api::{Answer, Command, Event, PairOutcome, PairRequest, Refusal, directions::Directions, reply},
        meeting::Meeting,
        pairing::{self, OpenPairing, Partner},
        rooms::{AwaitedFile, Rooms},
        settings::{Config, MainlineConfig},
    },
    net::scope,
};

impl Node {
    /// Opens a pairing in place of the client's current one. Without a `request`, it only closes the current
    /// one. If the request has a room, the answer waits until the file of private rooms is stored.
    pub(super) fn pair(
        &mut self,
        request: Option<Box<PairRequest>>,
        client: u32,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        let has_room = request.as_ref().is_some_and(|request| request.room.is_some());
        let result = match request {
            Some(request) => self.open_pairing(*request, client),
            None if self.withdraw_pairing(client) => Ok(Answer::Done),
            None => Err(Refusal::Contact("no pairing is open".into())),
        };
        if has_room && result.is_ok() {
            self.rooms.membership_mut().answer_when_stored(AwaitedFile::PrivateRooms, result, answer);
        } else {
            reply(&answer, result);
        }
    }

    /// Closes a client's pairing, and returns whether the client had one.
    pub(super) fn withdraw_pairing(&mut self, client: u32) -> bool {
        let was_open = self.close_pairing(&|open| open.client == client).is_some();
        if was_open {
            logs::info!("a pairing is withdrawn");
        }
        was_open
    }

    /// Closes the first pairing for which `predicate` holds, and revokes its invitation if that is unused.
    fn close_pairing(&mut self, predicate: &dyn Fn(&OpenPairing) -> bool) -> Option<OpenPairing> {
        let open = self.pairing.get_mut()?.close(predicate)?;
        self.dht.on_left(&open.meeting_point);
        if let Some((room, id)) = open.request.room.as_ref().zip(open.unused_invitation)
            && let Err(refusal) = self.rooms.edit_rosters().revoke_invitation(room, id)
        {
            logs::warn!("the invitation {id} of a pairing stays open: {refusal}");
        }
        Some(open)
    }

    /// Closes the expired pairings, and lets a guest ask the peers that may be the host.
    pub(super) fn poll_pairing(&mut self, now: Instant) {
        if !features::PAIRING.is_built {
            return;
        }
        while let Some(open) = self.close_pairing(&|open| open.has_expired(now)) {
            // The outcome of a pairing whose ends have met is reported by `on_pairing`.
            if open.has_met() {
                continue;
            }
            let message = expiry_message(&open, now);
            self.report_outcome(PairOutcome {
                number: open.number,
                contact: None,
                room: None,
                is_incomplete: false,
                message,
            });
        }
        if let Some(pairing) = self.pairing.get_mut()
            && pairing.is_seeking()
        {
            for peer in self.connections.table.peers.keys().chain(self.connections.lan_peers()) {
                pairing.add_possible_host(*peer, None, now);
            }
            pairing.poll(now);
        }
        self.ask_servers(now);
    }

    /// In a build without Kademlia, looks for the other end at the connected bootstrap peers and relays.
    fn ask_servers(&mut self, now: Instant) {
        let Some(pairing) = self.pairing.get_mut() else { return };
        if features::KAD.is_built || pairing.servers_due().is_none_or(|due| now < due) {
            return;
        }
        let reservations = self.swarm.behaviour().relay_client.reservations();
        let is_server = |peer: &PeerId| {
            self.reloads.config().dht.is_some()
                && (self.connections.bootstraps.has(peer) || reservations.held().any(|relay| relay == *peer))
        };
        let servers: Vec<PeerId> = self.connections.table.peers.keys().copied().filter(is_server).collect();
        let circuits = self.swarm.listeners().filter(|addr| scope::is_circuit(addr));
        let own_addrs: Vec<Multiaddr> = self.swarm.external_addresses().chain(circuits).cloned().collect();
        pairing.ask_servers(&servers, &own_addrs, self.connections.book.networks(), now);
    }

    /// Handles the peers that a DHT lookup has found for `name`, which is a room or the meeting point of a
    /// pairing.
    pub(super) fn on_providers(&mut self, name: &Room, peers: Vec<(PeerId, Vec<Multiaddr>)>, now: Instant) {
        if let Some(pairing) = self.pairing.get_mut() {
            for (peer, _) in &peers {
                pairing.add_possible_host(*peer, Some(name), now);
            }
        }
        self.connections.on_found(name, peers, &*self.rooms, &mut self.swarm, now);
    }

    /// Does the work that an event of the pairing protocol asks for.
    pub(super) fn on_pairing(&mut self, event: pairing::Event) {
        if !features::PAIRING.is_built {
            return;
        }
        match event {
            pairing::Event::Met(number, request, partner) => {
                let mut outcome = PairOutcome {
                    number,
                    contact: None,
                    room: None,
                    is_incomplete: false,
                    message: String::new(),
                };
                if let Err(refusal) = self.add_partner(&request, &partner, &mut outcome) {
                    outcome.message += &refusal.to_string();
                    outcome.is_incomplete = true;
                }
                // The pending writes of the files that this pairing has changed.
                let mut writes = vec![self.contacts.stored().file().written()];
                if outcome.room.is_some() {
                    writes.extend(self.rooms.membership_mut().keys_written());
                    writes.extend(self.choices.paired_rooms_written());
                }
                self.pairing.with(|pairing| pairing.confirm(partner, writes, outcome));
            }
            pairing::Event::Ended(outcome) => {
                self.close_pairing(&|open| open.number == outcome.number);
                self.report_outcome(outcome);
            }
            pairing::Event::Found(point, peers) => self.on_providers(&point, peers, Instant::now()),
            pairing::Event::Changed => {}
        }
    }

    /// Reports the outcome of a pairing to the log and the frontends.
    fn report_outcome(&mut self, outcome: PairOutcome) {
        logs::info!("{}", outcome.message.replace('\n', "; "));
        self.api.event_bus.emit(Event::Pairing(Box::new(outcome)));
    }

    /// Opens a pairing for a client. A request without a code makes this node the host, with a new code. If
    /// the request has a room, the other end gets an invitation to it.
    fn open_pairing(&mut self, request: PairRequest, client: u32) -> Result<Answer, Refusal> {
        let refusal = |why: &str| Refusal::Contact(why.into());
        let new_code = if request.code.is_none() { pairing::new_code() } else { None };
        let code =
            request.code.clone().or(new_code.clone()).ok_or(refusal("the system has no random numbers"))?;
        if let Some(pairing) = self.pairing.get()
            && let Some(why) = pairing.obstacle(&code, client)
        {
            return Err(refusal(why));
        }
        if let Some(name) = &request.name {
            // The name may belong to a contact already, since the same peer may pair again.
            let stored = self.contacts.stored();
            stored.check_name(name, stored.list().called(name).map(|contact| &contact.peer))?;
        }
        let name = own_name(&self.rooms);
        let mut invitation = None;
        let mut founded = None;
        if let Some(room) = &request.room {
            // Only the host, which makes the code, may name a new room. If both ends did, each would create
            // its own.
            if new_code.is_none() && !self.rooms.membership().is_private(room) {
                return Err(Refusal::Contact(format!(
                    "there is no private room '{room}' here; leave --room out: the end that makes the code names it"
                )));
            }
            let (to_room, room_existed) = self.invite(
                Some(room.clone()),
                Some(Role::Member),
                request.roster_name.as_ref(),
                Terms::PAIRED,
                client,
            )?;
            invitation = Some(to_room);
            founded = (!room_existed).then(|| room.clone());
        }
        // The invitation's ID, by which it is revoked if the pairing ends without using it.
        let unused_invitation = invitation
            .as_ref()
            .and_then(|invitation| describe_invitation(invitation, Terms::PAIRED))
            .map(|issue| issue.id);
        let greeting = Greeting::compose(&name, &request.permissions, invitation.as_ref());
        let wait = request.wait;
        self.withdraw_pairing(client);
        let pairing = self.pairing.get_mut().ok_or(Refusal::NotBuilt(features::PAIRING.noun))?;
        let open = pairing.open(&code, request, greeting, client);
        open.unused_invitation = unused_invitation;
        // The DHT looks for the other end as for the members of a room, with the meeting point as its name.
        self.dht.on_joined(&open.meeting_point, &open.meeting_point, Instant::now());
        let number = open.number;
        let options = if new_code.is_some() {
            directions(&self.connectivity(), &self.meeting, self.reloads.config())
        } else {
            Vec::new()
        };
        Ok(Answer::Pairing { number, code: new_code, wait, founded, options })
    }

    /// Stores the other end as a contact with its permissions, and joins the room to which it invites.
    ///
    /// Each completed step is recorded in `outcome`, so that a failure can be reported with what has
    /// succeeded.
    fn add_partner(
        &mut self,
        request: &PairRequest,
        Partner { peer, secret, greeting, has_refused, .. }: &Partner,
        outcome: &mut PairOutcome,
    ) -> Result<(), Refusal> {
        if *has_refused {
            return Err(Refusal::Contact("the other end has refused the contact, and says why".into()));
        }
        let greeting = Greeting::parse(greeting);
        let nick = greeting.nick(peer, request.roster_name.as_ref());
        // Only a host may refuse: by the time that a guest is here, its host has stored the contact.
        if request.code.is_none() && !greeting.has_receipts {
            return Err(Refusal::Contact(format!(
                "the warren of {nick} ({peer}) is too old; upgrade it, and pair again"
            )));
        }
        let name =
            request.name.clone().unwrap_or_else(|| self.contacts.stored().choose_unused_name(&nick, peer));
        self.contacts.add(name.clone(), *peer, *secret)?;
        outcome.contact = Some((*peer, name.clone()));
        outcome.message = format!("paired with {name} ({peer})\n");
        // This includes the permissions of an earlier pairing, and those that the configuration gives to this
        // name.
        let holder = self.with_contacts(|contacts, cx| contacts.grant(*peer, &request.permissions, cx))?;
        let warning = holder.warning;
        let mut granted_here = holder.permissions.into_iter().chain(holder.configured);
        outcome.message += &format!("what {name} may use here: {}", format_permissions(&mut granted_here));
        let granted_there =
            format_permissions(&mut greeting.permissions().map(|permission| permission.to_string()));
        outcome.message += &format!("\nwhat {name} has granted you: {granted_there}");
        if granted_there.split(", ").any(|permission| permission == "port 22") {
            outcome.message += &format!("; 'warren ssh USER@{name}' logs in");
        }
        if let Some(warning) = warning {
            outcome.message += &format!("\n{warning}");
        }
        if let Some(room) = &request.room {
            self.rooms.on_guest_paired(room, *peer);
            let is_listed =
                self.rooms.membership().private().get(room).is_some_and(|access| access.lists(peer));
            if !is_listed
                && let Some(id) =
                    self.pairing.get_mut().and_then(|pairing| pairing.take_used_invitation(outcome.number))
            {
                // The roster does not list the guest yet, so it still needs the invitation. If this node's
                // clock is wrong, the invitation is prolonged, or a power cut could lock the guest out.
                self.rooms.edit_rosters().prolong_paired_invitation(room, id);
            }

            outcome.message += &format!("\n{name} is admitted to the private room {room}");
            outcome.room = Some(room.clone());
        }
        if let Some(invitation) = greeting.invitation() {
            outcome.message += "\n";
            // The other end has chosen the room. Its members must not get the permissions that this node has
            // given to that name, unless this node is in that very room already. `remote_refusal` makes that
            // check for commands from the web page and from operators, and is reused here.
            let membership = self.rooms.membership();
            let known =
                invitation.secret.as_ref().and_then(|secret| membership.private().name_by_id(&secret.room));
            let is_joined = known.is_some_and(|room| membership.room_names().contains(&room));
            if let Some(refusal) = self.remote_refusal(&Command::Accept(invitation.clone()))
                && !is_joined
            {
                return Err(refusal);
            }
            if let Some(secret) = &invitation.secret {
                self.rooms.on_paired(secret.room, *self.swarm.local_peer_id());
            }
            let room = self.accept(invitation)?;
            self.rooms.membership_mut().open_when_stored();

            outcome.message += &format!("you are admitted to the private room {room}");
            outcome.room = Some(room);
        }
        Ok(())
    }
}

/// Explains to the user why a pairing has expired.
fn expiry_message(open: &OpenPairing, now: Instant) -> String {
    let seconds = open.request.wait.as_secs();
    if open.expired_only_by_wall_clock(now) {
        "the code has expired, because this machine has slept or its clock was set; pair again".into()
    } else if open.is_host() {
        format!("nobody came within {seconds} s, and the code has expired")
    } else {
        format!(
            "nobody answered the code within {seconds} s: it may be used or expired, or the other end is out \
            of reach. Two homes need the DHT (--mainline) at both ends, or a common relay (--bootstrap). \
            The DHT needs clocks that differ by less than a day"
        )
    }
}

/// Returns the options with which a machine in another network can find this node.
fn directions(connectivity: &Connectivity<'_>, meeting: &Meeting, config: &Config) -> Vec<String> {
    let mut named = connectivity.named_hosts(Instant::now());
    named.retain(|host| connectivity.relies_on(host));
    let open = connectivity.open_addresses();
    let hosts = &config.mainline.hosts;
    // The default hosts of the mainline DHT need not be named. `off` returns the default configuration.
    let is_built_in = *hosts == MainlineConfig::off().hosts;
    let hosts: Vec<String> =
        if is_built_in { Vec::new() } else { hosts.iter().map(ToString::to_string).collect() };
    let mainline = meeting.is_on().then_some(&hosts[..]);
    Directions { named: &named, open: &open, mainline }.options()
}

/// Returns the nickname if the user has chosen one, and otherwise the name of this machine.
fn own_name(rooms: &Rooms) -> String {
    let nick = rooms.membership().nick();
    match files::host_name() {
        // `nick_of` gives the default nickname, which shows that the user has chosen none.
        Some(host) if *nick == nick_of(&rooms.membership().local()) => host,
        _ => nick.to_string(),
    }
}

/// Formats permissions for the user, as in `port 22, files`.
fn format_permissions(permissions: &mut dyn Iterator<Item = String>) -> String {
    let word = |permission: String| {
        if permission.parse::<u16>().is_ok() { format!("port {permission}") } else { permission }
    };
    let words: Vec<String> = permissions.map(word).collect();
    if words.is_empty() { "nothing".into() } else { words.join(", ") }
}
