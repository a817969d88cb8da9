//! Carries out the commands that send or read messages, and those about direct messages and files.

use std::time::Instant;

use warren_base::accounts::Account;
use warren_model::{Content, Room, features};
use warren_rooms::{
    Earlier, Intent, Paging, ReviseRequest, RoomError, SendMode, Start, SubjectFilter, limits,
};

use super::{RoomServices, mesh, payloads::Publication};
use crate::{
    api::{
        Answer, AnswerSender, FileCommand, MailCommand, PayloadCommand, Refusal, Visit,
        internal::InternalRequest, transfers::UploadDetails,
    },
    directory::Directory,
    node::{
        client::{Client, require},
        parts::Parts,
    },
};

impl RoomServices {
    /// Sends a message, in one batch with those that the same client has already queued.
    pub(crate) fn send(
        &mut self,
        room: Option<Room>,
        content: Content,
        client: &Client,
        node: &mut Parts<'_>,
    ) {
        // Each message has its own answer channel, so the batch as a whole gets none.
        let mut messages = vec![(content, Some(client.channel().into()))];
        while messages.len() < limits::BATCH_MESSAGES
            && let Some(message) = node.api.inbox.requests.next_message(&room, client.mode)
        {
            messages.push(message);
        }
        self.in_rooms(node, |rooms, cx| {
            rooms.send_messages(room, messages, client.mode, (client.number, None), cx)
        });
    }

    /// Sends messages that get one answer together.
    pub(crate) fn send_batch(
        &mut self,
        room: Option<Room>,
        messages: Vec<Content>,
        client: &Client,
        node: &mut Parts<'_>,
    ) {
        let messages = messages.into_iter().map(|message| (message, None)).collect();
        let answer = (client.number, Some(client.channel().into()));
        self.in_rooms(node, |rooms, cx| rooms.send_messages(room, messages, client.mode, answer, cx));
    }

    pub(crate) fn revise(
        &mut self,
        revision: ReviseRequest,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        require(features::HISTORY)?;
        let answer = (client.number, client.channel().into());
        self.in_rooms(node, |rooms, cx| rooms.revise(revision, client.mode, answer, cx));
        Ok(())
    }

    pub(crate) fn send_typing(&mut self, room: Room, node: &mut Parts<'_>) -> Result<Answer, Refusal> {
        require(features::MAIL)?;
        Ok(self.in_rooms(node, |rooms, cx| rooms.send_typing(room, cx))?.into())
    }

    pub(crate) fn list_outbox(&self) -> Result<Answer, Refusal> {
        require(features::OUTBOX).map(|()| self.rooms.list_outbox().into())
    }

    pub(crate) fn unsend(
        &mut self,
        room: Option<Room>,
        id: Option<u64>,
        client: &Client,
    ) -> Result<(), Refusal> {
        require(features::OUTBOX).map(|()| self.rooms.unsend(room, id, client.channel().into()))
    }

    pub(crate) fn list_history(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: (&Earlier, Paging),
        client: &Client,
    ) {
        self.rooms.list_history(room, before, limit, wanted, client.channel().into());
    }

    pub(crate) fn follow(
        &mut self,
        room: Option<Room>,
        start: Start,
        wants_retained: bool,
        filter: Option<SubjectFilter>,
        client: &Client,
    ) -> Result<Answer, Refusal> {
        Ok(self.rooms.follow(room, start, wants_retained, filter, client.number)?.into())
    }

    /// Checks that the node still has all messages that the client has queued, and their large payloads.
    pub(crate) fn confirm_queued(&mut self, room: &Room, client: &Client) -> Result<(), Refusal> {
        require(features::CONTROL)?;
        let has_payload = |id| self.large_values.has(room, id);
        self.rooms.check_queued_messages_kept(room, client.number, &has_payload, client.channel().into());
        Ok(())
    }

    /// Answers when others have this node's latest `count` messages and their large payloads: the neighbours, or
    /// the hub of a leaf.
    pub(crate) fn confirm(&mut self, room: Option<Room>, count: u32, client: &Client, node: &Parts<'_>) {
        if let Some(leaves) = self.leaves.get_mut()
            && self.rooms.membership().resolve_room(room.clone()).is_ok_and(|room| leaves.leaf.is_in(&room))
        {
            leaves.leaf.confirm(client.channel(), &mut self.rooms, &mut leaves.links, Instant::now());
        } else {
            self.large_values.confirm(room, count, client.channel(), &mut self.rooms, mesh(node.swarm));
        }
    }

