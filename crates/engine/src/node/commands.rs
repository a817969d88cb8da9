//! Dispatches the commands and internal requests of clients to the node's subsystems.
//!
//! The node's event loop calls [`Node::on_request`] or [`Node::on_internal_request`] for each entry of the
//! request queue (see [`crate::api`]). A handler either returns a refusal, or sees to it that the client
//! gets an answer, possibly later.

use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

use libp2p::PeerId;
use warren_base::{accounts::Account, reply::Reply};
use warren_model::{Nick, PeerName, PeerNameError, Room, features, grantee::Grantee};
use warren_peers::paths::Paths;
use warren_private::PrivateError;
use warren_tunnels::{Duplex, Failure, ForwardRule, Forwards, OpenChannel, Reason, Tunnels};

use super::{
    Node,
    client::{Client, require},
    context::Context,
    diagnosis, meeting,
    rooms::members,
};
use crate::api::{
    Answer, AnswerSender, Command, ContactCommand, ForwardCommand, Origin, PeerInfo, Refusal, Request,
    TunnelCommand,
    internal::{InternalRequest, StreamService},
    reply, reply_when_stored,
};

const NO_ROOMS: Refusal = Refusal::NotBuilt(features::ROOMS.noun);

impl Node {
    /// Handles one command.
    pub(super) fn on_request(&mut self, request: Request) {
        // The WebTransport address changes with the wall clock and has no timer, so each request updates it.
        self.browsers.renew_webtransport(self.swarm.behaviour_mut(), SystemTime::now());
        let (command, client) = Client::of(request);
        if let Err(refusal) =
            self.check_origin(&command, client.origin).and_then(|()| self.carry_out(command, &client))
        {
            client.refuse(refusal);
        }
    }

    /// Fails if the node's state forbids a command that `Authority::admit` has allowed the page or an operator.
    fn check_origin(&mut self, command: &Command, origin: Origin) -> Result<(), Refusal> {
        if origin == Origin::Local {
            return Ok(());
        }
        self.with_rooms(|rooms, node| rooms.client_refusal(command, origin, node))
            .flatten()
            .map_or(Ok(()), Err)
    }

