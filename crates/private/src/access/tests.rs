use warren_model::limits::INVITATION_AGE;

use super::*;

const TIME: Timestamp = Timestamp::from_ms(1_790_000_000_000);

fn identity() -> Identity {
    let key = Keypair::generate_ed25519();
    Identity { peer: key.public().to_peer_id(), key }
}

/// A room with its founder.
fn found() -> (Identity, Access) {
    let own = identity();
    let access = Access::found(&"den".parse().expect("a name"), &own, TIME).expect("founds");
    (own, access)
}

/// A change by an owner, which takes it over itself.
fn change(owner: &Identity, access: &mut Access, change: &Change) -> Vec<u8> {
    let notice = access.change(change, owner, TIME).expect("an owner").expect("something changes");
    assert_ne!(access.update(&notice, owner).expect("valid"), Update::Nothing);
    notice
}

/// Invites a peer, which opens the room.
fn invite(owner: &Identity, access: &mut Access, role: Role) -> (Identity, Access) {
    let secret = access.invitation(role, TIME).expect("an owner");
    let notice = change(owner, access, &Change::Invite(secret.clone()));
    let guest = identity();
    let opened = Access::open(&notice, &guest, Some(secret.ticket())).expect("invited");
    assert!(secret.is_of(opened.owner()) && opened.id() == access.id());
    (guest, opened)
}

/// What `reader` makes of a message of `author`.
fn say(author: &Access, peer: &Identity, reader: &mut Access) -> Result<bool, FrameError> {
    let frame = author.seal(TIME, true, b"an envelope".to_vec())?;
    let opened = reader.read(Frame::read(&frame)?, Source::Topic)?;
    assert_eq!(opened.envelope, b"an envelope");
    assert_eq!(opened.topic, *author.topic());
    Ok(reader.admits(&peer.peer, opened.admission.as_ref(), TIME))
}

#[test]
fn an_invited_peer_speaks_at_once_and_is_listed_later() {
    let (owner, mut access) = found();
    let (guest, mut opened) = invite(&owner, &mut access, Role::Member);
    assert_eq!(say(&opened, &guest, &mut access), Ok(true));
    assert_eq!(say(&access, &owner, &mut opened), Ok(true));
    assert!(access.is_untidy(0) && !access.lists(&guest.peer));
    let notice = change(&owner, &mut access, &Change::Tidy);
    assert!(access.lists(&guest.peer) && !access.is_untidy(0));
    assert_eq!(opened.update(&notice, &guest), Ok(Update::State));
    assert!(opened.ticket().is_none(), "it has its own box now");
    assert!(!opened.is_owner());
}

#[test]
fn only_an_owner_gives_rights_to_a_newcomer_that_is_not_listed_yet() {
    let (owner, mut access) = found();
    let (member, mut of_member) = invite(&owner, &mut access, Role::Member);
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    of_member.update(access.notice(), &member).expect("valid");
    assert!(!access.grants(&guest.peer), "it has not shown its invitation");
    assert_eq!(
        (say(&opened, &guest, &mut access), say(&opened, &guest, &mut of_member)),
        (Ok(true), Ok(true))
    );
    assert!(access.grants(&guest.peer) && !of_member.grants(&guest.peer));
    change(&owner, &mut access, &Change::Remove(guest.peer));
    assert!(!access.grants(&guest.peer));
}

#[test]
fn who_was_not_invited_neither_opens_the_room_nor_speaks() {
    let (owner, mut access) = found();
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    let stranger = identity();
    assert_eq!(Access::open(access.notice(), &stranger, None).err(), Some(Denied::NotInvited));
    let other = found().1.invitation(Role::Member, TIME).expect("an owner");
    assert_eq!(
        Access::open(access.notice(), &stranger, Some(other.ticket())).err(),
        Some(Denied::NotInvited)
    );
    // A member gave it the key, but cannot admit it.
    assert_eq!(say(&opened, &stranger, &mut access), Ok(false));
    let admission = match &opened.view {
        View::Member(view) => view.admission.clone(),
        View::Keeper(_) => None,
    };
    assert!(access.admits(&guest.peer, admission.as_ref(), TIME));
    assert!(!access.admits(&stranger.peer, admission.as_ref(), TIME), "it is the guest's");
}

