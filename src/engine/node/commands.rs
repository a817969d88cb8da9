//! Dispatches the commands and internal requests of clients to the node's subsystems.
//!
//! The node's event loop calls [`Node::on_request`] or [`Node::on_internal_request`] for each entry of the
//! request queue (see [`crate::engine::api`]). A handler either returns a result, which is sent at once, or
//! passes the answer's channel to a subsystem, which may reply later.

use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

use libp2p::{Multiaddr, PeerId};

use super::{Node, meeting, payloads::Publication, removal::Remover};
use crate::{
    base::{accounts::Account, features, model::PeerName},
    engine::{
        api::{
            Answer, AnswerSender, Command, MailCommand, Neglected, PayloadCommand, PeerInfo, Refusal,
            Request, SendMode, TunnelCommand,
            internal::{InternalRequest, StreamService},
            reply,
        },
        directory::Directory,
        rooms::limits,
        settings,
    },
};

impl Node {
    /// Handles one command, after checking that a remote client (the web page, or a peer that controls this
    /// node) may give it.
    pub(super) fn on_request(&mut self, request: Request) {
        // The WebTransport address changes with the wall clock and has no timer, so each request updates it.
        self.browsers.renew_webtransport(self.swarm.behaviour_mut(), SystemTime::now());
        if let Some(refusal) = self.client_refusal(&request) {
            return reply(&request.answer, Err(refusal));
        }
        if features::PRIVATE.is_built
            && let Command::Remove { room: None, peer, options } = &request.command
        {
            return self.remove_everywhere(peer, *options, Remover::of(&request), request.answer.clone());
        }
        // `intercept_leaf_request` handles the commands about hubs and leaves, and returns all others.
        let Some(request) = self.intercept_leaf_request(request) else { return };
        let result = match request.command {
            Command::Send { .. }
            | Command::SendMessages { .. }
            | Command::SendLarge { .. }
            | Command::Revise(..)
            | Command::Outbox
            | Command::Unsend { .. }
            | Command::History { .. }
            | Command::Follow { .. }
            | Command::ConfirmQueued(_)
            | Command::Confirm { .. } => return self.on_message_request(request),
            Command::Join(..)
            | Command::Accept(..)
            | Command::Invite { .. }
            | Command::Revoke { .. }
            | Command::Remove { .. }
            | Command::Roster(..)
            | Command::Leave(..)
            | Command::Forget(..)
            | Command::Visit { .. }
            | Command::Mute(..)
            | Command::Unmute(..)
            | Command::Muted
            | Command::Nick(..)
            | Command::Rooms => return self.on_room_request(request),
            Command::Pair(..)
            | Command::Contact(..)
            | Command::Connect(..)
            | Command::Disconnect(..)
            | Command::DisconnectNamed(..)
            | Command::Mail(..)
            | Command::Typing(..)
            | Command::File(..)
            | Command::Tunnel(..)
            | Command::Ping { .. }
            | Command::WhoIs(..) => return self.on_peer_request(request),
            Command::Mainline(_) | Command::MainlineChoice if !features::MAINLINE.is_built => {
                Err(Refusal::NotBuilt(features::MAINLINE.noun))
            }
            Command::Mainline(is_on) => return self.choose_mainline(is_on, request.answer),
            Command::MainlineChoice => Ok(self.mainline_answer()),
            Command::Qr(rows) if features::QR.is_built => Ok(Answer::Qr(rows)),
            // `Handle` and the frontends deal with these themselves, so they should not get here.
            Command::Part(_) | Command::InMode(..) | Command::ClientTask(_) | Command::Qr(_) => {
                Err(Refusal::LocalOnly)
            }
            Command::Listen { own, live, is_own_receiver } => {
                Ok(self.add_listener(request.client, own, live, is_own_receiver))
            }
            Command::Peers => Ok(self.peers_answer()),
            Command::Devices(room) => self.list_devices(room),
            Command::Drain(is_drained) => return self.drain_board(is_drained, request.answer),
            Command::WhoAmI => Ok(Answer::WhoAmI(self.who_am_i())),
            Command::Stats => Ok(self.stats_answer()),
            Command::Status => Ok(self.status_answer()),
            Command::Nat => Ok(Answer::Nat(self.connectivity().nat_info())),
            Command::InSession(session, command) => {
                return self.on_request_in_session(*session, Request { command: *command, ..request });
            }
            Command::Reload => return self.reloads.begin(request.answer),
            // The event loop takes `Quit` before it calls this function.
            Command::Quit => Ok(Answer::Done),
        };
        reply(&request.answer, result);
    }

