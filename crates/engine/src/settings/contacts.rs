//! The contacts and permissions ([`Permission`]s) that a node stores, and the format of their file.
//!
//! This module only converts between the list and its text. `contacts.rs` changes the list and writes
//! it.
//!
//! ```text
//! warren contacts 1
//! contact NAME PEER SECRET ADDRESS...     the secret in base64url
//! former NAME PEER
//! allow RIGHT GRANTEE
//! named RIGHT PEER ROOM NAME              valid while the peer has that name; one line for each room that gives it
//! until END LEFT LINE                     an `allow` or `named` line that expires; see `expiry.rs`
//! until 0 0 allow RIGHT GRANTEE           a permission that has expired
//! ```

use libp2p::{Multiaddr, PeerId};
use warren_base::base64;
use warren_model::{
    Nick, PeerName, Permission,
    grantee::Grantee,
    limits::{GRANTS, NICK_BYTES, PEER_ID_CHARS},
    names::look_of,
    naming::Naming,
    redaction::excerpt,
};

use super::expiry::Expiry;
use crate::{limits, logs};

const HEADER: &str = "warren contacts 1\n";

/// The start of the line of a permission that has expired.
const EXPIRED: &str = "until 0 0 allow ";

/// Maximum number of expired permissions that are remembered. They only explain a refusal, so the oldest one
/// is forgotten.
pub(crate) const EXPIRED_GRANTS: usize = 32;

/// The content of the file.
#[derive(Default)]
pub struct ContactList {
    /// At most [`limits::CONTACTS`] contacts, whose names do not look alike.
    pub contacts: Vec<Contact>,
    /// The names of contacts that were renamed or removed, the oldest first. A configuration may still use
    /// such a name, and that must not keep the node from starting.
    pub former: Vec<(Nick, PeerId)>,
    /// The permissions, which take at most [`limits::GRANTS`] lines of the file.
    pub permissions: Vec<Grant>,
    /// The permissions that have expired, and were neither granted again nor revoked. The oldest is first.
    pub expired: Vec<(Grantee, Permission)>,
}

/// A stored permission.
#[derive(Clone)]
pub struct Grant {
    /// Who gets the permission.
    pub to: Grantee,
    pub permission: Permission,
    /// If the permission was given to a name in a roster: that name in each room that had it. The permission
    /// is valid only while all of these rooms give the peer its name. Otherwise an operator that one room has
    /// removed could keep reading that room through this node.
    pub namings: Vec<Naming>,
    /// Whether the permission is suspended because one of `namings` is not known to be true at present. A new
    /// or loaded grant with namings is suspended until they are checked. This is not stored.
    pub is_paused: bool,
    pub expiry: Option<Expiry>,
}

impl Grant {
    pub fn new(to: Grantee, permission: Permission, namings: Vec<Naming>) -> Self {
        Grant { to, permission, is_paused: !namings.is_empty(), namings, expiry: None }
    }
}

/// A peer that the user has paired with and named.
pub struct Contact {
    pub name: Nick,
    pub peer: PeerId,
    /// A secret that only the two nodes have, and by which they find each other.
    pub secret: [u8; 32],
    /// The last known addresses of the peer.
    pub addrs: Vec<Multiaddr>,
}

impl ContactList {
    /// Parses the file. Also returns whether it is damaged: a line was skipped, or the last line is
    /// incomplete.
    pub fn parse(bytes: &[u8]) -> (Self, bool) {
        let mut list = ContactList::default();
        let mut is_damaged = false;
        let text = warren_base::text_input::decode(bytes);
        let last_line_number = text.split('\n').count();
        for (number, line) in
            warren_base::text_input::entries(&text).filter(|(_, line)| *line != HEADER.trim_end())
        {
            // A last line without a line end may be truncated. If it grants to `room NAME`, it may then name
            // the wrong room, so it is skipped. Any other line is complete if it can be parsed.
            let lacks_line_end = number == last_line_number;
            let may_name_wrong_room = lacks_line_end && line.contains(" room ");
            let is_added = !may_name_wrong_room && list.add_line(line).is_some();
            let why = match (is_added, lacks_line_end) {
                (true, false) => continue,
                (true, true) => "has no line end, so the file may be cut short",
                (false, true) => "has no line end, and is left out",
                (false, false) => "is no contact, former name or permission, and is left out",
            };
            logs::warn!("line {number} of the file of contacts {why}");
            is_damaged = true;
        }
        (list, is_damaged)
    }