    /// Passes a command to its handler.
    fn carry_out(&mut self, command: Command, client: &Client) -> Result<(), Refusal> {
        let (pairings, _, ref mut cx) = self.split();
        let rooms = cx.rooms.as_mut().ok_or(NO_ROOMS);
        let node = &mut cx.node;
        match command {
            Command::Send { room, content } => rooms?.send(room, content, client, node),
            Command::SendMessages { room, messages } => rooms?.send_batch(room, messages, client, node),
            // In a build that has large payloads, the client's own task has turned this into other requests.
            Command::SendLarge { .. } => rooms.and(Err(Refusal::NotBuilt("large values")))?,
            Command::Revise(revision) => rooms?.revise(*revision, client, node)?,
            Command::Typing(room) => client.answer(rooms?.send_typing(room, node)?),
            Command::Outbox => client.answer(rooms?.list_outbox()?),
            Command::Unsend { room, id } => rooms?.unsend(room, id, client)?,
            Command::Confirm { room, messages } => rooms?.confirm(room, messages, client, node),
            Command::ConfirmQueued(room) => rooms?.confirm_queued(&room, client)?,
            Command::History { room, before, limit, wanted, page } => {
                rooms?.list_history(room, before, limit, (&wanted, page), client)
            }
            Command::Follow { room, start, wants_retained, filter, .. } => {
                client.answer(rooms?.follow(room, start, wants_retained, filter, client)?)
            }
            Command::Join(room) => rooms?.on_join(room, client, node)?,
            Command::Visit(visit) => client.answer(rooms?.visit(visit, client, node)?),
            Command::Accept(invitation) => rooms?.on_accept(invitation, client, node)?,
            Command::Invite { room, role, name, terms } => {
                rooms?.on_invite(room, role, name.as_ref(), terms, client, node)?
            }
            Command::Revoke { room, keepers } => rooms?.on_revoke(room, keepers, client, node)?,
            Command::Roster(room, command) => rooms?.on_roster_command(room, &command, client, node)?,
            Command::Remove { room: Some(room), peer, options } => {
                rooms?.remove(room, &peer, options, client, node)?
            }
            Command::Leave(room) => rooms?.on_leave(&room, false, client, node)?,
            Command::Forget(room) => rooms?.on_leave(&room, true, client, node)?,
            Command::Rooms => client.answer(rooms?.list_rooms(node)),
            Command::Mute(name) => rooms?.set_muted(&name, true, client, node)?,
            Command::Unmute(name) => rooms?.set_muted(&name, false, client, node)?,
            Command::Muted => client.answer(rooms?.list_muted()?),
            Command::Mail(command) => rooms?.on_mail_command(command, client)?,
            Command::File(command, details) => rooms?.on_file_command(command, details, client, node)?,
            Command::Board(command) => rooms?.on_board_command(command, client)?,
            Command::Connect(addr) => client.answer(node.connect(addr).map(|()| Answer::Done)?),
            Command::Disconnect(peer) => client.answer(self.disconnect(peer).map(|()| Answer::Done)?),
            Command::DisconnectNamed(name) => client.answer(self.disconnect_named(&name)?),
            Command::Pair(request) => pairings.pair(request, client, cx)?,
            Command::Contact(command) => self.on_contact_command(command, client)?,
            Command::Remove { room: None, peer, options } => {
                self.remove_everywhere(&peer, options, client)?
            }
            Command::Tunnel(command) => self.on_tunnel_command(command, client)?,
            Command::Ping { peer, timeout } => self.ping(&peer, timeout, &client.channel())?,
            Command::WhoIs(name) => client.answer(self.who_is(&name)?),
            Command::Nick(nick) => self.change_nick(&nick, client)?,
            Command::Mainline(is_on) => self.choose_mainline(is_on, client)?,
            Command::MainlineChoice => client.answer(self.mainline_answer()?),
            Command::Listen { own, live, is_own_receiver } => {
                client.answer(self.add_listener(client.number, own, live, is_own_receiver))
            }
            Command::Peers => client.answer(self.peers_answer()),
            Command::Devices { room, asks_peers } => self.list_devices(room, asks_peers, client)?,
            Command::WhoAmI => client.answer(Answer::WhoAmI(self.who_am_i())),
            Command::Stats => client.answer(self.stats_answer()),
            Command::Status => client.answer(self.status_answer()),
            Command::Nat => client.answer(Answer::Nat(self.connectivity().nat_info())),
            Command::InSession(session, command) => {
                self.check_origin(&command, client.origin)?;
                self.check_session(*session, &command)?;
                self.carry_out(*command, client)?
            }
            Command::Reload => self.reloads.begin(client.channel()),
            Command::CheckStop => client.answer(Answer::Done),
            Command::Quit => self.quit(client),
            Command::Qr(rows) if features::QR.is_built => client.answer(Answer::Qr(rows)),
            // `Handle` and the frontends deal with these themselves, so they should not get here.
            Command::Part(_) | Command::InMode(..) | Command::ClientTask(_) | Command::Qr(_) => {
                return Err(Refusal::LocalOnly);
            }
        }
        Ok(())
    }

