//! Answers the requests of peers: decides which direct messages this node accepts, for itself or as the
//! mailbox of another peer. [`wire`] lists the kinds of request.
//!
//! A mailbox accepts a direct message only with a token that its owner, the recipient, has signed.
//!
//! An addressed peer may write without a common room, and its direct messages do not count against the share
//! of its network.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::Instant,
};

use futures::AsyncWriteExt;
use libp2p::{PeerId, Stream};
use warren_base::{rate_limit::Rate, timeout::timeout};
use warren_model::{
    envelope::Envelope,
    event::{MailEvent, MailState},
};
use warren_net::internal::{
    protocols::{Caller, frame},
    shares::Origin,
};
use warren_private::sealed;

use super::{Effect, Exchange, Mail, Outcome, admit};
use crate::{
    direct::{
        limits,
        store::StoredMessage,
        wire::{self, Request, Verdict},
    },
    directory::Directory,
    logs,
};

/// The rate limit for the direct messages of one peer.
const MESSAGES: Rate = Rate { burst: MAIL_BURST, interval: limits::MAIL_INTERVAL };

/// The rate limit for typing notifications. The burst allows for one that is late, followed by one that is on
/// time.
const TYPING: Rate = Rate { burst: 2, interval: limits::TYPING_INTERVAL };

/// The network that is assumed for authors who write through the mailbox, since this node does not see their
/// addresses.
const BEHIND_MAILBOX: Origin = Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED));

/// Maximum number of events and acknowledgements that wait for a slow disk before peers have to wait too.
/// Each holds a text or a stream.
const MAIL_EFFECTS: usize = 64;

/// Number of direct messages that are accepted from a peer in a burst: all that its outbox can hold for this
/// node.
const MAIL_BURST: u32 = (limits::MAIL_SHARE_BYTES / limits::MAIL_LEAST_BYTES) as u32;

impl Mail {
    /// Starts a task that reads the request from an inbound stream.
    pub(super) fn accept(&mut self, caller: Caller, mut stream: Box<Stream>) {
        let read = async move {
            match frame::read(&mut *stream, limits::MAIL_REQUEST_BYTES).await {
                Ok(request) => Outcome::Requested(caller, stream, request),
                // The peer notices that the stream is closed.
                Err(_) => Outcome::Nothing,
            }
        };
        self.serve(caller, Box::pin(read));
    }

    /// Answers a request. An accepted direct message is acknowledged only after the journal has been written.
    pub(super) fn on_request(
        &mut self,
        caller: Caller,
        stream: Box<Stream>,
        request: Request,
        directory: &mut Directory<'_>,
        now: Instant,
    ) {
        let has_message = !request.message.is_empty();
        match self.handle_request(caller, request, directory, now) {
            Verdict::Taken if has_message => {
                self.due = Some(now);
                self.defer(Effect::Acknowledge(caller, stream));
            }
            verdict => self.reply(caller, stream, verdict),
        }
    }

    pub(super) fn reply(&mut self, caller: Caller, mut stream: Box<Stream>, verdict: Verdict) {
        let write = async move {
            // A peer that gets no verdict asks again.
            let _ = stream.write_all(&[verdict as u8]).await;
            let _ = stream.close().await;
            Outcome::Nothing
        };
        self.serve(caller, Box::pin(write));
    }

    /// Runs a task on an inbound stream, with a timeout.
    fn serve(&mut self, caller: Caller, exchange: Exchange) {
        let task = async { timeout(limits::MAIL_TIMEOUT, exchange).await.unwrap_or(Outcome::Nothing) };
        self.protocol.serve(caller, task, Outcome::Nothing);
    }

    /// Handles a request according to its kind, and returns the verdict.
    fn handle_request(
        &mut self,
        caller: Caller,
        request: Request,
        directory: &mut Directory<'_>,
        now: Instant,
    ) -> Verdict {
        // `effects` are the actions, such as acknowledgements, that wait until the journal is written.
        if self.effects.len() >= MAIL_EFFECTS {
            return Verdict::Full;
        }
        if request.owner.is_empty() {
            return self.on_direct(caller, request.message, directory, now);
        }
        match PeerId::from_bytes(&request.owner) {
            Ok(owner) if owner == self.store.local => {
                self.on_handed_over(&caller.peer, &request.message, directory, now)
            }
            // The sender keeps a direct message that this node would never hand over.
            Ok(owner) if directory.rooms.membership().is_shut_out(&owner) => Verdict::Refused,
            Ok(owner) if self.config.owners.contains(&owner) => {
                self.on_deposit(caller, owner, request, directory, now)
            }
            _ => Verdict::Refused,
        }
    }