    /// Handles the commands that send or read the messages of rooms.
    fn on_message_request(&mut self, Request { command, mode, answer, client, .. }: Request) {
        let result = match command {
            Command::Outbox | Command::Unsend { .. } if !features::OUTBOX.is_built => {
                Err(Refusal::NotBuilt(features::OUTBOX.noun))
            }
            Command::Send { room, content } => {
                // Each message has its own answer channel, so the batch as a whole gets none.
                let mut messages = vec![(content, Some(answer))];
                // Add the messages that the same client has already queued, so that they are sent as one
                // batch.
                while messages.len() < limits::BATCH_MESSAGES
                    && let Some(message) = self.api.inbox.requests.next_message(&room, mode)
                {
                    messages.push(message);
                }
                return self
                    .in_rooms(|rooms, cx| rooms.send_messages(room, messages, mode, (client, None), cx));
            }
            Command::SendMessages { room, messages } => {
                // The batch as a whole gets one answer, so its messages have no channels of their own.
                let messages = messages.into_iter().map(|message| (message, None)).collect();
                return self.in_rooms(|rooms, cx| {
                    rooms.send_messages(room, messages, mode, (client, Some(answer)), cx)
                });
            }
            Command::Revise(revision) if features::HAS_EDITING => {
                return self.in_rooms(|rooms, cx| rooms.revise(*revision, mode, (client, answer), cx));
            }
            Command::SendLarge { .. } => Err(Refusal::NotBuilt("large values")),
            Command::Outbox => Ok(self.rooms.list_outbox()),
            Command::Unsend { room, id } => return self.rooms.unsend(room, id, answer),
            Command::History { room, before, limit, wanted, page } => {
                return self.rooms.list_history(room, before, limit, (&wanted, page), answer);
            }
            Command::Follow { room, start, wants_retained, filter, .. } => {
                self.rooms.follow(room, start, wants_retained, filter, client)
            }
            Command::ConfirmQueued(_) if !features::CONTROL.is_built => {
                Err(Refusal::NotBuilt(features::CONTROL.noun))
            }
            Command::ConfirmQueued(room) => {
                // Checks that the node still has all messages that the client has queued, and their large
                // payloads.
                return self.rooms.check_queued_messages_kept(
                    &room,
                    client,
                    &|id| self.large_values.has(&room, id),
                    answer,
                );
            }
            Command::Confirm { room, messages } => {
                // This first waits for peers to fetch any large payloads, and then confirms the messages.
                return self.large_values.confirm(
                    room,
                    messages,
                    answer,
                    &mut self.rooms,
                    &self.swarm.behaviour().mesh,
                );
            }
            _ => Err(Refusal::LocalOnly),
        };
        reply(&answer, result);
    }