#[test]
fn a_removed_peer_reads_nothing_later_and_others_everything_earlier() {
    let (owner, mut access) = found();
    let (guest, mut opened) = invite(&owner, &mut access, Role::Member);
    let (friend, mut third) = invite(&owner, &mut access, Role::Member);
    say(&opened, &guest, &mut access).expect("reads");
    say(&third, &friend, &mut access).expect("reads");
    change(&owner, &mut access, &Change::Tidy);
    let before = access.seal(TIME, true, b"before".to_vec()).expect("seals");
    let notice = change(&owner, &mut access, &Change::Remove(guest.peer));
    assert_eq!(opened.update(&notice, &guest), Err(Denied::NotInvited));
    assert_eq!(
        third.update(&notice, &friend),
        Ok(Update::Key),
        "although it has missed the notice that lists it"
    );
    let after = Frame::read(&access.seal(TIME, true, b"after".to_vec()).expect("seals")).expect("valid");
    assert_eq!(opened.read(after.clone(), Source::Neighbour).err(), Some(FrameError::Unknown));
    assert_eq!(third.read(after, Source::Topic).expect("reads").envelope, b"after");
    let before = Frame::read(&before).expect("valid");
    assert_eq!(third.read(before.clone(), Source::Neighbour).expect("reads").envelope, b"before");
    assert_eq!(
        third.read(before, Source::Topic).err(),
        Some(FrameError::Unknown),
        "repeated into another epoch"
    );
    assert!(!access.admits(&guest.peer, None, TIME));
}

#[test]
fn a_rival_is_harmless_unless_it_lacks_a_member_or_brings_an_unknown_key() {
    let (owner, mut access) = found();
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    say(&opened, &guest, &mut access).expect("reads");
    change(&owner, &mut access, &Change::Tidy);
    let view = access.member_view().expect("a member");
    let mut rival = view.roster().clone();
    rival.past_secrets.push(view.ring.current().secret().to_vec());
    assert!(access.is_harmless_rival(&rival));
    let mut with_key = rival.clone();
    with_key.past_secrets.push(vec![7; 32]);
    assert!(!access.is_harmless_rival(&with_key));
    rival.members.retain(|member| member.peer != guest.peer.to_bytes());
    assert!(!access.is_harmless_rival(&rival));
}

#[test]
fn a_revoked_or_expired_invitation_opens_nothing() {
    let (owner, mut access) = found();
    let secret = access.invitation(Role::Member, TIME).expect("an owner");
    change(&owner, &mut access, &Change::Invite(secret.clone()));
    let expires = secret.expires();
    assert!(!access.is_untidy(expires - 1) && access.is_untidy(expires));
    change(&owner, &mut access, &Change::Revoke { keepers: false });
    let guest = identity();
    assert_eq!(Access::open(access.notice(), &guest, Some(secret.ticket())).err(), Some(Denied::NotInvited));
    assert!(access.change(&Change::Revoke { keepers: false }, &owner, TIME).expect("an owner").is_none());
}

#[test]
fn a_new_owner_changes_the_room_when_the_first_one_is_gone() {
    let (owner, mut access) = found();
    let (second, mut opened) = invite(&owner, &mut access, Role::Owner);
    assert!(opened.is_owner() && opened.is_untidy(0));
    let notice = change(&second, &mut opened, &Change::Tidy);
    assert!(opened.is_owner() && opened.ticket().is_none());
    assert_eq!(access.update(&notice, &owner), Ok(Update::Key), "the used invitation is closed");
    let (guest, plain) = invite(&second, &mut opened, Role::Member);
    assert_eq!(plain.change(&Change::Revoke { keepers: false }, &guest, TIME), Err(Denied::NotInvited));
}

