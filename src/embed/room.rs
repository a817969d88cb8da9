//! [`Room`], the handle through which an application publishes, subscribes and invites, and the methods of [`Warren`]
//! that join or create a room.
//!
//! The methods send commands to the node through a [`RoomClient`]. If the node refuses a message because no member is
//! reachable, this module retries it.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::delay::Delay;
use warren_engine::api::{Command, Handle, Joined, Refusal, RoomClient, SentMessages, limits::SEND_BYTES};
use warren_gossip::internal::limits::PUBLISH_PATIENCE;
use warren_model::{self as model, Content, Data, PeerName, Role, features, roster_name::RosterName};
use warren_private::PrivateError;
use warren_rooms::{Earlier, IfAlone, Paging, RoomError, SendMode, limits::BATCH_MESSAGES};

use super::{Error, Gap, Invitation, Message, Peer, Result, Start, Subscription, Warren, large, limits};

/// A room that the node is in, from [`Warren::join`] or [`Warren::create_private`]. Clones are cheap. Dropping it does not
/// [leave](Self::leave) the room.
///
/// A room carries two kinds of messages: **data** of up to 16 MiB for programs under a subject, with
/// [`publish`](Self::publish) and [`subscribe`](Self::subscribe), and **chat** of up to 16 KiB for people, with
/// [`say`](Self::say) and [`chat`](Self::chat).
#[derive(Clone)]
pub struct Room {
    node: Warren,
    client: RoomClient,
    is_private: bool,
    pub(super) is_new: bool,
    /// How long sending waits for another member.
    patience: Duration,
    /// The options with which this handle sends, such as the one that `with_queue` sets.
    mode: SendMode,
    /// Number of messages that this handle and its clones have sent since the last flush.
    unconfirmed: Arc<AtomicU32>,
}

impl Room {
    /// Returns the name that the room has at this node.
    pub fn name(&self) -> &str {
        self.client.room.as_str()
    }

