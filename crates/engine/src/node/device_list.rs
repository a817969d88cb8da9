//! Implements the command `devices`: joins the members and leaves of the rooms with the contacts and their
//! permissions, and asks peers what this node may use there.
//!
//! On a stream of [`PROTOCOL`], the side that has opened it sends nothing. The other side sends one
//! [`PermissionList`] with the permissions of the opener.

use std::{future::poll_fn, task::Poll, time::Duration};

use futures::{AsyncRead, AsyncReadExt, FutureExt, future::BoxFuture};
use libp2p::{PeerId, StreamProtocol};
use warren_base::{
    optional::Optional,
    timeout::{io_timeout, timeout},
};
use warren_model::{
    Permission, Room, features, grantee::Grantee, label, limits::GRANTS, room_members::RoomMembers,
};
use warren_net::internal::{
    limits::STREAM_PATIENCE,
    protocols::{Protocol, StreamEvent, Streams, frame},
};

use super::context::{Context, members};
use crate::api::{
    Answer, AnswerSender, Holder, Refusal,
    devices::{DeviceRole, DeviceStatus, Granted, PeerAccess},
    reply,
};

const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/permissions/1.0.0");

/// Maximum number of commands that ask peers at once, and of peers that are answered at once. An answer takes one
/// round trip.
const QUERIES: usize = 8;

/// Maximum number of peers that one command asks. It covers a family, and spares a fleet as many dials.
const ASKED_PEERS: usize = 32;

/// How long a command waits for peers. It is enough to dial through a relay, and each offline contact costs it.
const ASKING_TIME: Duration = Duration::from_secs(3);

/// Maximum number of permissions in a list: the configured and the stored ones.
const LISTED_PERMISSIONS: usize = 2 * GRANTS;

/// Maximum size of a list. An IPv6 subnet with ports and an expiry takes less than 80 bytes.
const LIST_BYTES: usize = 80 * LISTED_PERMISSIONS;

#[derive(prost::Message)]
pub(super) struct PermissionList {
    #[prost(message, repeated, tag = "1")]
    pub(super) permissions: Vec<Granted>,
}

/// What a peer has answered that this node may use there.
type PeerReply = (PeerId, Vec<Granted>);

/// A command whose peers have answered, or have had their time.
pub(super) struct Query {
    room: Option<Room>,
    answer: AnswerSender,
    replies: Vec<PeerReply>,
}

pub(super) type Event = StreamEvent<Option<Box<Query>>>;

/// The streams on which this node asks for permissions, and on which it answers.
struct PermissionQueries {
    streams: Streams,
    protocol: Protocol<Option<Box<Query>>>,
}

impl PermissionQueries {
    fn new(streams: &Streams) -> Self {
        let is_offered = true;
        PermissionQueries {
            streams: streams.clone(),
            protocol: Protocol::new(streams, PROTOCOL, QUERIES, is_offered),
        }
    }

    /// Dials some peers and asks them, all at once.
    fn ask(&mut self, peers: &[PeerId], mut query: Box<Query>) {
        let mut pending: Vec<BoxFuture<'static, Option<PeerReply>>> = Vec::new();
        for &peer in peers.iter().take(ASKED_PEERS) {
            let lease = self.streams.lease(peer);
            pending.push(Box::pin(async move {
                let mut stream = lease.open(PROTOCOL).await.ok()?;
                Some((peer, read_list(&mut stream).await?))
            }));
        }
        self.protocol.spawn(async move {
            let all_answered = poll_fn(|cx| {
                pending.retain_mut(|question| {
                    let Poll::Ready(reply) = question.poll_unpin(cx) else { return true };
                    query.replies.extend(reply);
                    false
                });
                if pending.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            });
            timeout(ASKING_TIME, all_answered).await;
            Some(query)
        });
    }
}

/// Reads a peer's list. Entries that are no permissions, as those of a later version may be, are left out.
pub(super) async fn read_list(stream: &mut (impl AsyncRead + Unpin + Send)) -> Option<Vec<Granted>> {
    let list: PermissionList = frame::read(stream, LIST_BYTES).await.ok()?;
    let is_permission = |granted: &&Granted| granted.permission.parse::<Permission>().is_ok();
    Some(list.permissions.iter().filter(is_permission).take(LISTED_PERMISSIONS).cloned().collect())
}

/// Answers the command `devices`, and the peers that ask for their permissions.
pub(super) struct DeviceList {
    queries: Optional<PermissionQueries, { features::PAIRING.is_built as usize }>,
}

impl DeviceList {
    pub(super) fn new(streams: &Streams) -> Self {
        DeviceList { queries: Optional::new(|| PermissionQueries::new(streams)) }
    }

    pub(super) fn next(&mut self) -> impl Future<Output = Event> {
        self.queries.next(|queries| queries.protocol.next())
    }

    /// Answers `devices`. If it `asks_peers`, these are the contacts and the online members of private rooms.
    pub(super) fn on_command(
        &mut self,
        room: Option<Room>,
        asks_peers: bool,
        answer: AnswerSender,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let mut peers = Vec::new();
        if asks_peers {
            if room.is_none() {
                peers.extend(cx.node.contacts.stored().list().contacts.iter().map(|contact| contact.peer));
            }
            for device in room_devices(room.clone(), cx)? {
                let is_member = matches!(device.role, DeviceRole::Member(_)) && !device.is_local;
                let is_asked = is_member && device.is_online && members(&cx.rooms).is_private(&device.room);
                if is_asked && peers.len() < ASKED_PEERS && !peers.contains(&device.peer) {
                    peers.push(device.peer);
                }
            }
        }
        let query = Box::new(Query { room, answer, replies: Vec::new() });
        match self.queries.get_mut() {
            Some(queries) if !peers.is_empty() && queries.protocol.has_room() => queries.ask(&peers, query),
            _ => answer_query(*query, cx),
        }
        Ok(())
    }