#[test]
fn a_keeper_checks_what_it_cannot_read() {
    let (owner, mut access) = found();
    let (keeper, kept) = invite(&owner, &mut access, Role::Keeper);
    assert!(kept.is_keeper() && kept.topic() == access.topic());
    let frame =
        Frame::read(&access.seal(TIME, true, b"an envelope".to_vec()).expect("seals")).expect("valid");
    assert!(frame.clone().verify(kept.topic()).is_ok());
    assert_eq!(kept.read(frame, Source::Topic).err(), Some(FrameError::Keeper));
    assert_eq!(kept.seal(TIME, true, Vec::new()), Err(FrameError::Keeper));
    // Each proves to the other that it may have the history.
    let (one, other) = (kept.pass(&keeper.peer, &owner.peer), access.pass(&owner.peer, &keeper.peer));
    assert!(one.accepts(other.proof()) && other.accepts(one.proof()));
    assert!(!other.accepts(other.proof()), "a proof is for one direction");
    assert!(!access.pass(&owner.peer, &identity().peer).accepts(one.proof()), "and for one peer");
}

#[test]
fn what_two_owners_change_at_the_same_time_both_counts() {
    let (owner, mut access) = found();
    let (second, mut opened) = invite(&owner, &mut access, Role::Owner);
    let notice = change(&second, &mut opened, &Change::Tidy);
    access.update(&notice, &owner).expect("valid");
    let (guest, _) = invite(&owner, &mut access, Role::Member);
    let (other, third) = invite(&owner, &mut access, Role::Member);
    for peer in [&guest, &other] {
        let proof = keys_of_guest(&third, peer, &access);
        assert!(access.admits(&peer.peer, Some(&proof), TIME));
    }
    let notice = change(&owner, &mut access, &Change::Tidy);
    opened.update(&notice, &second).expect("valid");
    // Each removes another one, and does not know of the other.
    let one = access.change(&Change::Remove(guest.peer), &owner, TIME).expect("an owner").expect("changes");
    let two = opened.change(&Change::Remove(other.peer), &second, TIME).expect("an owner").expect("changes");
    access.update(&one, &owner).expect("valid");
    opened.update(&two, &second).expect("valid");
    let said = [access.seal(TIME, true, b"one".to_vec()), opened.seal(TIME, true, b"two".to_vec())];
    let mut sides = [(&owner, access), (&second, opened)];
    for turn in 0..4 {
        let notice = sides[(turn + 1) % 2].1.notice().clone();
        let (own, access) = &mut sides[turn % 2];
        access.update(&notice, own).expect("valid");
        if access.is_untidy(0) {
            change(own, access, &Change::Tidy);
        }
    }
    let [(_, access), (_, opened)] = sides;
    assert_eq!((access.topic(), access.is_untidy(0)), (opened.topic(), opened.is_untidy(0)));
    for access in [&access, &opened] {
        assert!(!access.lists(&guest.peer) && !access.lists(&other.peer) && access.lists(&owner.peer));
        for frame in &said {
            let frame = Frame::read(frame.as_ref().expect("sealed")).expect("valid");
            assert!(access.read(frame, Source::Neighbour).is_ok(), "both epochs are readable");
        }
    }
}

#[test]
fn a_guest_with_the_key_of_a_keeper_gives_nothing_away() {
    let (owner, mut access) = found();
    let (_, kept) = invite(&owner, &mut access, Role::Keeper);
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    let mut proof = keys_of_guest(&opened, &guest, &access);
    let keeper = PartyKeys::new(&kept.ticket().expect("it stays").seed).expect("a key");
    proof.seal = keeper.seal_key().to_vec();
    let invited = PartyKeys::new(&opened.ticket().expect("not listed yet").seed).expect("a key");
    let signed = Admission::signed(access.id(), &proof.seal, &guest.peer);
    proof.signature = invited.signer.sign(&signed).expect("signs");
    assert!(access.admits(&guest.peer, Some(&proof), TIME));
    let notice = Notice::read(&change(&owner, &mut access, &Change::Tidy)).expect("valid");
    let topic = notice.open(BoxContent::Topic, &keeper.seal_secret).expect("a keeper's box");
    assert_eq!(topic_of(&topic).expect("a topic"), *access.topic());
    assert_ne!(notice.open(BoxContent::Epoch, &keeper.seal_secret), Some(topic));
}