    /// Handles the commands that join, leave or list rooms, or change their members.
    fn on_room_request(&mut self, Request { command, answer, client, is_remote, .. }: Request) {
        let result = match command {
            Command::Mute(_) | Command::Unmute(_) | Command::Muted if !features::MODERATION.is_built => {
                Err(Refusal::NotBuilt(features::MODERATION.noun))
            }
            Command::Join(room) => match self.join_named(room) {
                // The answer for a private room waits until a restart would join the room again.
                joined @ Ok(Answer::Joined { is_private: true, .. }) => {
                    return reply(&self.choices.after_writes(answer, &mut self.rooms), joined);
                }
                result => result,
            },
            Command::Accept(_)
            | Command::Invite { .. }
            | Command::Revoke { .. }
            | Command::Mute(_)
            | Command::Unmute(_) => return self.change_and_store(command, client, answer),
            Command::Remove { room, .. } | Command::Roster(room, _) if !features::PRIVATE.is_built => {
                self.rooms.membership().resolve_room(room).and_then(|room| Err(Refusal::NotPrivate(room)))
            }
            Command::Remove { room, peer, options } => {
                return self.remove(room, &peer, options, is_remote, answer);
            }
            Command::Roster(room, mut command) => {
                return command.with(|command| self.on_roster_command(room, command, answer));
            }
            Command::Leave(room) => return self.leave_permanently(&room, false, answer),
            Command::Forget(room) => return self.leave_permanently(&room, true, answer),
            Command::Visit { room, is_private_only: true, .. }
                if !self.rooms.membership().is_private(&room) =>
            {
                Err(Refusal::NoPublicRooms(room))
            }
            Command::Visit { room, inviter, sends_only, mutes_messages, is_public, subject, .. } => {
                if !is_public && let Err(refusal) = self.rooms.membership().check_unchosen(&room) {
                    return reply(&answer, Err(refusal));
                }
                if let Some(inviter) = inviter {
                    // The invitation says that the inviter can be found in the mainline DHT.
                    self.on_mainline_inviter(&room, inviter);
                }
                self.api.event_bus.visit(client, &room);
                if mutes_messages {
                    self.api.event_bus.mute_unfollowed_rooms(client);
                }
                self.in_rooms(|rooms, cx| rooms.visit_room(room.clone(), client, sends_only, cx)).map(|()| {
                    Answer::Visiting {
                        queue: self.rooms.check_queue(&room).map(|()| self.large_values.storage()),
                        no_leaf: subject.and_then(|subject| self.devices().why_no_leaf(&room, &subject)),
                        hub_refusal: self.devices().hub_refusal(&room),
                    }
                })
            }
            Command::Muted => Ok(self.muted_answer()),
            Command::Nick(nick) => return self.change_nick(nick, answer),
            Command::Rooms => Ok(Answer::Rooms {
                rooms: self.rooms.membership().infos(&self.swarm.behaviour().mesh),
                roles: self.devices().own_roles(),
                links: self.devices().room_links(),
            }),
            _ => Err(Refusal::LocalOnly),
        };
        reply(&answer, result);
    }

    /// Handles the commands about single peers: contacts, connections, direct messages, files and tunnels.
    fn on_peer_request(&mut self, Request { command, answer, client, .. }: Request) {
        let result = match command {
            Command::Pair(_) | Command::Contact(_) if !features::PAIRING.is_built => {
                Err(Refusal::NotBuilt(features::PAIRING.noun))
            }
            Command::Mail(_) | Command::Typing(_) if !features::MAIL.is_built => {
                Err(Refusal::NotBuilt(features::MAIL.noun))
            }
            Command::File(..) if !features::TRANSFERS.is_built => {
                Err(Refusal::NotBuilt(features::TRANSFERS.noun))
            }
            Command::Tunnel(_) if !features::HAS_TUNNELS => Err(Refusal::NotBuilt(features::REQUESTS.noun)),
            Command::Typing(room) => self.in_rooms(|rooms, cx| rooms.send_typing(room, cx)),
            Command::Pair(request) => return self.pair(request, client, answer),
            Command::Connect(addr) => self.connect(addr).map(|()| Answer::Done),
            Command::Disconnect(peer) => self.disconnect(peer).map(|()| Answer::Done),
            Command::DisconnectNamed(name) => self.disconnect_named(&name),
            Command::Mail(MailCommand::Send(_, text)) if self.rooms.refuses_direct(&text) => {
                Err(Refusal::RecoveryCode)
            }
            Command::Mail(command) => {
                // Charge the following heap allocations to direct messages, for the metrics.
                Account::Mail.switch();
                return self.mail.with(|mail| {
                    mail.on_command(command, answer, &mut self.rooms, &self.leaves, &mut self.seen)
                });
            }
            Command::Contact(command) => {
                return self.with_contacts(|contacts, cx| contacts.on_command(command, answer, cx));
            }
            Command::Tunnel(command) => {
                Account::Tunnels.switch();
                return self.on_tunnel_command(command, &answer);
            }
            Command::Ping { peer, timeout } if features::CONTROL.is_built => {
                let Err(refusal) = self.ping(&peer, timeout, &answer) else { return };
                Err(refusal)
            }
            Command::WhoIs(name) => {
                let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                let nick = |peer| directory.name_of(&peer).or_else(|| directory.nick_of(&peer));
                directory.recipient(&name).map(|peer| Answer::Peer(peer, nick(peer)))
            }
            Command::File(command, details) => {
                Account::Transfers.switch();
                let directory = &mut Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                return self.transfers.with(|transfers| {
                    transfers.update_routes(&self.connections.table, directory);
                    transfers.on_command(command, details, answer, directory)
                });
            }
            _ => Err(Refusal::LocalOnly),
        };
        reply(&answer, result);
    }

