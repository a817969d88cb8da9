//! Owners that are apart, thieves and recoveries, among the services of several nodes in virtual time.

mod codes;
mod family;
mod forger;
mod forgeries;
mod restores;
mod returning;
mod stories;
mod terms;

use warren_model::invitation::secret::RoomId;

use self::family::{Family, room};
use super::*;
use crate::{access::NoticeBundle, lineage::Lineage};

const LAPTOP: usize = 0;
const PI: usize = 1;
const BOB: usize = 2;
const EVE: usize = 3;
const KEEPER: usize = 4;

fn family() -> Family {
    Family::new(&[Role::Owner, Role::Member, Role::Member, Role::Keeper])
}

#[test]
fn one_owner_removes_another_and_members_keepers_and_newcomers_follow() {
    let mut family = family();
    family.part(&[LAPTOP]);
    family.remove(PI, LAPTOP);
    family.settle();
    let guest = family.invite(PI, Role::Member, None).expect("an owner");
    // The laptop has not heard of it, and goes on under the former key.
    family.remove(LAPTOP, BOB);
    family.part(&[]);
    family.assert_together(&[PI, BOB, EVE, KEEPER, guest]);
    family.recover(guest, &[PI], &[]);
    family.settle();
    family.assert_together(&[BOB, EVE, KEEPER, guest]);
}

#[test]
fn a_member_that_knows_of_a_removal_holds_the_room_over_a_restart_until_an_owner_merges() {
    let mut family = family();
    let guest = family.invite(LAPTOP, Role::Member, None).expect("an owner");
    family.settle();
    family.part(&[LAPTOP, guest]);
    family.remove(PI, EVE);
    family.settle();
    family.revoke(LAPTOP);
    family.settle();
    family.part(&[LAPTOP, PI]);
    family.restore(BOB, &family.backup(BOB));
    for member in [BOB, guest] {
        let access = family.access(member).expect("a member");
        assert!(access.hold() == Some(Hold::Removal) && !access.grants(&family.peer(EVE)));
    }
    family.part(&[]);
    family.assert_together(&[LAPTOP, PI, BOB, KEEPER, guest]);
}

#[test]
fn a_key_that_shuts_a_device_out_is_not_lent_under_one_that_the_device_has() {
    let mut family = family();
    let guest = family.invite(LAPTOP, Role::Member, None).expect("an owner");
    family.settle();
    family.part(&[LAPTOP, guest]);
    family.remove(PI, EVE);
    family.settle();
    let frame = family.frame(BOB).expect("it writes");
    family.revoke(LAPTOP);
    family.settle();
    family.part(&[LAPTOP, PI]);
    let access = family.access(BOB).expect("a member");
    assert!(access.hold() == Some(Hold::Removal));
    // Only the author of a frame would add the secret to the topics for keepers.
    let lend = |is_own: bool| access.lend_keys(&mut [(&frame[..], is_own)].into_iter());
    assert_eq!(lend(true), lend(false));
}

#[test]
fn two_successions_suspend_all_rights_until_the_code_decides() {
    let mut family = family();
    family.part(&[LAPTOP]);
    family.remove(LAPTOP, PI);
    family.remove(PI, LAPTOP);
    family.part(&[]);
    let access = family.access(BOB).expect("a member");
    assert!(access.hold() == Some(Hold::Dispute) && !access.grants(&family.peer(EVE)));
    family.recover(PI, &[LAPTOP], &[]);
    family.settle();
    family.assert_together(&[PI, BOB, EVE, KEEPER]);
}

#[test]
fn the_code_undoes_what_a_thief_did_after_it_removed_the_other_owner() {
    let mut family = family();
    family.remove(LAPTOP, PI);
    family.settle();
    family.invite(LAPTOP, Role::Owner, None);
    family.remove(LAPTOP, BOB);
    family.settle();
    for at in [PI, BOB] {
        family.restore(at, &family.backup(at));
    }
    family.recover(PI, &[LAPTOP], &[]);
    family.settle();
    family.assert_together(&[PI, BOB, EVE, KEEPER]);
}