    /// Joins a room for as long as a client is connected.
    pub(crate) fn visit(
        &mut self,
        visit: Visit,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<Answer, Refusal> {
        let room = visit.room;
        if visit.is_private_only && !self.rooms.membership().is_private(&room) {
            return Err(RoomError::NoPublicRooms(room).into());
        }
        let intent = if visit.is_public { Intent::Chosen } else { Intent::Implied };
        self.rooms.membership().check_entry(&room, intent)?;
        if let Some(inviter) = visit.inviter {
            self.on_mainline_inviter(&room, inviter, node);
        }
        node.api.event_bus.visit(client.number, &room);
        if visit.mutes_messages {
            node.api.event_bus.mute_unfollowed_rooms(client.number);
        }
        self.in_rooms(node, |rooms, cx| {
            rooms.visit_room(room.clone(), client.number, visit.sends_only, intent, cx)
        })?;
        Ok(Answer::Visiting {
            queue: self.rooms.check_queue(&room).map(|()| self.large_values.storage()),
            no_leaf: visit.subject.and_then(|subject| self.devices(node).why_no_leaf(&room, &subject)),
            hub_refusal: self.devices(node).hub_refusal(&room),
        })
    }

    pub(crate) fn end_visits(&mut self, client: u32, node: &mut Parts<'_>) {
        self.in_rooms(node, |rooms, cx| rooms.end_visits(client, cx));
    }

    pub(crate) fn list_rooms(&self, node: &Parts<'_>) -> Answer {
        Answer::Rooms {
            rooms: self.rooms.membership().infos(mesh(node.swarm)),
            roles: self.devices(node).own_roles(),
            links: self.devices(node).room_links(),
        }
    }

    pub(crate) fn on_mail_command(&mut self, command: MailCommand, client: &Client) -> Result<(), Refusal> {
        let mail = self.mail.get_mut().ok_or(Refusal::NotBuilt(features::MAIL.noun))?;
        if let MailCommand::Send(_, text) = &command
            && self.rooms.refuses_direct(text)
        {
            return Err(RoomError::RecoveryCode.into());
        }
        Account::Mail.switch();
        mail.on_command(command, client.channel(), &mut self.rooms, &self.leaves, &mut self.seen);
        Ok(())
    }

    pub(crate) fn on_file_command(
        &mut self,
        command: FileCommand,
        details: UploadDetails,
        client: &Client,
        node: &Parts<'_>,
    ) -> Result<(), Refusal> {
        let transfers = self.transfers.get_mut().ok_or(Refusal::NotBuilt(features::TRANSFERS.noun))?;
        Account::Transfers.switch();
        let directory = &mut Directory::new(&self.rooms, &self.leaves, &mut self.seen);
        transfers.update_routes(&node.connections.table, directory);
        transfers.on_command(command, details, client.channel(), directory);
        Ok(())
    }

    /// Handles a request from code in this process that concerns the rooms. Any other is refused, as is one for
    /// which this build lacks the feature.
    pub(crate) fn on_internal_request(
        &mut self,
        request: InternalRequest,
        client: u32,
        node: &mut Parts<'_>,
    ) {
        match request {
            InternalRequest::LargePayload(command, mode, answer) if features::HAS_LARGE => {
                self.on_payload_command(command, mode, client, answer, node)
            }
            InternalRequest::Scan(search, answer) if features::HISTORY.is_built => {
                self.rooms.scan(search, answer.into())
            }
            InternalRequest::CreatePrivate(room, answer) => self.join_or_create_private(room, answer, node),
            InternalRequest::CheckNamedRoom(room, responder) => {
                responder.pass_on(self.rooms.membership().check_entry(&room, Intent::Named))
            }
            InternalRequest::HasPrivateRoom(room, responder) => {
                responder.send(Ok(self.rooms.membership().knows_private_room(&room)))
            }
            InternalRequest::IsNewcomer(responder) if features::HAS_TUNNELS => {
                responder.send(Ok(self.rooms.membership().is_newcomer()))
            }
            InternalRequest::TakeUnread(responder) => {
                let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                responder.send(Ok(self.mail.get_mut().and_then(|mail| mail.take_unread(&directory))));
            }
            InternalRequest::Retained(room, walk, responder) if features::MQTT.is_built => {
                self.rooms.list_retained(room, walk.map(|walk| *walk), |result| responder.pass_on(result))
            }
            InternalRequest::Payloads(room, subjects, responder) if features::MQTT.is_built => {
                self.rooms.payloads(&room, subjects, |result| responder.pass_on(result))
            }
            InternalRequest::LogPage(room, request, responder) if features::MQTT.is_built => {
                self.rooms.log_page(&room, *request, |result| responder.pass_on(result))
            }
            InternalRequest::Ready(responder) => {
                let bootstraps = &node.connections.bootstraps;
                responder.send(self.readiness.check(node.config, &self.rooms, bootstraps, Instant::now()))
            }
            InternalRequest::Board(request) => self.on_board_request(*request, node),
            InternalRequest::LargePayload(..) => request.refuse(Refusal::NotBuilt("large values")),
            InternalRequest::Scan(..) => request.refuse(Refusal::NotBuilt(features::HISTORY.noun)),
            InternalRequest::Retained(..) | InternalRequest::Payloads(..) | InternalRequest::LogPage(..) => {
                request.refuse(Refusal::NotBuilt(features::MQTT.noun))
            }
            _ => request.refuse(Refusal::NotBuilt(features::REQUESTS.noun)),
        }
    }

    /// Handles a command about a large payload, and publishes the message that results, if any.
    fn on_payload_command(
        &mut self,
        command: PayloadCommand,
        mode: SendMode,
        client: u32,
        answer: AnswerSender,
        node: &mut Parts<'_>,
    ) {
        Account::Payloads.switch();
        let publication = self.large_values.on_command(command, answer, &self.rooms, mesh(node.swarm));
        let Some(Publication { room, content, answer }) = publication else { return };
        let messages = vec![(content, Some(answer.into()))];
        self.in_rooms(node, |rooms, cx| rooms.send_messages(Some(room), messages, mode, (client, None), cx));
    }
}