    /// Returns the content of the file.
    pub fn text(&self) -> String {
        let mut text = String::from(HEADER);
        for Contact { name, peer, secret, addrs } in &self.contacts {
            text += &format!("contact {name} {peer} {}", base64::encode_url(secret));
            for addr in addrs.iter().filter(|addr| fits_in_one_word(addr)) {
                text += &format!(" {addr}");
            }
            text.push('\n');
        }
        for (name, peer) in &self.former {
            text += &format!("former {name} {peer}\n");
        }
        for Grant { to, permission, namings, expiry, .. } in &self.permissions {
            // The expiry is part of the line, so that neither damage nor an older release can drop it alone.
            let until = expiry.as_ref().map(|expiry| format!("until {expiry} ")).unwrap_or_default();
            if namings.is_empty() {
                text += &format!("{until}allow {permission} {to}\n");
            }
            for naming in namings {
                text += &format!("{until}named {permission} {naming}\n");
            }
        }
        for (to, permission) in &self.expired {
            text += &format!("{EXPIRED}{permission} {to}\n");
        }
        text
    }

    /// Remembers that a permission has expired.
    pub(crate) fn add_expired(&mut self, grantee: Grantee, permission: Permission) {
        if self.expired.len() == EXPIRED_GRANTS {
            self.expired.remove(0);
        }
        self.expired.push((grantee, permission));
    }

    /// Returns a grantee as the log calls it: with its name, if it is a contact.
    pub fn label(&self, grantee: &Grantee) -> String {
        match self.contacts.iter().find(|contact| Grantee::Peer(contact.peer) == *grantee) {
            Some(contact) => format!("{} ({grantee})", contact.name),
            None => grantee.to_string(),
        }
    }

    /// Returns how many lines of the file the permissions take.
    pub(crate) fn grant_line_count(&self) -> usize {
        self.permissions.iter().map(|grant| grant.namings.len().max(1)).sum()
    }

    pub(crate) fn grants_to(&self, grantee: &Grantee) -> impl Iterator<Item = &Grant> {
        self.permissions.iter().filter(move |grant| grant.to == *grantee)
    }

    pub fn get(&self, peer: &PeerId) -> Option<&Contact> {
        self.contacts.iter().find(|contact| contact.peer == *peer)
    }

    /// Returns the contact whose name looks like `name`.
    pub fn called(&self, name: &Nick) -> Option<&Contact> {
        let look = look_of(name);
        self.contacts.iter().find(|contact| look_of(&contact.name) == look)
    }

    /// Returns the name of a peer that is a contact.
    pub fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        self.get(peer).map(|contact| contact.name.clone())
    }

    /// Returns the peer that most recently gave up a name that looks like `name`.
    pub fn peer_by_former_name(&self, name: &Nick) -> Option<PeerId> {
        let look = look_of(name);
        self.former.iter().rfind(|(other, _)| look_of(other) == look).map(|(_, peer)| *peer)
    }

    /// Adds the entry of one line. Returns `None` if the line is invalid or exceeds a limit.
    fn add_line(&mut self, line: &str) -> Option<()> {
        // A comment needs spaces around its `#`, since a room's name may begin with that character.
        let line = line.split_once(" # ").map_or(line, |(before, _)| before.trim_end());
        if let Some(rest) = line.strip_prefix(EXPIRED) {
            let (permission, grantee) = rest.split_once(' ')?;
            self.add_expired(grantee.parse().ok()?, permission.parse().ok()?);
            return Some(());
        }
        let (kind, rest) = line.split_once(' ')?;
        let (word, rest) = rest.split_once(' ')?;
        if kind == "until" {
            let (left, grant) = rest.split_once(' ')?;
            return self.add_grant(grant, Some(Expiry::parse(word, left)?));
        }
        if kind == "allow" || kind == "named" {
            return self.add_grant(line, None);
        }
        let mut words = rest.split(' ');
        let name = name(word).ok()?;
        let Ok(PeerName::Id(peer)) = words.next()?.parse() else { return None };
        match kind {
            "former" if self.former.len() < limits::CONTACTS => self.former.push((name, peer)),
            "contact" if self.contacts.len() < limits::CONTACTS => {
                let secret = base64::decode_url(words.next()?)?.try_into().ok()?;
                let addrs = words
                    .filter_map(|addr| addr.parse().ok())
                    .filter(fits_in_one_word)
                    .take(limits::CONTACT_ADDRESSES);
                self.contacts.push(Contact { name, peer, secret, addrs: addrs.collect() });
            }
            _ => return None,
        }
        Some(())
    }

    /// Adds the permission of an `allow` or `named` line.
    fn add_grant(&mut self, line: &str, expiry: Option<Expiry>) -> Option<()> {
        let (kind, rest) = line.split_once(' ')?;
        let (permission, rest) = rest.split_once(' ')?;
        let permission = permission.parse().ok()?;
        let (to, naming) = match kind {
            _ if self.grant_line_count() >= GRANTS => return None,
            "allow" => (rest.parse().ok()?, None),
            "named" => Naming::parse(rest).map(|naming| (Grantee::Peer(naming.peer), Some(naming)))?,
            _ => return None,
        };
        match self.permissions.iter_mut().find(|grant| grant.to == to && grant.permission == permission) {
            Some(grant) if naming.is_some() => grant.namings.extend(naming),
            _ => {
                self.permissions.push(Grant { expiry, ..Grant::new(to, permission, Vec::from_iter(naming)) })
            }
        }
        Some(())
    }
}