    /// Handles a request from code in this process, which needs no permission check.
    pub(super) fn on_internal_request(&mut self, request: InternalRequest, client: u32) {
        self.browsers.renew_webtransport(self.swarm.behaviour_mut(), SystemTime::now());
        match request {
            // Skip these requests if the caller has stopped waiting, since it would never learn of their effect.
            InternalRequest::CreatePrivate(_, answer) | InternalRequest::OpenStream(.., answer)
                if answer.is_closed() => {}
            InternalRequest::TakeUnread(responder) if responder.is_closed() => {}
            InternalRequest::LargePayload(..) if !features::HAS_LARGE => {
                request.refuse(Refusal::NotBuilt("large values"))
            }
            InternalRequest::Scan(..) if !features::HISTORY.is_built => {
                request.refuse(Refusal::NotBuilt(features::HISTORY.noun))
            }
            InternalRequest::Retained(..) | InternalRequest::Payloads(..) if !features::MQTT.is_built => {
                request.refuse(Refusal::NotBuilt(features::MQTT.noun))
            }
            InternalRequest::OpenStream(..) | InternalRequest::IsNewcomer(_) if !features::HAS_TUNNELS => {
                request.refuse(Refusal::NotBuilt(features::REQUESTS.noun))
            }
            InternalRequest::Disconnected(answer) => reply(&answer, Ok(self.forget_client(client))),
            InternalRequest::Echo(done, answer) => reply(&answer, Ok(*done)),
            InternalRequest::LargePayload(command, mode, answer) => {
                self.on_payload_command(command, mode, client, answer)
            }
            InternalRequest::Scan(search, answer) => self.rooms.scan(search, answer),
            InternalRequest::CreatePrivate(room, answer) => self.join_or_create_private(room, answer),
            InternalRequest::OpenStream(open, failure, answer) => {
                self.tunnels.with(|tunnels| tunnels.open(open, Some(failure), &answer))
            }
            InternalRequest::ServeStreams(service, responder) => responder.send(self.serve_streams(*service)),
            InternalRequest::HasPrivateRoom(room, responder) => {
                responder.send(Ok(self.rooms.membership().knows_private_room(&room)))
            }
            InternalRequest::IsNewcomer(responder) => {
                responder.send(Ok(self.rooms.membership().is_newcomer()))
            }
            InternalRequest::TakeUnread(responder) => {
                let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                responder.send(Ok(self.mail.get_mut().and_then(|mail| mail.take_unread(&directory))));
            }
            InternalRequest::Retained(room, walk, responder) => {
                self.rooms.list_retained(room, walk.map(|walk| *walk), responder)
            }
            InternalRequest::Payloads(room, subjects, responder) => {
                self.rooms.payloads(&room, subjects, responder)
            }
            InternalRequest::Ready(responder) => responder.send(self.check_ready()),
            InternalRequest::Board(request) => self.on_board_request(*request),
        }
    }