    /// Handles a request from code in this process, which needs no permission check.
    pub(super) fn on_internal_request(&mut self, request: InternalRequest, client: u32) {
        self.browsers.renew_webtransport(self.swarm.behaviour_mut(), SystemTime::now());
        match request {
            // Skip these requests if the caller has stopped waiting, since it would never learn of their effect.
            InternalRequest::CreatePrivate(_, answer) | InternalRequest::OpenStream(.., answer)
                if answer.is_closed() => {}
            InternalRequest::TakeUnread(responder) if responder.is_closed() => {}
            InternalRequest::Disconnected(answer) => reply(&answer, Ok(self.forget_client(client))),
            InternalRequest::Echo(done, answer) => reply(&answer, Ok(*done)),
            InternalRequest::OpenStream(open, failure, answer) if features::HAS_TUNNELS => {
                self.open_channel(open, Some(failure), &answer)
            }
            InternalRequest::IsOnline(peer, responder) => {
                let rooms = self.members();
                let is_online = rooms.joined().iter().any(|room| rooms.is_online(room, &peer) != Some(false));
                let is_member = |room: &Room| rooms.includes(&Grantee::Room(room.clone()), &peer);
                responder.send(Ok((is_online || rooms.joined().iter().any(is_member)).then_some(is_online)));
            }
            InternalRequest::ServeStreams(service, responder) => responder.send(self.serve_streams(*service)),
            InternalRequest::IsNewcomer(responder) if !features::ROOMS.is_built => responder.send(Ok(false)),
            request => match self.context() {
                Context { rooms: Some(rooms), mut node } => {
                    rooms.on_internal_request(request, client, &mut node)
                }
                Context { rooms: None, .. } => request.refuse(NO_ROOMS),
            },
        }
    }

    fn on_contact_command(&mut self, command: ContactCommand, client: &Client) -> Result<(), Refusal> {
        require(features::PAIRING)?;
        self.with_contacts(|contacts, cx| contacts.on_command(command, client.channel(), cx));
        Ok(())
    }

    fn on_tunnel_command(&mut self, command: TunnelCommand, client: &Client) -> Result<(), Refusal> {
        self.tunnels.get().ok_or(Refusal::NotBuilt(features::REQUESTS.noun))?;
        Account::Tunnels.switch();
        match command {
            TunnelCommand::Open(open) => self.open_channel(open.polled()?, None, &client.channel()),
            TunnelCommand::Serve { service, from, calls } => {
                self.serve_streams(StreamService {
                    service,
                    from,
                    namings: Vec::new(),
                    calls: Arc::new(calls),
                })?;
                client.answer(Answer::Done);
            }
            TunnelCommand::Resolve(name) => {
                let peer = self.resolve_for_tunnel(&name)?;
                client.answer(Answer::Peer(peer, self.name_of(&peer)));
            }
            TunnelCommand::Fleet { or_members } => {
                let nodes = self.with_rooms(|rooms, node| rooms.remotely_controlled_nodes(or_members, node));
                client.answer(Answer::Fleet(nodes.ok_or(NO_ROOMS)??));
            }
            TunnelCommand::Forwards(command) => self.on_forward_command(*command, client)?,
        }
        Ok(())
    }

    fn open_channel(
        &mut self,
        open: OpenChannel<Duplex>,
        failure: Option<Arc<Failure>>,
        answer: &AnswerSender,
    ) {
        let is_leaf = self.rooms.get().is_some_and(|rooms| rooms.has_leaf(&open.peer));
        if is_leaf && !self.connections.table.has(&open.peer) {
            if let Some(failure) = failure {
                failure.on_refused(Reason::Unreachable);
            }
            return reply(answer, Err(Refusal::Tunnel("the leaf is not connected to this hub".into())));
        }
        let reply = Reply::from(answer.clone());
        self.tunnels.with(|tunnels| match failure {
            Some(failure) if features::REQUESTS.is_built && open.peer == *self.swarm.local_peer_id() => {
                reply.send(tunnels.open_local(open, &failure, members(&self.rooms)))
            }
            failure => tunnels.open(open, failure, &reply),
        });
    }

    fn resolve_for_tunnel(&mut self, name: &PeerName) -> Result<PeerId, Refusal> {
        let local = *self.swarm.local_peer_id();
        let found = match self.rooms.get_mut() {
            Some(rooms) => rooms.directory().resolve_and_address(name),
            None => self.contacts.stored().resolve(name),
        };
        match found {
            Ok(peer) if peer == local => Err(Refusal::Itself(local)),
            Err(Refusal::PeerName(PeerNameError::Unknown(nick))) if nick == *self.choices.nick() => {
                Err(Refusal::Itself(local))
            }
            found => found,
        }
    }