    pub(super) fn on_event(&mut self, event: Event, cx: &mut Context<'_>) {
        match event {
            StreamEvent::Inbound(caller, mut stream) => {
                let grantees = cx.with_contacts(|contacts, cx| contacts.grantees(Some(caller.peer), cx));
                let list = PermissionList {
                    permissions: permissions_of(&caller.peer, &grantees, members(&cx.rooms)),
                };
                let send = async move {
                    frame::write(&mut *stream, &list).await?;
                    // A reset could overtake the list, so this waits until the peer closes the stream.
                    stream.read(&mut [0]).await
                };
                let task = io_timeout(STREAM_PATIENCE, send).map(|_| None);
                self.queries.with(|queries| queries.protocol.serve(caller, task, None));
            }
            StreamEvent::Done(Some(query)) => answer_query(*query, cx),
            StreamEvent::Done(None) => {}
        }
    }
}

fn answer_query(Query { room, answer, replies }: Query, cx: &mut Context<'_>) {
    let is_everything = room.is_none();
    let list = room_devices(room, cx).map(|devices| {
        let access = describe_access(&devices, is_everything, replies, cx);
        Answer::Devices(devices, access)
    });
    reply(&answer, list);
}

/// Lists the members and leaves of one room, or of all rooms.
fn room_devices(room: Option<Room>, cx: &mut Context<'_>) -> Result<Vec<DeviceStatus>, Refusal> {
    let is_one_room = room.is_some();
    match cx.with_rooms(|rooms, node| rooms.list_devices(room, node)) {
        Some(devices) => devices,
        None if is_one_room => Err(Refusal::NotBuilt(features::ROOMS.noun)),
        None => Ok(Vec::new()),
    }
}

/// Describes each of `devices` that is a contact, or has a permission in either direction. If the list
/// `is_everything`, so are the peers that are in no room.
fn describe_access(
    devices: &[DeviceStatus],
    is_everything: bool,
    replies: Vec<PeerReply>,
    cx: &mut Context<'_>,
) -> Vec<PeerAccess> {
    let grantees = cx.with_contacts(|contacts, cx| contacts.grantees(None, cx));
    let contacts = cx.node.contacts.stored().list();
    let mut peers =
        Vec::from_iter(devices.iter().filter(|device| !device.is_local).map(|device| device.peer));
    if is_everything {
        peers.extend(contacts.contacts.iter().map(|contact| contact.peer));
        for holder in &grantees {
            if let Grantee::Peer(peer) = holder.grantee {
                peers.push(peer);
            }
        }
    }
    let table = &cx.node.connections.table;
    let mut all = Vec::<PeerAccess>::new();
    for peer in peers {
        let contact = contacts.get(&peer).map(|contact| contact.name.clone());
        let is_removed = cx.node.contacts.removed().has(&peer);
        let here = if is_removed { Vec::new() } else { permissions_of(&peer, &grantees, members(&cx.rooms)) };
        let there = replies.iter().find(|(other, _)| *other == peer).map(|(_, list)| list.clone());
        let has_any = !here.is_empty() || there.as_ref().is_some_and(|list| !list.is_empty());
        if (contact.is_some() || has_any) && all.iter().all(|other| other.peer != peer) {
            let is_relayed = table.has(&peer).then(|| table.is_relayed(&peer));
            let version = table.version(&peer).and_then(label::version);
            let expired = contacts.expired.iter().filter(|(to, _)| *to == Grantee::Peer(peer));
            let expired = expired.map(|(_, permission)| permission.to_string()).collect();
            all.push(PeerAccess { peer, contact, is_relayed, version, here, expired, there });
        }
    }
    all
}

/// Lists what a peer may use here, by itself or as a member. Of two equal permissions, the longer one counts.
fn permissions_of(peer: &PeerId, grantees: &[Holder], rooms: &dyn RoomMembers) -> Vec<Granted> {
    let mut all = Vec::<Granted>::new();
    let mut add = |permission: &String, seconds_left: Option<u64>| match all
        .iter_mut()
        .find(|other| other.permission == *permission)
    {
        Some(other) => other.seconds_left = other.seconds_left.zip(seconds_left).map(|(a, b)| a.max(b)),
        None => all.push(Granted { permission: permission.clone(), seconds_left }),
    };
    for holder in grantees.iter().filter(|holder| rooms.includes(&holder.grantee, peer)) {
        for permission in &holder.permissions {
            let expiry = holder.expiring.iter().find(|(other, _)| other.to_string() == *permission);
            add(permission, expiry.map(|(_, left)| left.as_secs() + 1));
        }
        for permission in &holder.configured {
            add(permission, None);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;

    proptest! {
        #[test]
        fn a_list_keeps_its_permissions_and_loses_other_text(ports in any::<Vec<(std::num::NonZeroU16, Option<u64>)>>(), noise in "\x1b\\PC*") {
            let granted = |permission, seconds_left| Granted { permission, seconds_left };
            let mut permissions = vec![granted(noise, None)];
            permissions.extend(ports.iter().map(|(port, left)| granted(port.to_string(), *left)));
            let bytes = PermissionList { permissions }.encode_length_delimited_to_vec();
            let list = smol::block_on(read_list(&mut &bytes[..])).expect("a list");
            let read = Vec::from_iter(list.iter().map(|entry| (entry.permission.parse().expect("a port"), entry.seconds_left)));
            prop_assert_eq!(read, ports);
        }
    }
}
