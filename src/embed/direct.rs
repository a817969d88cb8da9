//! Direct messages: texts for one peer, which wait in an outbox until that peer is reachable.
//!
//! The engine stores and delivers them, and calls them "mail". This module wraps its commands and events.

use std::{
    fmt,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::SystemTime,
};

use futures::StreamExt;
use libp2p::PeerId;
use smol::future::Boxed;
use warren_engine::api::Refusal;
use warren_model::{
    MessageId, Nick,
    event::{Direct, Event, MailState},
};
use warren_rooms::{EventReader, RoomError};

use super::{Error, ErrorKind, Result, Warren, message::time};

/// A text that a peer has sent to this node only. The node has checked its signature.
#[derive(Clone, Debug)]
pub struct DirectMessage(Direct);

/// The unread direct messages, the oldest first, from [`Warren::inbox`]. It is also a [`futures::Stream`].
///
/// Each message is returned once, by one inbox of the node.
#[must_use = "an inbox does nothing until it is read"]
pub struct Inbox {
    node: Warren,
    /// Mail events, each of which prompts another query for unread messages.
    changes: EventReader,
    /// The query for the next unread message, or `None` if the last query found none.
    query: Option<Boxed<Result<Option<Direct>, Refusal>>>,
}

/// A direct message in the outbox, from [`Warren::send_direct`]. Dropping the receipt does not cancel the delivery.
#[derive(Clone, Debug)]
pub struct Receipt {
    node: Warren,
    peer: PeerId,
    id: MessageId,
}

impl Warren {
    /// Puts a text of up to 16 KiB for one peer into the outbox. The node delivers it when it reaches that peer or its
    /// [mailbox](crate::Builder::mailbox), with a [state directory](crate::Builder::state_dir) also after a restart.
    ///
    /// A peer accepts direct messages from members of its rooms, and from peers that it has written to: a burst of 64,
    /// and then one per second. For higher rates, use a stream.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid), [`TooLarge`](ErrorKind::TooLarge), and [`Limit`](ErrorKind::Limit) if the outbox
    /// is full. After [`Storage`](ErrorKind::Storage), the message waits in memory: see [`Error::sent`].
    pub async fn send_direct(&self, peer: PeerId, text: impl Into<String>) -> Result<Receipt> {
        self.check_running().await?;
        match self.new_client().send_direct(peer, text.into()).await {
            Ok(direct) => Ok(Receipt { node: self.clone(), peer, id: direct.id }),
            Err(Refusal::Mail(why)) if why.contains(RoomError::OUTBOX_FULL) => {
                Err(Error::new(ErrorKind::Limit, why))
            }
            Err(Refusal::Mail(why)) => Err(Error::invalid(why)),
            Err(refusal) => Err(Error::of_sending(refusal, 1)),
        }
    }

    /// Fails if the node has ended. A message that is refused for that reason was certainly not sent.
    pub(super) async fn check_running(&self) -> Result<()> {
        match smol::future::poll_once(self.handle().ended()).await {
            Some(()) => Err(Refusal::Stopping.into()),
            None => Ok(()),
        }
    }

    /// Returns an inbox with the unread direct messages, followed by those that arrive from now on.
    pub fn inbox(&self) -> Inbox {
        Inbox { changes: self.mail_events(), query: Some(self.take_unread()), node: self.clone() }
    }

    fn mail_events(&self) -> EventReader {
        self.handle().subscribe_to(|event| matches!(event, Event::Mail(_))).1
    }

    /// Returns a query that fetches the next unread message, and marks it as read.
    fn take_unread(&self) -> Boxed<Result<Option<Direct>, Refusal>> {
        let client = self.new_client();
        Box::pin(async move { client.take_unread().await })
    }
}

impl Inbox {
    /// Waits for the next message, and marks it as read. Returns `None` once the node has stopped.
    ///
    /// Dropping the future loses nothing as long as you keep the inbox, so you can use it in a `select!`.
    pub async fn next(&mut self) -> Option<DirectMessage> {
        StreamExt::next(self).await
    }
}

impl futures::Stream for Inbox {
    type Item = DirectMessage;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<DirectMessage>> {
        loop {
            if let Some(query) = &mut self.query {
                let found = ready!(query.as_mut().poll(cx));
                self.query = None;
                match found {
                    Ok(Some(direct)) => {
                        // The query starts only when polled, so no message is marked as read before it is wanted.
                        self.query = Some(self.node.take_unread());
                        return Poll::Ready(Some(DirectMessage(direct)));
                    }
                    Ok(None) => {}
                    Err(_) => return Poll::Ready(None),
                }
            }
            if ready!(pin!(self.changes.recv()).poll(cx)).is_none() {
                return Poll::Ready(None);
            }
            // One query covers all events that are queued.
            while self.changes.try_recv().is_some() {}
            self.query = Some(self.node.take_unread());
        }
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

impl Receipt {
    /// Waits until the peer, or its mailbox, has stored the message. The wait lasts for as long as both are offline, or
    /// the peer rejects messages from this node. An [`Event::Warning`](crate::Event::Warning) reports such a rejection.
    ///
    /// # Errors
    /// [`Undelivered`](ErrorKind::Undelivered) if the message was evicted from a full outbox, or if the node no longer
    /// remembers it because 128 KiB of other messages have followed.
    pub async fn delivered(&self) -> Result<()> {
        let changes = self.node.mail_events();
        loop {
            // Peeking marks no message as read.
            let peek = true;
            let conversation = self.node.new_client().inbox(Some(self.peer), peek).await?;
            match conversation.iter().find(|direct| direct.id == self.id).map(|direct| direct.state) {
                // `Held` means that the peer's mailbox has the message, and `Sent` that it is in the outbox.
                Some(MailState::Held | MailState::Delivered) => return Ok(()),
                Some(MailState::Sent) => {}
                _ => {
                    let why = format!("the message to {} has left the outbox without a receipt", self.peer);
                    return Err(Error::new(ErrorKind::Undelivered, why));
                }
            }
            changes.recv().await.ok_or(Refusal::Ended)?;
            while changes.try_recv().is_some() {}
        }
    }

    /// Returns the hash that the recipient sees as [`DirectMessage::id`].
    pub fn id(&self) -> [u8; 32] {
        self.id
    }
}

impl DirectMessage {
    /// Returns the peer that signed the message.
    pub fn author(&self) -> PeerId {
        self.0.peer
    }

    /// Returns the nickname that the author has chosen. Anybody can use any nickname.
    pub fn nick(&self) -> &str {
        self.0.nick.as_ref().map_or("", Nick::as_str)
    }

    /// Returns the text. It may contain control characters, so escape it before you show it at a terminal.
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// Returns when the message was sent, by its author's clock.
    pub fn time(&self) -> SystemTime {
        time(self.0.time_ms)
    }

    /// Returns a hash that identifies the message, and is the same at both peers.
    pub fn id(&self) -> [u8; 32] {
        self.0.id
    }
}