    /// Lists or changes the lasting forwards. The answer to a change waits until the change is stored.
    fn on_forward_command(&mut self, command: ForwardCommand, client: &Client) -> Result<(), Refusal> {
        let is_change = !matches!(command, ForwardCommand::List);
        let mut described = match command {
            ForwardCommand::List => self.forwards()?.list(),
            ForwardCommand::Save(name, ends) => {
                let peer = self.resolve_for_tunnel(&name)?;
                vec![self.forwards()?.save(ForwardRule { peer, ends })?]
            }
            ForwardCommand::Remove(listen) => vec![self.forwards()?.remove(listen)?],
            ForwardCommand::Networks(router, reported) => {
                client
                    .answer(Answer::Networks(self.forwards()?.networks(router, reported.as_deref()).into()));
                return Ok(());
            }
        };
        for status in &mut described {
            status.name = self.name_of(&status.rule.peer);
        }
        if is_change {
            reply_when_stored(client.channel(), Answer::Forwards(described), self.forwards()?.file());
        } else {
            client.answer(Answer::Forwards(described));
        }
        Ok(())
    }

    fn forwards(&mut self) -> Result<&mut Forwards, Refusal> {
        self.tunnels.get_mut().map(Tunnels::forwards).ok_or(Refusal::NotBuilt(features::FORWARD.noun))
    }

    fn serve_streams(&mut self, service: StreamService) -> Result<(), Refusal> {
        let StreamService { service, from, namings, calls } = service;
        let tunnels = self.tunnels.get_mut().ok_or(Refusal::NotBuilt(features::REQUESTS.noun))?;
        let members = members(&self.rooms);
        for grantee in &from {
            if let Grantee::Room(room) = grantee
                && !members.is_private(room)
            {
                return Err(PrivateError::NotPrivate(room.clone()).into());
            }
        }
        Ok(tunnels.serve(service, from, namings, calls, members)?)
    }

    fn disconnect(&mut self, peer: PeerId) -> Result<(), Refusal> {
        self.swarm.disconnect_peer_id(peer).map_err(|()| Refusal::NotConnected(peer))
    }

    fn disconnect_named(&mut self, name: &PeerName) -> Result<Answer, Refusal> {
        let peer = self.recipient(name)?;
        self.disconnect(peer)?;
        Ok(Answer::Peer(peer, self.name_of(&peer)))
    }

    fn who_is(&mut self, name: &PeerName) -> Result<Answer, Refusal> {
        let peer = self.recipient(name)?;
        Ok(Answer::Peer(
            peer,
            self.name_of(&peer).or_else(|| self.rooms.get_mut()?.directory().nick_of(&peer)),
        ))
    }

    /// Changes the nickname, and answers when a node that remembers has stored it.
    fn change_nick(&mut self, nick: &Nick, client: &Client) -> Result<(), Refusal> {
        if let Some(rooms) = self.rooms.get_mut() {
            rooms.change_nick(nick)?;
        }
        self.choices.set_nick(Some(nick));
        if self.reloads.config().remembers {
            reply_when_stored(client.channel(), Answer::Done, self.choices.remembered().file());
        } else {
            client.answer(Answer::Done);
        }
        Ok(())
    }

    /// Turns the mainline DHT on or off, and answers when the choice is stored.
    fn choose_mainline(&mut self, is_on: bool, client: &Client) -> Result<(), Refusal> {
        require(features::MAINLINE)?;
        self.choices.choose_mainline(is_on, &mut self.meeting, self.reloads.config())?;
        reply_when_stored(client.channel(), self.mainline_answer()?, self.choices.remembered().file());
        Ok(())
    }