/// Parses the name of a contact. The name has to remain a single word where users write it: in `me@NAME`, in
/// `NAME:22`, and in the rules of options such as `--allow-files`. It must not look like an option of a
/// command.
///
/// # Errors
/// A sentence that quotes the word and says what a name consists of.
pub fn name(word: &str) -> Result<Nick, String> {
    let is_valid = word.chars().all(is_in_name) && !word.starts_with(['-', '.']);
    if is_valid && let Ok(name) = word.parse() {
        return Ok(name);
    }
    let word = excerpt(word, PEER_ID_CHARS);
    let max_bytes = NICK_BYTES;
    Err(format!(
        "'{word}' cannot be the name of a contact: use one word of up to {max_bytes} letters, digits and -_."
    ))
}

/// Whether the name of a contact may contain a character.
pub(crate) fn is_in_name(c: char) -> bool {
    // The ellipsis is excluded because frontends show a peer as "ada (…RzfL4S)".
    matches!(c, '-' | '_' | '.') || !(c.is_ascii_punctuation() || c.is_whitespace() || c == '…')
}

/// Whether an address can be written as one word of a line. Not every `Multiaddr` can: it may be empty, and
/// its host name may contain any character.
fn fits_in_one_word(addr: &Multiaddr) -> bool {
    !addr.is_empty() && !addr.to_string().contains(|c: char| c.is_whitespace() || c.is_control())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_line_costs_only_itself() {
        let (pi, old, secret) = (PeerId::random(), PeerId::random(), base64::encode_url(&[7; 32]));
        let text = format!(
            "{HEADER}contact büro {pi} {secret} /ip4/192.0.2.1/tcp/1\nformer nas {old}\n\
            allow 53/udp {pi}\nallow 192.168.1.9:80 {old}\nallow files room family\n\
            until 1800000000000 5000 allow 192.168.1.0/24 {pi}\nuntil 0 0 allow 22 room family\n"
        );
        for (damage, is_damaged) in [
            (String::new(), false),
            ("allow operator room fam".into(), true),
            (format!("until 1800000000000 soon allow 22 {pi}\n"), true),
            (format!("contact eve {old} AAAA\n"), true),
            (format!("contact e:ve {old} {secret}\nallow all {old}\n\u{fffd}\n"), true),
        ] {
            let (list, found) = ContactList::parse((text.clone() + &damage).as_bytes());
            assert_eq!((list.text(), found), (text.clone(), is_damaged), "{damage}");
        }
    }

    #[test]
    fn the_file_may_be_saved_by_any_editor() {
        let text = format!("{HEADER}allow files room #den\nallow 22 {}\n", PeerId::random());
        let edited = format!("\u{feff}{}", text.replace('\n', " \r\n\r\n# a note\r\n"));
        let wide: Vec<u8> = edited.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, is_doubted) in
            [(edited.as_bytes(), false), (&wide, false), (text.trim_end().as_bytes(), true)]
        {
            let (list, is_damaged) = ContactList::parse(bytes);
            assert_eq!((list.text(), is_damaged), (text.clone(), is_doubted));
        }
    }

    #[test]
    fn an_address_is_one_word_of_its_line() {
        let text =
            format!("{HEADER}contact pi {} {} /ip4/192.0.2.1/tcp/1\n", PeerId::random(), "A".repeat(43));
        let (mut list, _) = ContactList::parse(text.replace(" /ip4", "   /ip4").as_bytes());
        assert_eq!(list.contacts[0].addrs.len(), 1);
        list.contacts[0].addrs.extend(["", "/dns/a\nallow files room den"].map(warren_base::testing::addr));
        assert_eq!(list.text(), text);
    }

    #[test]
    fn a_name_is_one_word_that_no_command_takes_for_something_else() {
        for word in ["pi", "Büro-2", "nas.home", "_"] {
            assert_eq!(name(word).map(|name| name.to_string()).as_deref(), Ok(word));
        }
        for word in ["", " pi", "my pi", "me@pi", "pi:22", "-oX", "a\nb", "a…b", "$(id)", &"x".repeat(33)] {
            assert!(name(word).is_err_and(|why| why.contains(&format!("'{word}'"))), "{word}");
        }
    }

    #[test]
    fn a_permission_is_written_as_the_user_gives_it() {
        for text in ["22", "53/udp", "[::1]:80", "files", "operator", "exec"] {
            assert_eq!(
                text.parse::<Permission>().map(|permission| permission.to_string()).as_deref(),
                Ok(text)
            );
        }
        for text in ["", "0", "65536", "ssh", "/control"] {
            assert!(
                text.parse::<Permission>().is_err_and(|why| why.contains(&format!("'{text}'"))),
                "{text}"
            );
        }
    }
}
