//! Shuts out the devices that `warren remove` has removed, until the user lets them in again.
//!
//! No permission is consulted for such a device: its connections carry no gossip, and only the streams that
//! [`is_open_to_removed`] lists. The connections themselves stay possible, so that the device learns of its
//! removal and can pair again, and so that a room's roster still arrives if the device is the only other member.
//!
//! What the device sends through other nodes comes over their connections. The rooms get the list for that.

use std::time::Instant;

use libp2p::{PeerId, StreamProtocol};
use warren_base::{faults::FaultList, store::StateFile};
use warren_model::{
    Timestamp, features,
    removed::{self, RemovedDevices},
    room_members::RoomMembers,
};
use warren_net::internal::protocols::streams::Restriction;

use super::{Contacts, Context, combine_permissions};
use crate::{
    api::HAS_REMOVAL,
    logs,
    node::old_peers::is_for_connecting,
    settings::{Config, Kept},
};

/// The removed devices, and the files that store them.
#[derive(Default)]
pub(super) struct ShutOut {
    pub(super) list: RemovedDevices,
    file: StateFile,
    copy: StateFile,
    /// Devices that were let in while they were connected. Gossip begins only with their next connection.
    returned: Vec<PeerId>,
}

/// Whether a removed device may still use a stream protocol.
fn is_open_to_removed(protocol: &StreamProtocol) -> bool {
    // Only the recipients of a notice can read it, and a pairing needs a new code. `Tunnels` and `Leaves` answer
    // with nothing but a refusal, without which a holder of a board would take its removal for an outage.
    let open = ["/warren/notice/", "/warren/pair/", "/warren/tunnel/", "/warren/leaf/"];
    is_for_connecting(protocol) || open.iter().any(|start| protocol.as_ref().starts_with(start))
}

impl ShutOut {
    pub(super) fn open(kept: Option<&Kept>, faults: &FaultList) -> Self {
        if !HAS_REMOVAL {
            return ShutOut::default();
        }
        let path = |name| kept.map(|kept| kept.named(name));
        let (file, bytes) = StateFile::open(path(removed::FILE).as_deref(), removed::FILE_BYTES, faults);
        let (copy, copy_bytes) =
            StateFile::open_cache(path(removed::COPY_FILE).as_deref(), removed::FILE_BYTES, faults);
        let list = read(&file, bytes.as_deref(), copy_bytes.as_deref());
        let shut_out = ShutOut { list, file, copy, returned: Vec::new() };
        if bytes != copy_bytes {
            shut_out.save();
        }
        shut_out
    }

    pub(super) fn save(&self) {
        for file in [&self.file, &self.copy] {
            file.write(self.list.text().into_bytes());
        }
    }

    /// Waits until the files are written.
    pub(super) async fn flush(&self) {
        self.file.flush().await;
        self.copy.flush().await;
    }
}

/// Parses the contents of the file and its copy, and marks the file as damaged if its own are invalid.
fn read(file: &StateFile, bytes: Option<&[u8]>, copy: Option<&[u8]>) -> RemovedDevices {
    if bytes.is_some_and(|bytes| RemovedDevices::parse(bytes).1) {
        file.set_damaged();
    }
    RemovedDevices::from_files(bytes, copy)
}

impl Contacts {
    pub(in crate::node) fn removed(&self) -> &RemovedDevices {
        &self.shut_out.list
    }

    pub(in crate::node) fn removed_file(&self) -> &StateFile {
        &self.shut_out.file
    }

    /// Shuts a device out. Returns `false` if the list is full.
    pub(super) fn shut_out(&mut self, peer: PeerId, time: Timestamp, cx: &mut Context<'_>) -> bool {
        if !self.shut_out.list.add(peer, time.ms()) {
            return false;
        }
        logs::access(format_args!("the device {peer} is shut out"));
        self.shut_out.save();
        self.apply_removed(cx);
        // This ends the streams that are open already.
        self.paired.disconnect_soon(peer, Instant::now());
        true
    }

    /// Ends the removal of a device, or a restored node's doubt of it.
    pub(in crate::node) fn let_in(&mut self, peer: PeerId, cx: &mut Context<'_>) {
        let was_removed = self.removed().has(&peer);
        if !self.shut_out.list.let_in(&peer) {
            return;
        }
        logs::access(format_args!("the device {peer} is let in again"));
        self.shut_out.save();
        self.apply_removed(cx);
        if features::ROOMS.is_built && was_removed && cx.connections.table.has(&peer) {
            self.shut_out.returned.push(peer);
        }
    }

    /// Records an invitation that the user has made, so that it lets a removed device in again.
    pub(in crate::node) fn on_invited(&mut self, number: u32, cx: &mut Context<'_>) {
        if !self.shut_out.list.is_empty() {
            self.shut_out.list.add_invitation(number);
            self.shut_out.save();
            self.apply_removed(cx);
        }
    }

    /// Has the devices that were let in connect anew.
    pub(in crate::node) fn reconnect_returned(&mut self, now: Instant) {
        while let Some(peer) = self.shut_out.returned.pop() {
            self.paired.disconnect_soon(peer, now);
        }
    }

    /// Whether a removed device could run jobs here if it was let in again.
    pub(in crate::node) fn withholds_exec(&self, config: &Config, rooms: &dyn RoomMembers) -> bool {
        let removed = self.removed().peers();
        let (tunnels, _) = combine_permissions(config, self.paired.list());
        let mut grants = tunnels.grants.iter();
        grants.any(|(service, to)| service.is_exec() && removed.iter().any(|peer| rooms.includes(to, peer)))
    }

    /// Adds the devices in the file if it could not be read at the start, and has just become readable.
    pub(super) fn take_recovered_removals(&mut self, cx: &mut Context<'_>) {
        let ShutOut { list, file, .. } = &mut self.shut_out;
        let Some(bytes) = file.take_recovered() else { return };
        let in_force = list.text();
        let before = std::mem::replace(list, read(file, bytes.as_deref(), Some(in_force.as_bytes())));
        // A removal that only the copy has, or only the memory, has failed with the message that it was not stored.
        let _ = list.add_all(&before);
        for peer in list.peers().iter() {
            self.paired.disconnect_soon(*peer, Instant::now());
        }
        self.shut_out.save();
        self.apply_removed(cx);
    }

    /// Hands the list to the connections, the tunnels and the rooms.
    pub(super) fn apply_removed(&self, cx: &mut Context<'_>) {
        let peers = self.removed().peers();
        let behaviour = cx.swarm.behaviour_mut();
        if let Some(mesh) = behaviour.mesh_mut() {
            for (peer, connected) in
                cx.connections.table.peers.iter().filter(|(peer, _)| peers.contains(peer))
            {
                for id in connected.connections.keys() {
                    mesh.shut_out(peer, *id, Instant::now());
                }
            }
        }
        cx.tunnels.with(|tunnels| tunnels.set_removed(peers.clone()));
        let why = removed::REFUSAL.into();
        behaviour.streams.restrict_peers(peers, Restriction { allows: is_open_to_removed, why });
        cx.rooms.set_removed(self.removed());
        self.apply(cx);
    }
}
