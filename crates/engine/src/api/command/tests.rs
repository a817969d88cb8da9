use warren_rooms::EventBus;

use super::*;
use crate::api::{Authority, Handle, Origin, Queued};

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
    for (may_grant, command, origin) in [
        (false, Command::Pair(None), None),
        (true, Command::Pair(None), Some(Origin::GrantingPage)),
        (true, Command::Peers, Some(Origin::Remote)),
        (true, reading(), None),
    ] {
        let page = handle.clone().with_authority(Authority::Page { may_grant, may_edit: true });
        let answer = smol::block_on(page.enqueue(command)).expect("it runs");
        assert_eq!(matches!(answer.try_recv(), Ok(Err(_))), origin.is_none());
        let queued = inbox.requests.recv(false);
        match smol::block_on(smol::future::poll_once(queued)).flatten() {
            Some(Queued::Command(request)) => assert_eq!(Some(request.origin), origin),
            _ => assert_eq!(origin, None),
        }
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
