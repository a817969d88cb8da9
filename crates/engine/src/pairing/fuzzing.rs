//! What `tests/fuzz` sends to the host of a pairing, as a guest that has the code.

use std::{io, sync::Arc};

use futures::io::AllowStdIo;
use libp2p::Multiaddr;
use prost::Message as _;
use smol::future::block_on;
use warren_base::base64;
use warren_model::{Nick, Permission, code::Code, invitation::Invitation};
use warren_net::internal::fuzzing::{Script, parsed, peer, script};

use super::wire::{self, LocalEnd};

/// Sends the input without a proof, and behind a valid one. Then it reads the lines of the greeting.
///
/// # Panics
/// If a stranger is admitted, or a permission or an invitation changes when it is written and read again.
pub fn guest(input: &[u8]) -> bool {
    let end = LocalEnd::new(&Code::new([1; _]), "host".into());
    let (peers, ends) = ([peer(1), peer(2)], &[Arc::downgrade(&end)]);
    for is_host in [false, true] {
        assert!(block_on(wire::exchange(&mut script(input), is_host, peers, ends)).is_err());
    }
    let mut stream = AllowStdIo::new(Guest(script(&[&[0; 64], input].concat()).into_inner(), &end));
    let Ok(met) = block_on(wire::exchange(&mut stream, true, peers, ends)) else { return false };
    assert!(met.greeting.len() <= wire::PAIRING_GREETING_BYTES);
    let mut lines = met.greeting.split('\n');
    let [nick, permissions, invitation] = [(); 3].map(|()| lines.next().unwrap_or_default());
    for permission in permissions.split(' ').filter_map(|word| word.parse::<Permission>().ok()) {
        assert!(
            permission.to_string().parse().is_ok_and(|again: Permission| again == permission),
            "{permission}"
        );
    }
    let Ok(invitation) = invitation.parse::<Invitation>() else { return false };
    let text = invitation.to_string();
    assert_eq!(text.parse::<Invitation>().ok().map(|again| again.to_string()), Some(text));
    nick.parse::<Nick>().is_ok()
}

/// Its script begins with a nonce of zeros, and with room for the proof.
struct Guest<'a>(Script, &'a LocalEnd);

impl io::Read for Guest<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Guest(Script { unread, told }, end) = self;
        if unread.position() == 32 {
            let transcript = [&peer(1).to_bytes()[..], told, &peer(2).to_bytes(), &[0; 32]].concat();
            unread.get_mut()[32..64].copy_from_slice(&end.derive("guest", &transcript));
        }
        unread.read(buffer)
    }
}

impl io::Write for Guest<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub fn samples() -> Vec<Vec<u8>> {
    let addr: Multiaddr = parsed(&format!("/ip4/192.0.2.1/tcp/4001/p2p/{}", peer(2)));
    let addr = base64::encode(addr.as_ref()).replace('+', "-").replace('/', "_").replace('=', "");
    let greeting = format!("ada\nfiles 22 53/udp\nwarren:d%C3%A9n?a={addr}");
    vec![greeting.encode_length_delimited_to_vec()]
}