    /// Handles a command about a large payload, and publishes the message that results, if any.
    fn on_payload_command(
        &mut self,
        command: PayloadCommand,
        mode: SendMode,
        client: u32,
        answer: AnswerSender,
    ) {
        Account::Payloads.switch();
        let publication =
            self.large_values.on_command(command, answer, &self.rooms, &self.swarm.behaviour().mesh);
        let Some(Publication { room, content, answer }) = publication else { return };
        let messages = vec![(content, Some(answer))];
        self.in_rooms(|rooms, cx| rooms.send_messages(Some(room), messages, mode, (client, None), cx));
    }

    fn on_tunnel_command(&mut self, command: TunnelCommand, answer: &AnswerSender) {
        let result = match command {
            TunnelCommand::Open(open) => {
                return self.tunnels.with(|tunnels| tunnels.open(open, None, answer));
            }
            TunnelCommand::Serve { service, from, calls } => self
                .serve_streams(StreamService { service, from, namings: Vec::new(), calls: Arc::new(calls) })
                .map(|()| Answer::Done),
            TunnelCommand::Resolve(name) => {
                let mut directory = self.directory();
                directory.resolve_and_address(&name).map(|peer| Answer::Peer(peer, directory.name_of(&peer)))
            }
            TunnelCommand::Fleet { or_members } => {
                self.remotely_controlled_nodes(or_members).map(Answer::Fleet)
            }
        };
        reply(answer, result);
    }

    fn serve_streams(&mut self, service: StreamService) -> Result<(), Refusal> {
        let StreamService { service, from, namings, calls } = service;
        let tunnels = self.tunnels.get_mut().ok_or(Refusal::NotBuilt(features::REQUESTS.noun))?;
        tunnels.serve(service, from, namings, calls, &*self.rooms).map(drop)
    }

    pub(super) fn connect(&mut self, addr: Multiaddr) -> Result<(), Refusal> {
        settings::dialable(&addr)
            .map_err(String::from)
            .and_then(|()| self.connections.dial(addr.clone(), &mut self.swarm))
            .map_err(|why| Refusal::Dial { addr, why })
    }

    fn disconnect(&mut self, peer: PeerId) -> Result<(), Refusal> {
        self.swarm.disconnect_peer_id(peer).map_err(|()| Refusal::NotConnected(peer))
    }

    fn disconnect_named(&mut self, name: &PeerName) -> Result<Answer, Refusal> {
        let peer = self.directory().recipient(name)?;
        self.disconnect(peer)?;
        Ok(Answer::Peer(peer, self.directory().name_of(&peer)))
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
        self.withdraw_pairing(client);
        self.in_rooms(|rooms, cx| rooms.end_visits(client, cx));
        Answer::Done
    }

    fn peers_answer(&mut self) -> Answer {
        let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
        let peers = PeerInfo::list(&self.connections.table, |peer| directory.name_of(peer));
        let traffic = if features::WEB.is_built {
            peers.iter().map(|info| self.traffic.of(Some(&info.peer))).collect()
        } else {
            Vec::new()
        };
        Answer::Peers { peers, traffic }
    }

    fn muted_answer(&mut self) -> Answer {
        let mut peers = self.rooms.membership().muted_peers();
        for (peer, nick) in &mut peers {
            *nick = nick.take().or_else(|| self.directory().leaf_name(peer));
        }
        Answer::Muted(peers)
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
        let stats = Box::new(self.stats());
        let budget = Some(self.rooms.log().keep().bytes);
        let leaves = self.devices().leaf_alerts();
        Answer::Status {
            me: self.who_am_i(),
            stats,
            diagnosis: self.diagnosis(faults.first(), &leaves),
            traffic: self.total_traffic(),
            today: self.api.today.bytes,
            keep_bytes: budget,
            reaches: self.rooms.history_extents().into(),
            mainline: meeting::status(&self.meeting),
            faults: faults.into(),
            neglected: Box::new(Neglected {
                unjoined: self.rooms.membership().unjoined_private_rooms(),
                leaves,
            }),
        }
    }
}
