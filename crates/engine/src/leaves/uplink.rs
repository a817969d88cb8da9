//! What a leaf stores about its hub, in the state file `hub`. The file has this format:
//!
//! ```text
//! warren hub 1
//! invitation warren:plant?p&a=...
//! name cellar          once the hub has accepted the name
//! history on           the leaf has run with a history on disk
//! removal dGhlIHBy...  the hub's proof that it has removed the leaf
//! naming cHJvb2Yg...   the hub's proof that its user has given the leaf its name
//! former 3fa2c01b      the ID of an invitation that the leaf has replaced
//! address /ip4/...     an address that the hub has announced, the latest first
//! ```

use std::path::Path;

use libp2p::{Multiaddr, PeerId};
use warren_base::{base64, faults::FaultList, store::StateFile, text_input};
use warren_model::{Invitation, Nick, invitation::terms::InvitationId};
use warren_net::internal::{limits::ADDRESS_BYTES, scope::peer_of};
use warren_private::invitation_id;

use super::{hub::REMOVAL_BYTES, limits};

/// Maximum number of addresses that a leaf stores besides those of its invitation. A hub with two transports
/// and two IP versions has four, so this covers both locations of a hub that moves.
const HUB_ADDRESSES: usize = 8;

/// Maximum size of the file `hub`, which has an invitation, the hub's addresses and the IDs of former
/// invitations.
const UPLINK_BYTES: u64 = 8 * 1024;

const HEADER: &str = "warren hub 1";

/// A leaf's record of its hub, and the file that stores it.
#[derive(Default)]
pub struct Uplink {
    pub(super) file: StateFile,
    /// The hub and its invitation, or `None` if this node is not a leaf.
    pub(super) hub: Option<(PeerId, Invitation)>,
    /// The name under which the hub has enrolled this leaf.
    pub(super) name: Option<Nick>,
    /// Whether the leaf has run with a history on disk. If such a leaf is started without that history, as
    /// for a single shell command, it does not contact the hub. It would acknowledge the hub's messages and
    /// then forget them.
    pub(super) has_history: bool,
    /// The hub's proof that it has removed this leaf.
    pub(super) removal: Option<[u8; REMOVAL_BYTES]>,
    /// The hub's proof of this leaf's [name](super::naming), or empty.
    pub(super) naming: Vec<u8>,
    /// The invitations that this leaf has replaced. An outdated configuration must not move it back to them.
    former: Vec<InvitationId>,
    /// Addresses that the hub has announced, and that the invitation lacks.
    announced: Vec<Multiaddr>,
}

impl Uplink {
    pub(super) fn open(path: Option<&Path>, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open(path, UPLINK_BYTES, faults);
        let mut uplink = Uplink { file, ..Uplink::default() };
        uplink.load(bytes);
        uplink
    }

    pub(super) fn load(&mut self, bytes: Option<Vec<u8>>) {
        if bytes.is_some_and(|bytes| !self.read(&bytes)) {
            self.file.set_damaged();
        }
    }

    /// Parses a file and applies its entries. Returns whether every message was valid.
    pub fn read(&mut self, bytes: &[u8]) -> bool {
        text_input::read_lines(bytes, HEADER, &mut |line| self.read_line(line))
    }

    fn read_line(&mut self, line: &str) -> Option<()> {
        match line.split_once(' ')? {
            ("invitation", text) => {
                let invitation = text.parse().ok()?;
                self.hub = Some((hub_of(&invitation)?, invitation));
            }
            ("name", name) => self.name = Some(name.parse().ok()?),
            ("history", "on") => self.has_history = true,
            ("removal", proof) => self.removal = Some(base64::decode_url(proof)?.try_into().ok()?),
            ("naming", proof) => self.naming = base64::decode_url(proof)?,
            ("former", id) => self.former.push(InvitationId::parse(id)?),
            ("address", addr) => self.announced.push(addr.parse().ok()?),
            _ => return None,
        }
        Some(())
    }

    /// Returns the content of the file.
    pub(super) fn text(&self) -> String {
        let mut text = format!("{HEADER}\n");
        text.extend(self.hub.iter().map(|(_, invitation)| format!("invitation {invitation}\n")));
        text.extend(self.name.iter().map(|name| format!("name {name}\n")));
        text.extend(self.has_history.then_some("history on\n"));
        text.extend(self.removal.map(|proof| format!("removal {}\n", base64::encode_url(&proof))));
        if !self.naming.is_empty() {
            text += &format!("naming {}\n", base64::encode_url(&self.naming));
        }
        text.extend(self.former.iter().map(|id| format!("former {id}\n")));
        text.extend(self.announced.iter().map(|addr| format!("address {addr}\n")));
        text
    }

    /// Returns all known addresses of the hub.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &Multiaddr> {
        self.hub.iter().flat_map(|(hub, invitation)| {
            let announced = self.announced.iter().filter(|addr| peer_of(addr) == Some(*hub));
            invitation.addrs.iter().chain(announced.take(HUB_ADDRESSES))
        })
    }

    /// Remembers the addresses that the hub announces, which are given best first. To spare the flash, only a
    /// new address causes a write.
    pub(super) fn learn_addresses(&mut self, addrs: impl Iterator<Item = Multiaddr>) {
        let Some((hub, invitation)) = &self.hub else { return };
        let mut current_addrs = Vec::new();
        for addr in addrs.filter_map(|addr| addr.with_p2p(*hub).ok()) {
            let fits_file =
                addr.len() <= ADDRESS_BYTES && addr.to_string().chars().all(|c| c.is_ascii_graphic());
            if fits_file && !invitation.addrs.contains(&addr) && !current_addrs.contains(&addr) {
                current_addrs.push(addr);
            }
        }
        current_addrs.truncate(HUB_ADDRESSES);
        if current_addrs.iter().any(|addr| !self.announced.contains(addr)) {
            self.announced.retain(|addr| !current_addrs.contains(addr));
            self.announced.splice(..0, current_addrs);
            self.announced.truncate(HUB_ADDRESSES);
            self.save();
        }
    }

    pub(super) fn save(&self) {
        self.file.write(self.text().into_bytes());
    }

    /// Whether this leaf has replaced `invitation` by another one.
    pub(super) fn has_moved_from(&self, invitation: &Invitation) -> bool {
        id_of(invitation).is_some_and(|id| self.former.contains(&id))
    }

    /// Replaces the hub and its invitation, and saves the file.
    pub(super) fn set(&mut self, hub: PeerId, invitation: Invitation) {
        let id = id_of(&invitation);
        if let Some((old_hub, old)) = self.hub.replace((hub, invitation)) {
            self.former.splice(..0, id_of(&old));
            if old_hub != hub {
                self.name = None;
                self.removal = None;
                self.naming.clear();
                self.announced.clear();
            }
        }
        self.former.retain(|former| Some(*former) != id);
        self.former.truncate(limits::INVITATIONS);
        self.save();
    }
}

/// Returns the hub of an invitation for leaves: the peer among the invitation's addresses that its secret
/// identifies as the inviter.
pub fn hub_of(invitation: &Invitation) -> Option<PeerId> {
    let secret = invitation.secret.as_ref().filter(|secret| secret.is_leaf)?;
    invitation.addrs.iter().filter_map(peer_of).find(|peer| secret.is_of(&peer.to_bytes()))
}

fn id_of(invitation: &Invitation) -> Option<InvitationId> {
    invitation_id(invitation.secret.as_ref()?).ok()
}
