//! Carries out `warren pair`, by which two nodes that share a short code become contacts.
//!
//! The protocol is in `pairing.rs`. This module opens and closes pairings, suggests peers that may be
//! the host, and stores the new contact with its permissions and its room.
//!
//! The meeting point of a pairing is the name under which the two ends find each other in Kademlia. A
//! `request` is a client's command to pair.

mod greeting;

use std::time::Instant;

use libp2p::{Multiaddr, PeerId};
use warren_base::optional::Optional;
use warren_model::{
    Room,
    event::{Event, PairOutcome},
    features,
};
use warren_net::internal::{protocols::Streams, scope};
use warren_peers::meeting::Meeting;
use warren_rooms::EventBus;

use self::greeting::Greeting;
use super::{
    choice::Choices,
    client::{Client, require},
    connectivity::Connectivity,
    context::{Context, members},
    parts::Parts,
    rooms::PairedInvitation,
};
use crate::{
    api::{Answer, PairRequest, Refusal, directions::Directions},
    files, logs,
    pairing::{self, OpenPairing, Pairing, Partner},
    settings::{Config, MainlineConfig},
};

/// The open pairings. It is empty in a build without pairing.
pub(super) struct Pairings {
    pairing: Optional<Pairing, { features::PAIRING.is_built as usize }>,
}

impl Pairings {
    pub(super) fn new(local: PeerId, streams: &Streams) -> Self {
        Pairings { pairing: Optional::new(|| Pairing::new(local, streams)) }
    }

    pub(super) fn protocol(&self) -> Option<&Pairing> {
        self.pairing.get()
    }

    pub(super) fn next(&mut self) -> impl Future<Output = pairing::Event> {
        self.pairing.next(Pairing::next)
    }

    /// Handles the peers that a DHT has found under a name, which is a meeting point or a room.
    pub(super) fn on_providers(
        &mut self,
        name: &Room,
        peers: Vec<(PeerId, Vec<Multiaddr>)>,
        now: Instant,
        cx: &mut Context<'_>,
    ) {
        if let Some(pairing) = self.pairing.get_mut() {
            for (peer, _) in &peers {
                pairing.add_possible_host(*peer, Some(name), now);
            }
        }
        cx.node.connections.on_found(name, peers, members(&cx.rooms), cx.node.swarm, now);
    }

    /// Opens a pairing in place of the client's current one. Without a `request`, it only closes the current
    /// one. If the request has a room, the answer waits until the file of private rooms is stored.
    pub(super) fn pair(
        &mut self,
        request: Option<Box<PairRequest>>,
        client: &Client,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        require(features::PAIRING)?;
        let has_room = request.as_ref().is_some_and(|request| request.room.is_some());
        let answer = match request {
            Some(request) => self.open(*request, client.number, cx)?,
            None if self.withdraw(client.number, cx) => Answer::Done,
            None => return Err(Refusal::Contact("no pairing is open".into())),
        };
        match &mut cx.rooms {
            Some(rooms) if features::ROOMS.is_built && has_room => {
                rooms.answer_when_keys_stored(answer, client)
            }
            _ => client.answer(answer),
        }
        Ok(())
    }

    /// Closes a client's pairing, and returns whether the client had one.
    pub(super) fn withdraw(&mut self, client: u32, cx: &mut Context<'_>) -> bool {
        let was_open = self.close(&|open| open.client == client, cx).is_some();
        if was_open {
            logs::info!("a pairing is withdrawn");
        }
        was_open
    }

    /// Closes the first pairing for which `predicate` holds, and revokes its invitation if that is unused.
    fn close(
        &mut self,
        predicate: &dyn Fn(&OpenPairing) -> bool,
        cx: &mut Context<'_>,
    ) -> Option<OpenPairing> {
        let open = self.pairing.get_mut()?.close(predicate)?;
        cx.node.dht.on_left(&open.meeting_point);
        if let Some((room, id)) = open.request.room.as_ref().zip(open.unused_invitation) {
            cx.with_rooms(|rooms, _| rooms.revoke_unused_invitation(room, id));
        }
        Some(open)
    }

    /// Closes the expired pairings, and lets a guest ask the peers that may be the host.
    pub(super) fn poll(&mut self, now: Instant, cx: &mut Context<'_>) {
        if !features::PAIRING.is_built {
            return;
        }
        while let Some(open) = self.close(&|open| open.has_expired(now), cx) {
            // The outcome of a pairing whose ends have met is reported by `on_event`.
            if open.has_met() {
                continue;
            }
            let message = expiry_message(&open, now);
            report_outcome(
                &cx.node.api.event_bus,
                PairOutcome { number: open.number, contact: None, room: None, is_incomplete: false, message },
            );
        }
        if let Some(pairing) = self.pairing.get_mut()
            && pairing.is_seeking()
        {
            for peer in cx.node.connections.table.peers.keys().chain(cx.node.connections.lan_peers()) {
                pairing.add_possible_host(*peer, None, now);
            }
            pairing.poll(now);
        }
        self.ask_servers(now, &cx.node);
    }