/// The proof of a peer that came by the same invitation as `guest`.
fn keys_of_guest(guest: &Access, peer: &Identity, room: &Access) -> Admission {
    let invited = PartyKeys::new(&guest.ticket.expect("not listed yet").seed).expect("a key");
    let member = PartyKeys::of_member(peer, room.id()).expect("a key");
    Admission::new(room.id(), &invited, &member, &peer.peer).expect("signs")
}

#[test]
fn a_removal_by_an_owner_that_left_counts_although_another_one_was_away() {
    let (owner, mut access) = found();
    let (second, mut opened) = invite(&owner, &mut access, Role::Owner);
    let notice = change(&second, &mut opened, &Change::Tidy);
    access.update(&notice, &owner).expect("valid");
    let (guest, _) = invite(&owner, &mut access, Role::Member);
    let (member, mut third) = invite(&owner, &mut access, Role::Member);
    for peer in [&guest, &member] {
        let proof = keys_of_guest(&third, peer, &access);
        assert!(access.admits(&peer.peer, Some(&proof), TIME));
    }
    let notice = change(&owner, &mut access, &Change::Tidy);
    opened.update(&notice, &second).expect("valid");
    third.update(&notice, &member).expect("valid");
    // The second owner removes the guest and is gone. The first one knows nothing of that, and changes the key later.
    let removal = change(&second, &mut opened, &Change::Remove(guest.peer));
    third.update(&removal, &member).expect("valid");
    let secret = access.invitation(Role::Member, TIME).expect("an owner");
    change(&owner, &mut access, &Change::Invite(secret));
    change(&owner, &mut access, &Change::Revoke { keepers: false });
    assert_eq!(third.update(&access.notice().clone(), &member), Ok(Update::Key));
    assert!(third.has_forks(), "the notice lacks the removal");
    assert!(access.lists(&guest.peer));
    access.add_offered_fork(&removal, &owner);
    assert!(access.is_untidy(0));
    let merged = change(&owner, &mut access, &Change::Tidy);
    assert!(!access.lists(&guest.peer) && access.lists(&member.peer));
    assert_eq!(third.update(&merged, &member), Ok(Update::Key));
    assert!(!third.has_forks(), "all is merged");
}

#[test]
fn a_newcomer_knows_when_its_invitation_no_longer_admits_it() {
    let (owner, mut access) = found();
    let (guest, mut opened) = invite(&owner, &mut access, Role::Member);
    let late = TIME.ahead(2 * INVITATION_AGE);
    assert!(
        opened.awaits_listing()
            && !opened.has_invitation_expired(TIME)
            && opened.has_invitation_expired(late)
    );
    say(&opened, &guest, &mut access).expect("reads");
    opened.update(&change(&owner, &mut access, &Change::Tidy), &guest).expect("valid");
    assert!(!opened.awaits_listing() && !opened.has_invitation_expired(late));
}

#[test]
fn a_place_that_is_taken_again_undoes_no_removal_and_the_notice_stays_readable() {
    let (owner, mut access) = found();
    let (gone, of_gone) = invite(&owner, &mut access, Role::Member);
    say(&of_gone, &gone, &mut access).expect("reads");
    let View::Member(view) = &mut access.view else { panic!("an owner") };
    let model = view.state.members[0].clone();
    for number in 0..limits::PRIVATE_MEMBERS - 2 + limits::PRIVATE_REMOVED - 1 {
        let (peer, is_removed) = (identity().peer.to_bytes(), number >= limits::PRIVATE_MEMBERS - 2);
        view.state.set_member(Member { peer, is_removed, ..model.clone() });
    }
    let (guest, mut opened) = invite(&owner, &mut access, Role::Member);
    assert_eq!(say(&opened, &guest, &mut access), Ok(false));
    let stale = access.notice().clone();
    opened.update(&change(&owner, &mut access, &Change::Remove(gone.peer)), &guest).expect("valid");
    assert_eq!(say(&opened, &guest, &mut access), Ok(true));
    access.add_offered_fork(&stale, &owner);
    change(&owner, &mut access, &Change::Tidy);
    assert!(access.lists_maximum());
    let entries = access.member_view().expect("an owner").state.members.len();
    assert_eq!(entries, limits::PRIVATE_MEMBERS + limits::PRIVATE_REMOVED);
    assert!(access.lists(&guest.peer) && !access.lists(&gone.peer));
}