#[test]
fn a_removed_node_is_told_so_again_when_it_restarts_with_its_first_invitation() {
    for (role, by_code) in
        [Role::Member, Role::Owner].into_iter().flat_map(|role| [(role, false), (role, true)])
    {
        let mut family = family();
        // The invitation names a later key than the first, from which it cannot prove a recovery.
        family.remove(PI, LAPTOP);
        let guest = family.invite(PI, role, None).expect("an owner");
        family.settle();
        if by_code {
            family.recover(PI, &[], &[]);
        }
        family.remove(PI, guest);
        family.settle();
        let (first, time) = (family.secrets[guest].clone().expect("an invitation"), family.time(guest));
        for _ in 0..2 {
            assert!(family.nodes[guest].why_refused(&room()).is_some(), "{role:?}, {by_code}");
            family.restore(guest, &family.backup(guest));
            family.nodes[guest].redeem(&room(), &first, time).expect("a known room");
            family.settle();
        }
        let why = family.nodes[guest].why_refused(&room()).expect("a refusal");
        assert!(why.contains("'warren recover'"), "{role:?}, {by_code}: {why}");
        let time = family.time(PI);
        let new = family.nodes[PI]
            .invite_with_terms(&room(), Role::Member, None, Default::default(), time)
            .expect("an owner");
        family.nodes[guest].redeem(&room(), &new, time).expect("a known room");
        family.settle();
        family.assert_together(&[PI, BOB, EVE, KEEPER, guest]);
    }
}

#[test]
fn the_code_makes_a_new_machine_the_owner_and_pardons_whom_it_is_told_to() {
    let mut family = family();
    family.remove(LAPTOP, BOB);
    family.remove(LAPTOP, PI);
    let (new, code) = (family.add_node(), family.code.clone());
    family.nodes[new].open_by_code(&room(), &code).expect("a free name");
    family.join(new);
    family.settle();
    family.recover(new, &[LAPTOP], &[PI, BOB]);
    family.settle();
    family.assert_together(&[PI, BOB, EVE, KEEPER, new]);
    assert!(!family.backup(new).windows(16).any(|bytes| bytes == *code.seed));
}

#[test]
fn a_renewed_code_takes_the_place_of_the_old_one_at_every_member() {
    let mut family = family();
    let (old, time) = (family.code.clone(), family.time(PI));
    assert!(family.nodes[PI].propose_code(&room()).is_err());
    family.code = family.nodes[PI]
        .recover(&room(), &old, [&[], &[]], true, time)
        .expect("the code")
        .expect("a new one");
    family.settle();
    assert!(family.nodes[EVE].recover(&room(), &old, [&[], &[]], false, time).is_err());
    family.recover(BOB, &[EVE], &[]);
    family.settle();
    family.assert_together(&[LAPTOP, PI, BOB, KEEPER]);
}

#[test]
fn two_owners_that_remove_the_same_laptop_need_no_code() {
    let mut family = Family::new(&[Role::Owner, Role::Owner, Role::Member]);
    family.part(&[PI]);
    family.remove(PI, LAPTOP);
    family.remove(BOB, LAPTOP);
    family.part(&[]);
    family.assert_together(&[PI, BOB, EVE]);
}

#[test]
fn the_merge_of_an_owner_that_was_removed_during_a_recovery_needs_no_code() {
    let mut family = Family::new(&[Role::Owner, Role::Owner, Role::Member]);
    family.part(&[EVE, PI]);
    family.recover(EVE, &[], &[]);
    for removed in [PI, BOB] {
        family.remove(LAPTOP, removed);
        family.settle();
    }
    // The recovery's notice still lists Bob as an owner. He knows of the Pi's removal, and merges it as the laptop does.
    let (sent, _) = family.sent(EVE);
    for owner in [LAPTOP, BOB] {
        let news = NoticeBundle { notice: &sent.notice, lineage: &sent.lineage, ..NoticeBundle::default() };
        let event = family.nodes[owner].update(&room(), news).expect("a new notice");
        family.nodes[owner].on_update(&room(), event, None);
    }
    family.part(&[BOB, PI]);
    family.part(&[PI]);
    assert!(family.mergers.contains(&BOB));
    family.part(&[]);
    family.assert_together(&[LAPTOP, EVE]);
}