    /// Builds the answer that tells a client whether the mainline DHT is in use.
    fn mainline_answer(&self) -> Result<Answer, Refusal> {
        require(features::MAINLINE)?;
        let is_local = self.connectivity().is_local_only(&self.meeting);
        Ok(self.choices.mainline_answer(&self.meeting, self.reloads.config(), is_local))
    }

    fn quit(&mut self, client: &Client) {
        self.with_rooms(|rooms, node| rooms.on_quit(node));
        self.api.shutdown.on_quit(client.channel());
    }

    /// Registers a client as a receiver of messages, for `Command::Listen`. A `skips_history` of `None`
    /// leaves that setting unchanged.
    fn add_listener(
        &mut self,
        client: u32,
        receives_own_messages: bool,
        skips_history: Option<bool>,
        counts_as_own_receiver: bool,
    ) -> Answer {
        self.api.event_bus.listen(client, receives_own_messages);
        self.api.event_bus.set_own_receiver(client, counts_as_own_receiver);
        if let Some(is_live) = skips_history {
            self.api.event_bus.set_live(client, is_live);
        }
        Answer::Done
    }

    /// Ends the pairing and the room visits of a client that has disconnected.
    fn forget_client(&mut self, client: u32) -> Answer {
        self.api.event_bus.review_readers();
        let (pairings, _, mut cx) = self.split();
        pairings.withdraw(client, &mut cx);
        self.with_rooms(|rooms, node| rooms.end_visits(client, node));
        Answer::Done
    }

    fn peers_answer(&self) -> Answer {
        let peers = PeerInfo::list(&self.connections.table, |peer| self.name_of(peer));
        let traffic = if features::WEB.is_built {
            peers.iter().map(|info| self.traffic.of(Some(&info.peer))).collect()
        } else {
            Vec::new()
        };
        Answer::Peers { peers, traffic }
    }

    fn list_devices(&mut self, room: Option<Room>, asks_peers: bool, client: &Client) -> Result<(), Refusal> {
        self.review_faults(Instant::now());
        let (_, device_list, mut cx) = self.split();
        device_list.on_command(room, asks_peers, client.channel(), &mut cx)
    }

    /// Returns the total traffic. Only the web page needs it, so it is zero in a build without the page.
    fn total_traffic(&self) -> [u64; 2] {
        if features::WEB.is_built { self.traffic.of(None) } else { [0; 2] }
    }

    fn stats_answer(&mut self) -> Answer {
        Answer::Stats { stats: Box::new(self.stats()), traffic: self.total_traffic() }
    }

    fn status_answer(&mut self) -> Answer {
        let now = Instant::now();
        self.connections.check_named(&self.swarm, now);
        self.review_faults(now);
        self.api.today.update(SystemTime::now());
        let faults = self.api.faults.active(now);
        let (neglected, of_rooms) = self.with_rooms(|rooms, node| rooms.diagnose(node)).unwrap_or_default();
        let mut diagnosis = diagnosis::diagnose(diagnosis::Sources {
            connectivity: self.connectivity(),
            rooms: self.members(),
            meeting: &self.meeting,
            of_rooms,
            listen: &self.reloads.config().listen,
            contacts: self.contacts.stored(),
            proxy_advice: self.paths.get().and_then(Paths::advice),
            gravest_fault: faults.first(),
        });
        if let Some(uplinks) = self.traversal.uplinks() {
            diagnosis.uplinks = uplinks.infos();
        }
        let hold = self.with_rooms(|rooms, node| rooms.hold_status(now, node)).flatten();
        Answer::Status {
            me: self.who_am_i(),
            stats: Box::new(self.stats()),
            diagnosis,
            traffic: self.total_traffic(),
            today: self.api.today.bytes,
            keep_bytes: self.rooms.get().map(|rooms| rooms.keep_bytes()),
            reaches: self.rooms.get().map(|rooms| rooms.history_extents()).unwrap_or_default().into(),
            mainline: meeting::status(&self.meeting),
            faults: faults.into(),
            neglected: Box::new(neglected),
            hold,
        }
    }
}