#[test]
fn many_ended_invitations_leave_no_trace_that_returns() {
    let (owner, mut access) = found();
    let (second, mut opened) = invite(&owner, &mut access, Role::Owner);
    let notice = change(&second, &mut opened, &Change::Tidy);
    access.update(&notice, &owner).expect("valid");
    for _ in 0..PRIVATE_INVITATIONS + 20 {
        let secret = access.invitation(Role::Member, TIME).expect("an owner");
        change(&owner, &mut access, &Change::Invite(secret));
        change(&owner, &mut access, &Change::Revoke { keepers: false });
        assert!(!access.is_untidy(0), "nothing is left to merge");
    }
    opened.update(&access.notice().clone(), &second).expect("valid");
    assert!(!opened.is_untidy(0) && access.may_invite());
}

#[cfg(feature = "mainline")]
#[test]
fn relations_outlast_a_restart_and_a_new_key_but_no_removal() {
    use warren_model::relation::{Relation, With};

    let secret = |access: &Access, own: &Identity, with: With| {
        let mut all: Vec<Relation> = Vec::new();
        access.relations(own, &mut all);
        all.iter().find(|relation| relation.with == with).map(|relation| relation.secret)
    };
    let (owner, mut access) = found();
    let lasting_invitation = |access: &Access| {
        let mut secret = access.invitation(Role::Member, TIME).expect("an owner");
        let amendment = access.amend(&owner, TIME, &|_| None).expect("an owner");
        secret.seed = amendment.invitation_seed().expect("a key");
        secret
    };
    let invitation = lasting_invitation(&access);
    let notice = change(&owner, &mut access, &Change::Invite(invitation.clone()));
    let again = lasting_invitation(&access);
    assert_ne!(again.seed, invitation.seed);
    let guest = identity();
    let mut opened = Access::open(&notice, &guest, Some(invitation.ticket())).expect("invited");
    let restarted = Access::open(&notice, &owner, None).expect("a member");
    let of_guests = secret(&restarted, &owner, With::Guests);
    assert!(of_guests.is_some() && of_guests == secret(&opened, &guest, With::Host));

    assert_eq!(say(&opened, &guest, &mut access), Ok(true));
    opened.update(&change(&owner, &mut access, &Change::Tidy), &guest).expect("valid");
    change(&owner, &mut access, &Change::Revoke { keepers: false });
    assert_ne!(access.topic(), opened.topic());
    let of_pair = secret(&access, &owner, With::Peer(guest.peer));
    assert!(of_pair.is_some() && of_pair == secret(&opened, &guest, With::Peer(owner.peer)));
    assert_eq!(secret(&access, &owner, With::Guests), None);

    change(&owner, &mut access, &Change::Remove(guest.peer));
    assert_eq!(secret(&access, &owner, With::Peer(guest.peer)), None);
}

fn change_key(owner: &Identity, access: &mut Access) {
    let secret = access.invitation(Role::Member, TIME).expect("an owner");
    change(owner, access, &Change::Invite(secret));
    change(owner, access, &Change::Revoke { keepers: false });
}

/// Issues the current state again after an edit.
fn reissue(owner: &Identity, access: &mut Access, edit: impl FnOnce(&mut State)) {
    let view = access.member_view().expect("a member");
    let mut state = view.state.clone();
    edit(&mut state);
    let draft = Draft {
        room: &access.id,
        epoch: access.revision.epoch,
        time: access.after_revision(TIME),
        secret: view.ring.current().secret(),
        owners_secret: view.owners_secret.as_ref().expect("an owner"),
        state,
    };
    assert_eq!(access.update(&draft.issue().expect("issues"), owner), Ok(Update::State));
}