#[test]
fn a_succession_that_only_a_removed_owner_has_removes_nobody() {
    let mut family = Family::new(&[Role::Owner, Role::Owner, Role::Member]);
    family.part(&[LAPTOP]);
    family.remove(PI, LAPTOP);
    family.settle();
    family.remove(LAPTOP, BOB);
    family.part(&[]);
    for member in [PI, EVE] {
        let access = family.access(member).expect("a member");
        assert!(access.hold() == Some(Hold::Dispute) && access.lists(&family.peer(BOB)));
    }
}

#[test]
fn a_removed_owner_returns_as_a_member_by_a_new_invitation() {
    let mut family = family();
    family.remove(PI, LAPTOP);
    family.settle();
    let time = family.time(PI);
    let secret = family.nodes[PI]
        .invite_with_terms(&room(), Role::Member, None, Default::default(), time)
        .expect("an owner");
    family.nodes[LAPTOP].redeem(&room(), &secret, time).expect("a new invitation");
    family.settle();
    family.assert_together(&[LAPTOP, PI, BOB, EVE, KEEPER]);
    assert!(family.access(LAPTOP).is_some_and(|access| !access.is_owner()));
}

#[test]
fn the_roster_names_devices_and_remembers_the_absent_over_a_restart() {
    let mut family = family();
    family.revoke(LAPTOP);
    for name in ["ada", "ada/phone"] {
        family.invite(LAPTOP, Role::Member, Some(name));
    }
    family.settle();
    family.part(&[BOB]);
    family.restore(BOB, &family.backup(BOB));
    let roster = family.nodes[BOB].roster(&room()).expect("a member");
    let device = |at| roster.devices.iter().find(|device| device.peer == family.peer(at)).expect("listed");
    assert_eq!(
        [5, 6].map(|at| device(at).name.as_ref().expect("named").to_string()),
        ["ada/n5", "ada/phone"]
    );
    assert_eq!([PI, EVE, KEEPER].map(|at| device(at).role), [Role::Owner, Role::Member, Role::Keeper]);
    assert!(device(EVE).last_seen.is_some() && device(EVE).nick == "n3".parse().ok());
    let open: Vec<_> =
        roster.invitations.iter().filter_map(|open| Some(open.name.as_ref()?.to_string())).collect();
    assert_eq!(open, ["ada"], "an invitation for one device works once");
}

#[test]
fn a_newcomer_has_its_persons_name_while_no_owner_is_online() {
    let mut family = family();
    let guest = family.invite(PI, Role::Member, Some("ada")).expect("an owner");
    family.part(&[guest]);
    family.part(&[LAPTOP, PI]);
    let (access, peer) = (family.access(BOB).expect("a member"), family.peer(guest));
    assert!(!access.lists(&peer) && access.name_of(&peer).is_some_and(|name| name.is_of("ada")));
}

#[test]
fn a_guest_that_leaves_at_once_is_listed_all_the_same() {
    let mut family = Family::new(&[]);
    let guest = family.invite(LAPTOP, Role::Member, None).expect("an owner");
    let peer = family.peer(guest);
    while family.access(LAPTOP).is_some_and(|access| !access.has_entry_for(&peer)) {
        family.step();
    }
    family.nodes[LAPTOP].on_alone(&room(), Instant::now());
    family.part(&[guest]);
    assert!(family.access(LAPTOP).is_some_and(|access| access.lists(&peer)));
}

#[test]
fn a_guest_that_no_notice_lists_brings_a_removal_to_the_other_owner() {
    let mut family = family();
    let guest = family.invite(PI, Role::Member, None).expect("an owner");
    family.part(&[guest]);
    family.sides[PI] = 2;
    family.sides[BOB] = 2;
    family.remove(PI, EVE);
    family.settle();
    family.sides[BOB] = family.sides[guest];
    family.settle();
    family.remove(LAPTOP, BOB);
    family.part(&[PI, BOB]);
    let access = family.access(guest).expect("a member");
    assert!(access.hold().is_none() && !access.lists(&family.peer(EVE)) && !access.lists(&family.peer(BOB)));
}
