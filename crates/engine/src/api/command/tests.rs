use warren_rooms::EventBus;

use super::*;
use crate::api::{Handle, Queued};

#[test]
#[cfg(feature = "pairing")]
fn only_a_page_that_may_grant_pairs_as_the_user_does() {
    let (handle, mut inbox) = Handle::new(EventBus::default());
    let reading = || {
        Command::File(
            FileCommand::Send { peer: PeerName::Id(PeerId::random()), path: "/".into() },
            UploadDetails::default(),
        )
    };
    assert!(!Command::Pair(None).is_allowed_remotely());
    for (may_grant, command, is_remote) in
        [(false, Command::Pair(None), true), (true, Command::Pair(None), false), (true, reading(), true)]
    {
        smol::block_on(handle.clone().with_may_grant(may_grant).enqueue_as(command, true)).expect("it runs");
        let Some(Queued::Command(request)) = smol::block_on(inbox.requests.recv(false)) else {
            panic!("no command")
        };
        assert_eq!(request.is_remote, is_remote);
    }
}

#[test]
fn what_the_list_does_not_name_is_closed() {
    let peer = || PeerName::Id(PeerId::random());
    assert!(
        !Command::File(
            FileCommand::Send { peer: peer(), path: "/etc/shadow".into() },
            UploadDetails::default()
        )
        .is_allowed_remotely()
    );
    assert!(!Command::Tunnel(TunnelCommand::Resolve(peer())).is_allowed_remotely());
    assert!(
        Command::Mute(peer()).is_allowed_remotely()
            && Command::File(FileCommand::List, UploadDetails::default()).is_allowed_remotely()
    );
}

#[test]
fn an_invitation_with_a_name_is_closed() {
    let invite = |name: &str| Command::Invite {
        room: None,
        role: None,
        name: name.parse().ok(),
        terms: Default::default(),
    };
    assert!(invite("").is_allowed_remotely());
    // Without private rooms, a name in an invitation has no effect.
    assert_eq!(invite("ada").is_allowed_remotely(), !features::PRIVATE.is_built);
}