/// Issues the current state again as 0.7 does, which knows no older secrets.
fn drop_older_secrets(owner: &Identity, access: &mut Access) {
    reissue(owner, access, |state| state.older_secrets.clear());
}

fn restarted(own: &Identity, access: Access) -> Access {
    use crate::{
        known::{KnownRoom, RoomStatus},
        known_rooms::KnownRooms,
        stored,
    };

    let mut rooms = KnownRooms::default();
    rooms.insert("den".parse().expect("a name"), KnownRoom::new(RoomStatus::Open(Box::new(access))));
    stored::decode(&stored::encode(&rooms), own).rooms.into_readable().pop().expect("the room")
}

/// Counts the frames that a member accepts from any neighbour.
fn count_readable(access: &Access, frames: &[Vec<u8>]) -> usize {
    frames
        .iter()
        .filter(|data| access.read(Frame::read(data).expect("valid"), Source::Neighbour).is_ok())
        .count()
}

#[test]
fn a_lent_key_opens_stored_frames_but_none_that_just_any_peer_sends() {
    let (owner, mut access) = found();
    let data = access.seal(TIME, true, b"old".to_vec()).expect("seals");
    for _ in 0..=limits::PRIVATE_EPOCHS {
        change_key(&owner, &mut access);
    }
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    drop_older_secrets(&owner, &mut access);
    let mut member = Access::open(access.notice(), &guest, opened.ticket).expect("invited");
    let lend = |lender: &Access, is_own: bool| lender.lend_keys(&mut [(&data[..], is_own)].into_iter());
    let frame = || Frame::read(&data).expect("valid");
    assert!(!found().1.borrow_keys(&lend(&access, true)), "a stranger cannot decrypt the keys");
    assert!(member.has_lost_key(&data));
    assert!(member.borrow_keys(&lend(&access, false)));
    assert!(!member.has_lost_key(&data) && member.has_unknown_key(&data));
    let sources = [Source::Memory, Source::Neighbour, Source::FormerTopic, Source::Topic];
    assert_eq!(sources.map(|source| member.read(frame(), source).is_ok()), [true, false, false, false]);
    assert_eq!(member.read_borrowed(frame()).expect("readable").envelope, b"old");
    assert_eq!([true, false].map(|is_own| lend(&member, is_own).is_empty()), [false, true]);
}

#[test]
fn a_notice_opens_all_earlier_frames_of_its_room_and_no_others() {
    for (seed, changes) in (0..).zip([1, 33, warren_base::testing::effort(70, 300)]) {
        let mut random = fastrand::Rng::with_seed(seed);
        let (owner, mut access) = found();
        let (absent, mut returning) = invite(&owner, &mut access, Role::Member);
        say(&returning, &absent, &mut access).expect("reads");
        let other_room = found().1;
        let foreign = [other_room.seal(TIME, true, b"foreign".to_vec()).expect("seals")];
        // A lying member can lend any key to an owner.
        access.restore_borrowed(other_room.member_view().expect("a member").ring.current().secret());
        let mut frames = Vec::new();
        for _ in 0..changes {
            frames.push(access.seal(TIME, true, b"old".to_vec()).expect("seals"));
            change_key(&owner, &mut access);
            match random.u8(..10) {
                0 => access = restarted(&owner, access),
                1 => drop_older_secrets(&owner, &mut access),
                _ => {}
            }
        }
        let (guest, newcomer) = invite(&owner, &mut access, Role::Member);
        assert_eq!(returning.update(access.notice(), &absent), Ok(Update::Key));
        for (own, reader) in [(&guest, newcomer), (&absent, returning)] {
            assert_eq!(count_readable(&reader, &frames), changes);
            let reader = restarted(own, reader);
            assert_eq!([&frames[..], &foreign].map(|frames| count_readable(&reader, frames)), [changes, 0]);
        }
    }
}