    /// Whether the room is encrypted, and open only to invited peers.
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// Whether the call to [`Warren::create_private`] that returned this handle created the room. If not, the room may
    /// already have members.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Sets how long this handle waits for another member before a message fails. The default is 30 seconds.
    /// [`Duration::MAX`] waits for ever.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Room { patience, ..self }
    }

    /// Sets whether this handle sends without waiting for another member. The node then keeps each message in its
    /// [history](crate::Builder::history), from which members fetch it when they come online. The messages survive a
    /// restart only with a [directory](crate::Builder::history_dir). With a history of 0 bytes, sending fails with
    /// [`Unsupported`](crate::ErrorKind::Unsupported).
    #[must_use]
    pub fn with_queue(mut self, is_on: bool) -> Self {
        self.mode = SendMode::queued_if(is_on);
        self
    }

    /// Sends data to all members.
    ///
    /// A subject consists of levels separated by slashes, such as `cellar/temp`: up to 256 bytes without `+`
    /// and `#`. The payload may have 16 MiB, or half of the [history's](crate::Builder::history) bytes if
    /// that is less. Members fetch a payload of more than 16 KiB after this call, so [`flush`](Self::flush)
    /// before the node stops.
    ///
    /// The call returns when the message is on its way. Until then it waits for a first member, and for slow members, so
    /// a loop cannot flood the room. If you drop the future, the message may or may not be sent.
    ///
    /// # Errors
    /// [`NoMembers`](crate::ErrorKind::NoMembers) if no other member is reached [in time](Self::with_patience),
    /// [`Invalid`](crate::ErrorKind::Invalid), [`TooLarge`](crate::ErrorKind::TooLarge), and
    /// [`Denied`](crate::ErrorKind::Denied) if the node was removed from the room. After
    /// [`Storage`](crate::ErrorKind::Storage) the message is sent, but the node's disk lacks it.
    /// [`Error::sent`] tells whether it is safe to publish the message again.
    pub async fn publish(&self, subject: impl AsRef<str>, payload: impl Into<Vec<u8>>) -> Result<()> {
        self.send(data(subject.as_ref(), payload.into(), false)?).await
    }

    /// Sends many payloads under one subject, in order. They share signatures, so this is many times as fast as a loop
    /// around [`publish`](Self::publish), which waits for each payload. Concurrent calls share signatures, too.
    ///
    /// # Errors
    /// Fails as [`publish`](Self::publish) does. [`Error::sent`] is the number of payloads that were sent. The later
    /// ones never arrive.
    pub async fn publish_all(
        &self,
        subject: impl AsRef<str>,
        payloads: impl IntoIterator<Item = impl Into<Vec<u8>>>,
    ) -> Result<()> {
        let subject: model::Subject = subject.as_ref().parse().map_err(Error::invalid)?;
        self.send_all(
            payloads.into_iter().map(|bytes| Content::Data(Data::new(subject.clone(), bytes.into(), false))),
        )
        .await
    }

    /// Sends many chat messages in order, like [`publish_all`](Self::publish_all). They share signatures in the rooms
    /// given to [`batch_texts`](crate::Builder::batch_texts).
    pub async fn say_all(&self, texts: impl IntoIterator<Item = impl Into<String>>) -> Result<()> {
        self.send_all(texts.into_iter().map(|text| Content::Text(text.into()))).await
    }

    /// Sends data like [`publish`](Self::publish), and has members retain it as the latest message of its subject, for
    /// [`Start::Retained`]. An empty payload deletes the retained message.
    ///
    /// This does not wait for a member, since this node passes the message on to members that come later. It
    /// waits only while the node cannot read a private room yet, because it has reached no member so far.
    pub async fn publish_retained(
        &self,
        subject: impl AsRef<str>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<()> {
        self.send(data(subject.as_ref(), payload.into(), true)?).await
    }

    /// Sends a message of chat, which terminals and web pages show. It waits and fails as
    /// [`publish`](Self::publish) does.
    pub async fn say(&self, text: impl Into<String>) -> Result<()> {
        self.send(Content::Text(text.into())).await
    }

    /// Waits until the connections to all neighbours have accepted what this handle and its clones have sent. This says
    /// nothing about members that are offline, or that are reached only through other members.
    ///
    /// # Errors
    /// [`Undelivered`](crate::ErrorKind::Undelivered) if a neighbour was too slow, and has not caught up in 20 seconds.
    pub async fn flush(&self) -> Result<()> {
        let messages = self.unconfirmed.load(Relaxed);
        self.ask(Command::Confirm { room: Some(self.id()), messages }).await?;
        // The subtraction saturates, because a concurrent flush may have confirmed the same messages.
        let _ = self.unconfirmed.try_update(Relaxed, Relaxed, |count| Some(count.saturating_sub(messages)));
        Ok(())
    }

    /// Subscribes to the data that is published from now on under the subjects that match a pattern.
    ///
    /// As in MQTT, `+` matches one level and `#` at the end matches all others: `+/temp`, `cellar/#`, `#`.
    pub async fn subscribe(&self, pattern: impl AsRef<str>) -> Result<Subscription> {
        self.subscribe_from(pattern, Start::Now).await
    }

    /// Subscribes like [`subscribe`](Self::subscribe), but can begin with retained or earlier messages.
    pub async fn subscribe_from(&self, pattern: impl AsRef<str>, start: Start) -> Result<Subscription> {
        let pattern = pattern.as_ref().parse().map_err(Error::invalid)?;
        Subscription::new(self.node.clone(), self.id(), Some(pattern), start).await
    }

    /// Subscribes to the chat messages that are sent from now on.
    pub async fn chat(&self) -> Result<Subscription> {
        self.chat_from(Start::Now).await
    }

    /// Subscribes like [`chat`](Self::chat), but can begin with earlier messages.
    pub async fn chat_from(&self, start: Start) -> Result<Subscription> {
        Subscription::new(self.node.clone(), self.id(), None, start).await
    }

    /// Returns the retained messages that this node currently has for the subjects that match a pattern. Just after
    /// joining it has none yet; [`Start::Retained`] also delivers those that the node fetches later.
    ///
    /// # Errors
    /// [`Gap`](crate::ErrorKind::Gap) if the node has dropped retained messages of the room for want of a key or of
    /// space, or a payload of more than 16 KiB cannot be fetched. A subscription with [`Start::Retained`] continues
    /// after such a gap.
    pub async fn retained(&self, pattern: impl AsRef<str>) -> Result<Vec<Message>> {
        let pattern = pattern.as_ref().parse().map_err(Error::invalid)?;
        let wanted = Earlier::Retained(pattern);
        let (room, values, has_gap) =
            self.handle().history(Some(self.id()), usize::MAX, wanted, Paging::default()).await?;
        if has_gap {
            return Err(Gap { room, author: None, count: 0, detail: None }.into());
        }
        let mut messages = Vec::new();
        for value in values.into_iter().filter_map(Message::new) {
            messages.push(large::fetch_payload(self.node.handle(), value).await?);
        }
        Ok(messages)
    }

    /// Returns the other members that are online, as far as this node knows. A private room also has a
    /// [`roster`](Self::roster), which lists offline members as well.
    pub async fn members(&self) -> Result<Vec<Peer>> {
        let rooms = self.node.new_client().rooms().await?;
        let room = rooms.into_iter().find(|info| info.room == self.client.room);
        let members = room.ok_or_else(|| Refusal::from(RoomError::NotInRoom(self.id())))?.members;
        Ok(members.into_iter().map(|(id, nick)| Peer::new(id, nick)).collect())
    }

    /// Creates an invitation, which contains the addresses at which this node can currently be dialled.
    ///
    /// Only an owner can invite to a private room. Any number of peers can use that invitation for 7 days, and each of
    /// them has to meet an owner once in that time to stay a member.
    ///
    /// # Errors
    /// [`Denied`](crate::ErrorKind::Denied) if the node is no owner, and [`Limit`](crate::ErrorKind::Limit) beyond 64 open
    /// invitations.
    pub async fn invite(&self) -> Result<Invitation> {
        self.invitation(None, None).await
    }

    /// Invites another owner of a private room, who can invite and remove members. The invitation admits one device, and
    /// only while an owner is online.
    pub async fn invite_owner(&self) -> Result<Invitation> {
        self.invitation(Some(Role::Owner), None).await
    }

    /// Invites a keeper of a private room: a node that is always on, and stores the history without being able to read it.
    pub async fn invite_keeper(&self) -> Result<Invitation> {
        self.invitation(Some(Role::Keeper), None).await
    }

    /// As an owner, revokes all open invitations to a private room. Existing members stay.
    pub async fn revoke_invitations(&self) -> Result<()> {
        self.ask(Command::Revoke { room: Some(self.id()), keepers: false }).await
    }

    /// As an owner, removes a member of a private room. The room gets a new key, and the invitation that the
    /// member used is revoked.
    pub async fn remove(&self, member: PeerId) -> Result<()> {
        self.ask(Command::Remove {
            room: Some(self.id()),
            peer: PeerName::Id(member),
            options: Default::default(),
        })
        .await
    }

    /// Leaves the room, for all its handles, and ends its subscriptions. The node keeps the room's history, its
    /// undelivered messages and its key, and can [join](Warren::join) it again by its name.
    pub async fn leave(self) -> Result<()> {
        self.end(Command::Leave(self.id())).await
    }

    /// Leaves the room like [`leave`](Self::leave), and deletes its history and its undelivered messages, of which
    /// this node may have the only copy. It also deletes the key of a private room, unless this node owns the room.
    pub async fn leave_and_delete(self) -> Result<()> {
        self.end(Command::Forget(self.id())).await
    }

    /// Leaves the room by a command, and ends its subscriptions.
    async fn end(&self, command: Command) -> Result<()> {
        self.check_joined()?;
        let result = self.ask(command).await;
        // The node has left the room even if it could not store that.
        self.node.handle().end_followers(&self.client.room);
        result
    }

    pub(super) fn new(node: Warren, client: RoomClient, is_private: bool) -> Self {
        Room {
            node,
            client,
            is_private,
            is_new: false,
            patience: limits::PUBLISH_WAIT,
            mode: SendMode::default(),
            unconfirmed: Arc::default(),
        }
    }

    pub(super) fn id(&self) -> model::Room {
        self.client.room.clone()
    }

    /// Returns the client handle that this `Room` shares with its clones.
    pub(super) fn handle(&self) -> &Handle {
        self.client.handle()
    }

    /// Sends a command, and discards the answer unless it is an error.
    pub(super) async fn ask(&self, command: Command) -> Result<()> {
        self.client.ask(command).await?;
        Ok(())
    }

    /// Fails unless the node is still in this room. The name is not enough to tell: the node may have left a private
    /// room and joined a public one of the same name, or the other way round.
    fn check_joined(&self) -> Result<()> {
        match self.node.handle().room(Some(&self.client.room)) {
            Some((_, is_private)) if is_private == self.is_private => Ok(()),
            _ => Err(Refusal::from(RoomError::NotInRoom(self.id())).into()),
        }
    }

    /// Sends messages in order, and batches the small ones.
    async fn send_all(&self, all: impl Iterator<Item = Content>) -> Result<()> {
        let mut all = all.peekable();
        let mut sent = 0;
        // The first message of each iteration is sent alone, because it has to wait for a member and may be
        // large.
        while let Some(first) = all.next() {
            self.send(first).await.map_err(|error| error.after_sending(sent))?;
            sent += 1;
            let short = std::iter::from_fn(|| all.next_if(|message| message.size() <= SEND_BYTES));
            let messages: Vec<_> = short.take(BATCH_MESSAGES).collect();
            let mode = self.mode_after(Duration::ZERO);
            let answer = self.handle().send_messages(self.id(), messages.clone(), mode).await;
            let SentMessages { count, refusal } =
                answer.map_err(|refusal| Error::of_sending(refusal, messages.len()).after_sending(sent))?;
            self.add_unconfirmed(count as u32);
            sent += count;
            if let Some(refusal) = refusal
                && !matches!(
                    *refusal,
                    Refusal::Room(RoomError::NoPeers(_) | RoomError::Private(PrivateError::Closed(_)))
                )
            {
                return Err(Error::from(*refusal).after_sending(sent));
            }
            // Send what the node did not accept one by one, which waits for a member again.
            for message in messages.into_iter().skip(count) {
                self.send(message).await.map_err(|error| error.after_sending(sent))?;
                sent += 1;
            }
        }
        Ok(())
    }

    /// Returns the send mode for a message that has already waited for `waited`. The node itself may hold a
    /// message for up to `PUBLISH_PATIENCE`. If less than that is left of `self.patience`, the mode tells the
    /// node not to wait for a peer that has just disconnected.
    fn mode_after(&self, waited: Duration) -> SendMode {
        let is_late = self.patience.saturating_sub(waited) < PUBLISH_PATIENCE;
        match self.mode.if_alone {
            IfAlone::Wait if is_late => SendMode { if_alone: IfAlone::Refuse, ..self.mode },
            _ => self.mode,
        }
    }

    fn add_unconfirmed(&self, sent: u32) {
        // The update cannot fail, since the closure always returns `Some`.
        let _ = self.unconfirmed.try_update(Relaxed, Relaxed, |count| Some(count.saturating_add(sent)));
    }

    /// Sends one message. While no member is reachable, retries until `self.patience` has passed.
    async fn send(&self, content: Content) -> Result<()> {
        let began = Instant::now();
        loop {
            self.check_joined()?;
            self.node.check_running().await?;
            let attempt_began = Instant::now();
            let command = Command::Send { room: Some(self.id()), content: content.clone() };
            match self.client.ask(command.in_mode(self.mode_after(began.elapsed()))).await {
                Ok(_) => break,
                Err(Refusal::Room(RoomError::NoPeers(_) | RoomError::Private(PrivateError::Closed(_))))
                    if began.elapsed() < self.patience =>
                {
                    // Each attempt with a large payload keeps the node busy, so the pause grows with the
                    // duration of the attempt.
                    let pause = limits::PUBLISH_RETRY + 2 * attempt_began.elapsed();
                    Delay::new(pause.min(self.patience.saturating_sub(began.elapsed()))).await;
                }
                Err(refusal) => {
                    let error = Error::of_sending(refusal, 1);
                    self.add_unconfirmed(error.sent() as u32);
                    return Err(error);
                }
            }
        }
        self.add_unconfirmed(1);
        Ok(())
    }

    /// Creates an invitation. In a private room, `role` is what its holder becomes, and `name` is the name
    /// under which the holder is listed.
    pub(super) async fn invitation(
        &self,
        role: Option<Role>,
        name: Option<RosterName>,
    ) -> Result<Invitation> {
        self.check_joined()?;
        if role.is_some() && !self.is_private {
            return Err(Refusal::from(PrivateError::NotPrivate(self.id())).into());
        }
        Ok(Invitation::new(self.handle().invite(self.id(), role, name, Default::default()).await?))
    }
}