    /// In a build without Kademlia, looks for the other end at the connected bootstrap peers and relays.
    fn ask_servers(&mut self, now: Instant, node: &Parts<'_>) {
        let Some(pairing) = self.pairing.get_mut() else { return };
        if features::KAD.is_built || pairing.servers_due().is_none_or(|due| now < due) {
            return;
        }
        let reservations = node.swarm.behaviour().relay_client.reservations();
        let is_server = |peer: &PeerId| {
            node.config.dht.is_some()
                && (node.connections.bootstraps.has(peer) || reservations.held().any(|relay| relay == *peer))
        };
        let servers: Vec<PeerId> = node.connections.table.peers.keys().copied().filter(is_server).collect();
        let circuits = node.swarm.listeners().filter(|addr| scope::is_circuit(addr));
        let own_addrs: Vec<Multiaddr> = node.swarm.external_addresses().chain(circuits).cloned().collect();
        pairing.ask_servers(&servers, &own_addrs, node.connections.book.networks(), now);
    }

    /// Does the work that an event of the pairing protocol asks for.
    pub(super) fn on_event(&mut self, event: pairing::Event, cx: &mut Context<'_>) {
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
                if let Err(refusal) = self.add_partner(&request, &partner, &mut outcome, cx) {
                    outcome.message += &refusal.to_string();
                    outcome.is_incomplete = true;
                }
                // The pending writes of the files that this pairing has changed.
                let mut writes = vec![cx.node.contacts.stored().file().written()];
                if outcome.room.is_some() {
                    cx.with_rooms(|rooms, _| writes.extend(rooms.keys_written()));
                    writes.extend(cx.node.choices.paired_rooms_written());
                }
                self.pairing.with(|pairing| pairing.confirm(partner, writes, outcome));
            }
            pairing::Event::Ended(outcome) => {
                self.close(&|open| open.number == outcome.number, cx);
                report_outcome(&cx.node.api.event_bus, outcome);
            }
            pairing::Event::Found(point, peers) => self.on_providers(&point, peers, Instant::now(), cx),
            pairing::Event::Changed => {}
        }
    }

    /// Opens a pairing for a client. A request without a code makes this node the host, with a new code. If
    /// the request has a room, the other end gets an invitation to it.
    fn open(&mut self, request: PairRequest, client: u32, cx: &mut Context<'_>) -> Result<Answer, Refusal> {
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
            let stored = cx.node.contacts.stored();
            stored.check_name(name, stored.list().called(name).map(|contact| &contact.peer))?;
        }
        let name = own_name(cx.node.choices);
        let mut invited = PairedInvitation::default();
        if let Some(room) = &request.room {
            let is_host = new_code.is_some();
            let guest = request.roster_name.as_ref();
            let result =
                cx.with_rooms(|rooms, node| rooms.invite_by_pairing(room, guest, is_host, client, node));
            invited = result.ok_or(Refusal::NotBuilt(features::ROOMS.noun))??;
        }
        let PairedInvitation { invitation, id: unused_invitation, founded } = invited;
        let greeting = Greeting::compose(&name, &request.permissions, invitation.as_ref());
        let wait = request.wait;
        self.withdraw(client, cx);
        let pairing = self.pairing.get_mut().ok_or(Refusal::NotBuilt(features::PAIRING.noun))?;
        let open = pairing.open(&code, request, greeting, client);
        open.unused_invitation = unused_invitation;
        // The DHT looks for the other end as for the members of a room, with the meeting point as its name.
        cx.node.dht.on_joined(&open.meeting_point, &open.meeting_point, Instant::now());
        let number = open.number;
        let options = if new_code.is_some() {
            directions(&cx.node.connectivity(), cx.node.meeting, cx.node.config)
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
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        if *has_refused {
            return Err(Refusal::Contact("the other end has refused the contact, and says why".into()));
        }
        let greeting = Greeting::parse(greeting);
        let nick = greeting.nick(peer, request.roster_name.as_ref());
        let name =
            request.name.clone().unwrap_or_else(|| cx.node.contacts.stored().choose_unused_name(&nick, peer));
        cx.node.contacts.add(name.clone(), *peer, *secret)?;
        outcome.contact = Some((*peer, name.clone()));
        outcome.message = format!("paired with {name} ({peer})\n");
        // This includes the permissions of an earlier pairing, and those that the configuration gives to this
        // name.
        let holder = cx.with_contacts(|contacts, cx| contacts.grant(*peer, &request.permissions, cx))?;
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
        if features::ROOMS.is_built
            && let Some(room) = &request.room
            && let Some(rooms) = &mut cx.rooms
        {
            let number = outcome.number;
            rooms.on_guest_paired(room, *peer, || self.pairing.get_mut()?.take_used_invitation(number));
            outcome.message += &format!("\n{name} is admitted to the private room {room}");
            outcome.room = Some(room.clone());
        }
        if let Some(invitation) = greeting.invitation() {
            outcome.message += "\n";
            let accepted = cx.with_rooms(|rooms, node| rooms.accept_paired(invitation, node));
            let room = accepted.ok_or(Refusal::NotBuilt(features::ROOMS.noun))??;
            outcome.message += &format!("you are admitted to the private room {room}");
            outcome.room = Some(room);
        } else if !features::ROOMS.is_built && greeting.has_invitation() {
            outcome.message += &format!(
                "\nthe room that {name} offers is not joined: this warren was built without {}",
                features::ROOMS.noun
            );
        }
        Ok(())
    }
}

/// Reports the outcome of a pairing to the log and the frontends.
fn report_outcome(event_bus: &EventBus, outcome: PairOutcome) {
    logs::access(format_args!("{}", outcome.message.replace('\n', "; ")));
    event_bus.emit(Event::Pairing(Box::new(outcome)));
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
fn own_name(choices: &Choices) -> String {
    match files::host_name() {
        Some(host) if !choices.has_own_nick() => host,
        _ => choices.nick().to_string(),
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