#[test]
fn an_owner_lists_the_keys_that_it_has_stored_as_far_as_the_notice_has_space() {
    for (name_bytes, fits_all) in [(3, true), (limits::NOTICE_BYTES - 10_000, false)] {
        let (owner, mut access) = found();
        reissue(&owner, &mut access, |state| state.name = "n".repeat(name_bytes));
        let mut secrets = vec![0; limits::OLDER_SECRET_BYTES + 32];
        fastrand::Rng::with_seed(1).fill(&mut secrets);
        access.restore_secrets(&secrets);
        assert!(access.is_untidy(0));
        let notice = change(&owner, &mut access, &Change::Tidy);
        assert!(!access.is_untidy(0) && notice.len() <= limits::NOTICE_BYTES);
        let listed = &access.member_view().expect("a member").state.older_secrets;
        assert!(secrets.starts_with(listed) && listed.len() > 8000);
        assert_eq!(listed.len() == limits::OLDER_SECRET_BYTES, fits_all);
    }
}

#[test]
fn an_invitation_from_a_fast_clock_expires_a_week_after_the_clock_is_set() {
    let (owner, mut access) = found();
    let secret = access.invitation(Role::Member, TIME.ahead(100 * INVITATION_AGE)).expect("an owner");
    change(&owner, &mut access, &Change::Invite(secret));
    let notice = access.shorten_invitations(TIME).expect("it is too long");
    assert_eq!(access.update(&notice, &owner), Ok(Update::State));
    let end = seconds(TIME.ahead(INVITATION_AGE));
    assert!(!access.is_untidy(end - 1) && access.is_untidy(end));
    assert_eq!(access.shorten_invitations(TIME), None);
}

#[test]
fn a_newcomer_that_came_under_a_fast_clock_is_listed_once() {
    let (owner, mut access) = found();
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    let proof = opened.member_view().and_then(|view| view.admission.as_ref());
    assert!(access.admits(&guest.peer, proof, TIME.ahead(INVITATION_AGE / 2)));
    change(&owner, &mut access, &Change::Tidy);
    assert!(access.lists(&guest.peer) && !access.is_untidy(0));
}

#[test]
fn a_line_from_before_a_removal_counts_although_its_timestamp_is_hours_ahead() {
    let (owner, mut access) = found();
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    say(&opened, &guest, &mut access).expect("reads");
    let removal = TIME.ahead(52 * INVITATION_AGE);
    let notice = access.change(&Change::Remove(guest.peer), &owner, removal).expect("an owner");
    access.update(&notice.expect("a change"), &owner).expect("valid");
    let admitted = |lead| {
        let header = warren_model::envelope::Header { lead, ..Default::default() };
        access.admitted(&guest.peer, None, header.permission_time(removal.ahead(Duration::from_secs(20_000))))
    };
    assert_eq!([0, 19_999, 20_001, seconds(removal)].map(admitted), [false, false, true, false]);
}

#[test]
fn only_a_valid_frame_of_another_epoch_has_an_unknown_key() {
    let (own, other) = (found().1, found().1);
    let [known, unknown] = [&own, &other].map(|access| access.seal(TIME, true, Vec::new()).expect("seals"));
    assert_eq!([known, unknown, vec![1]].map(|data| own.has_unknown_key(&data)), [false, true, false]);
}

#[test]
fn a_guest_that_an_older_owner_has_listed_gets_the_name_of_its_invitation() {
    let (owner, mut access) = found();
    let (guest, opened) = invite(&owner, &mut access, Role::Member);
    say(&opened, &guest, &mut access).expect("reads");
    change(&owner, &mut access, &Change::Tidy);
    let View::Member(view) = &mut access.view else { panic!("an owner") };
    view.state.invitations[0].name = "ada/phone".into();
    assert!(access.is_untidy(0));
    change(&owner, &mut access, &Change::Tidy);
    assert!(
        access.name_of(&guest.peer).is_some_and(|name| name.looks_like("ada/phone")) && !access.is_untidy(0)
    );
    assert_eq!(Access::open(access.notice(), &identity(), opened.ticket).err(), Some(Denied::NotInvited));
}