impl fmt::Debug for Room {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Room").field("name", &self.name()).field("is_private", &self.is_private).finish()
    }
}

fn data(subject: &str, bytes: Vec<u8>, is_retained: bool) -> Result<Content> {
    Ok(Content::Data(Data::new(subject.parse().map_err(Error::invalid)?, bytes, is_retained)))
}

impl Warren {
    /// Joins a room by its name or by an [`Invitation`](crate::Invitation), and returns without waiting for a member.
    ///
    /// A name has 1 to 64 bytes and no white space. **It leads to a public room, which anybody can read**, unless this
    /// node has the key of a private room of that name: because it has joined that by an invitation or created it, now or
    /// earlier with the same [state directory](crate::Builder::state_dir). [`Room::is_private`] reports which it is. Check
    /// that after an invitation, too: an invitation that is truncated after the room's name leads to a public room,
    /// unless this node has a private room already and so refuses it.
    ///
    /// A state directory that `warren restore` has filled may lack a private room. The node then refuses each name that it
    /// does not know, until it gets an invitation or you call [`join_public`](Self::join_public).
    ///
    /// Only members know that an invitation was revoked, so you learn of that later, from [`Room::publish`].
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid), [`Denied`](crate::ErrorKind::Denied) for an expired or truncated invitation
    /// and for such a name,
    /// [`InUse`](crate::ErrorKind::InUse) if another room here has the invitation's name, and
    /// [`Limit`](crate::ErrorKind::Limit) beyond 64 rooms.
    pub async fn join(&self, room: impl AsRef<str>) -> Result<Room> {
        let text = room.as_ref();
        let client = self.new_client();
        let joined = if model::Invitation::is_meant(text) {
            client.accept(text.parse().map_err(Error::invalid)?).await?
        } else {
            client.join_named(model::Room::read(text).map_err(Error::invalid)?).await?
        };
        Ok(self.joined(joined))
    }

    /// Joins the public room of a name, which anybody can read, even if the node was restored from a backup that does not
    /// know the name. From then on, [`join`](Self::join) leads there too.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid), [`InUse`](crate::ErrorKind::InUse) if the node has a private room of this
    /// name, and [`Limit`](crate::ErrorKind::Limit) beyond 64 rooms.
    pub async fn join_public(&self, name: impl AsRef<str>) -> Result<Room> {
        let name = model::Room::read(name.as_ref()).map_err(Error::invalid)?;
        let client = self.new_client();
        if client.has_private_room(name.clone()).await? {
            return Err(Refusal::from(PrivateError::NameTaken(name)).into());
        }
        Ok(self.joined(client.join(name).await?))
    }

    /// Creates an encrypted room of which this node is the owner. Others need an [invitation](Room::invite) to join it.
    ///
    /// If the node has a private room of this name already, it joins that one. So a program with a
    /// [state directory](crate::Builder::state_dir) can call this at each start. [`Room::is_new`] reports which happened.
    ///
    /// # Errors
    /// [`InUse`](crate::ErrorKind::InUse) if the node is in a public room of this name,
    /// [`Denied`](crate::ErrorKind::Denied) if it has left a room of this name to another owner, and
    /// [`Storage`](crate::ErrorKind::Storage) if the key cannot be written to the state directory.
    pub async fn create_private(&self, name: impl AsRef<str>) -> Result<Room> {
        let name = name.as_ref();
        if !features::PRIVATE.is_built {
            return Err(Error::not_built(features::PRIVATE));
        }
        if model::Invitation::is_meant(name) {
            return Err(Error::invalid("an invitation is not the name of a new room; give it to join"));
        }
        let name = model::Room::read(name).map_err(Error::invalid)?;
        let is_new = !self.new_client().has_private_room(name.clone()).await?;
        let mut room = self.joined(self.new_client().create_private(name).await?);
        room.is_new = is_new;
        Ok(room)
    }

    fn joined(&self, Joined { room, is_private }: Joined) -> Room {
        Room::new(self.clone(), RoomClient::new(self.new_client(), room), is_private)
    }
}