    /// Handles a direct message or a typing notification that comes directly from its author.
    fn on_direct(
        &mut self,
        Caller { peer, origin }: Caller,
        data: Vec<u8>,
        directory: &mut Directory<'_>,
        now: Instant,
    ) -> Verdict {
        let is_addressed = directory.is_addressed(&peer);
        let is_stranger = !is_addressed && !directory.rooms.membership().joined().has_member(&peer);
        if directory.rooms.membership().moderation().is_silenced(&peer) || is_stranger {
            return Verdict::Refused;
        }
        // A request without a direct message is a typing notification.
        if data.is_empty() {
            if self.exchanges_typing(&peer) && admit(&mut self.rates.typing_in, &TYPING, peer, now) {
                self.publish(MailEvent::Typing(peer, directory.nick_of(&peer)));
            }
            return Verdict::Taken;
        }
        if !admit(&mut self.rates.messages, &MESSAGES, peer, now) {
            return Verdict::Full;
        }
        match wire::verify(&data, &self.store.local) {
            Some(envelope) if envelope.author == peer => {
                // Without an origin, the direct message does not count against the share of any network.
                let origin = if is_addressed { None } else { origin };
                self.receive(envelope, data, origin, directory)
            }
            _ => Verdict::Refused,
        }
    }

    /// Handles a direct message that this node's mailbox hands over. The token that its sender has shown
    /// there proves no membership, because former members have it too.
    fn on_handed_over(
        &mut self,
        mailbox: &PeerId,
        sealed: &[u8],
        directory: &mut Directory<'_>,
        now: Instant,
    ) -> Verdict {
        if !self.config.is_mailbox(mailbox) {
            return Verdict::Refused;
        }
        if let Some(data) = sealed::open(&self.key, sealed)
            && let Some(envelope) = wire::verify(&data, &self.store.local)
            && !directory.rooms.membership().moderation().is_silenced(&envelope.author)
            && !directory.rooms.membership().is_shut_out(&envelope.author)
            && (directory.is_addressed(&envelope.author)
                || directory.rooms.membership().may_have_member(&envelope.author))
        {
            // Anyone can make up members of a public room, so all authors that are not addressed share one rate
            // limit and one quota.
            let is_addressed = directory.is_addressed(&envelope.author);
            // The payer is the peer whose rate limit the direct message counts against.
            let (payer, origin) =
                if is_addressed { (envelope.author, None) } else { (*mailbox, BEHIND_MAILBOX) };
            if !admit(&mut self.rates.messages, &MESSAGES, payer, now) {
                return Verdict::Full;
            }
            return self.receive(envelope, data, origin, directory);
        }
        // A refusal would leave the direct message in the mailbox for ever. Its author keeps a copy, so a new
        // member that this node has yet to learn of delivers the direct message directly.
        logs::info!(
            "dropped a message from the mailbox that is invalid, or of a stranger, or of a muted or removed peer"
        );
        Verdict::Taken
    }

    /// Handles a direct message for `owner`, whose mailbox this node is. A request without a direct message
    /// only checks the token.
    fn on_deposit(
        &mut self,
        caller: Caller,
        owner: PeerId,
        request: Request,
        directory: &mut Directory<'_>,
        now: Instant,
    ) -> Verdict {
        if !admit(&mut self.rates.messages, &MESSAGES, caller.peer, now) {
            return Verdict::Full;
        }
        if !wire::is_valid_token(&request.token, &owner, &self.store.local) {
            return Verdict::Refused;
        }
        if request.message.is_empty() {
            return Verdict::Taken;
        }
        let message = StoredMessage::new(caller.peer, owner, MailState::Sent, request.message);
        self.store_message(StoredMessage { origin: caller.origin, ..message }, directory)
    }

    /// Stores a verified direct message to this node.
    fn receive(
        &mut self,
        envelope: Envelope,
        data: Vec<u8>,
        origin: Origin,
        directory: &mut Directory<'_>,
    ) -> Verdict {
        directory.seen.see(envelope.author, Some(envelope.nick));
        let message = StoredMessage::new(envelope.author, self.store.local, MailState::Unread, data);
        self.store_message(StoredMessage { origin, ..message }, directory)
    }

    /// Stores a direct message and shows it, unless it is a duplicate or the store has no space for it.
    fn store_message(&mut self, mut message: StoredMessage, directory: &Directory<'_>) -> Verdict {
        if self.store.find(&message.id, &message.to).is_some() {
            return Verdict::Taken;
        }
        // The unread direct messages of muted peers are marked as read, which frees their space.
        for other in &mut self.store.messages {
            if other.state == MailState::Unread
                && directory.rooms.membership().moderation().is_silenced(&other.from)
            {
                other.set_state(MailState::Read);
            }
        }
        // `is_attended`: a user or a program is at standard output, so showing the direct message counts as
        // reading it.
        if self.is_attended && message.state == MailState::Unread {
            message.state = MailState::Read;
        } else if !self.store.has_space_for(&message) {
            return Verdict::Full;
        }
        self.store.messages.push(message);
        self.save_and_show(self.store.messages.len() - 1, directory);
        Verdict::Taken
    }
}
