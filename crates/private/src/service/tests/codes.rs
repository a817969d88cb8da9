//! Recovery codes: wrong links, replaced codes, and rooms as 0.4 has left them.

use prost::Message as _;
use warren_model::derivation::signer;

use super::{
    forger::{INTRUDER, Sent, intruder, key_of},
    *,
};
use crate::{keys::CodeKeys, notice::State};

/// The founder's notice as 0.4 writes it: without the lineage, and sealed to `code`.
fn old_notice(family: &Family, code: &[u8]) -> Vec<u8> {
    let (forger, state) = (family.forger(LAPTOP), family.sent(LAPTOP).1);
    forger.notice(State { lineage: Vec::new(), code_key: code.into(), ..state }, forger.secrets[0]).encode()
}

fn access_mut(family: &mut Family, at: usize) -> &mut Access {
    family.nodes[at].rooms.get_mut(&room()).and_then(KnownRoom::last_access_mut).expect("an open room")
}

fn machine_with_code(family: &mut Family) -> usize {
    let (new, code) = (family.add_node(), family.code.clone());
    family.nodes[new].open_by_code(&room(), &code).expect("a free name");
    family.join(new);
    new
}

fn changes(family: &mut Family, at: usize) -> Vec<OwnershipChange> {
    std::iter::from_fn(|| Some(family.nodes[at].next_ownership_change()?.1)).collect()
}

/// `PI` has replaced the code while `BOB` was away, and a thief has replaced it at `BOB`. Returns the thief, too.
fn replaced_twice() -> (Family, usize) {
    let mut family = family();
    let thief = machine_with_code(&mut family);
    family.part(&[BOB, thief]);
    family.renew(thief);
    family.code = family.renew(PI);
    family.settle();
    family.part(&[]);
    (family, thief)
}

#[test]
fn a_new_owner_takes_no_wrong_seal_beside_a_notice_of_0_4() {
    let mut family = family();
    let forger = family.forger(LAPTOP);
    for secret in [INTRUDER, [67; 32]] {
        let guest = family.invite_owner_with_key(LAPTOP).expect("an owner");
        let (sent, state) = family.sent(LAPTOP);
        let notice = old_notice(&family, if secret == INTRUDER { &state.code_key } else { &[] });
        let lineage = forger.with_wrong_seal(&sent.lineage, secret);
        family.nodes[guest].update(&room(), Sent { notice, lineage, ..sent }.news());
        assert!(family.access(guest).expect("an open room").lineage.code().is_none());
        family.nodes[guest].update(&room(), sent.news());
        family.remove(guest, LAPTOP);
        assert_eq!(family.sent(guest).1.code_key, state.code_key);
    }
}

#[test]
fn a_room_that_0_4_has_sealed_to_a_wrong_key_is_doubted_until_a_recovery() {
    let mut family = family();
    let (sent, wrong) = (family.sent(LAPTOP).0, intruder().seal_key());
    let lineage = family.forger(LAPTOP).with_wrong_seal(&sent.lineage, INTRUDER);
    let notice = old_notice(&family, &wrong);
    access_mut(&mut family, PI).lineage = Lineage::read(&lineage);
    let poisoned = Sent { notice, lineage, ..sent };
    for at in [PI, BOB] {
        family.nodes[at].update(&room(), poisoned.news());
        family.restore(at, &family.backup(at));
        let key = family.nodes[at].roster(&room()).expect("a member").recovery_key.expect("a code");
        assert!(
            family.access(at).expect("an open room").doubts_recovery_key()
                && key.key == wrong
                && !key.is_verified
        );
    }
    family.revoke(PI);
    assert_eq!(family.sent(PI).1.code_key, [0u8; 0], "no further notice is sealed to the wrong key");
    family.recover(PI, &[], &[]);
    let (guest, new) =
        (family.invite(PI, Role::Member, None).expect("an owner"), machine_with_code(&mut family));
    family.part(&[PI, guest, new]);
    family.recover(new, &[], &[]);
    family.part(&[]);
    family.assert_together(&[LAPTOP, PI, BOB, EVE, KEEPER, guest, new]);
    assert!((0..=new).all(|at| !family.access(at).expect("an open room").doubts_recovery_key()));
}

#[test]
fn a_code_opens_no_room_with_another_first_key_unless_it_is_of_0_4() {
    let mut family = family();
    let (forger, (sent, state)) = (family.forger(LAPTOP), family.sent(LAPTOP));
    let old = || CodeKeys::new(&family.code).expect("keys");
    let bound = old().bind(&key_of(forger.secrets[0])).expect("keys");
    let seal_key = old().seal_key;
    let wrong = CodeKeys { seal_key: intruder().seal_key(), ..old() };
    for (code, keys, opens) in
        [(bound.seal_key, bound, false), (seal_key, wrong, false), (seal_key, old(), true)]
    {
        let mut lineage = Lineage::new(&key_of(INTRUDER));
        lineage.set_code(&forger.room, &intruder().signer, &keys).expect("the first code");
        let state = State { code_key: code.into(), lineage: Vec::new(), ..state.clone() };
        let (notice, lineage) = (forger.notice(state, INTRUDER).encode(), lineage.encode_to_vec());
        let new = machine_with_code(&mut family);
        family.nodes[new].update(&room(), Sent { notice, lineage, ..sent }.news());
        assert_eq!(family.access(new).is_some(), opens);
        assert!(!family.nodes[new].is_code_bound(&room(), &family.code));
    }
    assert!(family.nodes[BOB].is_code_bound(&room(), &family.code));
}

#[test]
fn two_links_from_one_code_are_a_dispute_that_an_invitation_or_the_latest_code_ends() {
    let (mut family, thief) = replaced_twice();
    let time = family.time(PI);
    let old = family.secrets[BOB].clone().expect("an invitation");
    family.restore(BOB, &family.backup(BOB));
    family.nodes[BOB].redeem(&room(), &old, time).expect("a new invitation");
    family.settle();
    for at in [LAPTOP, BOB, EVE] {
        let access = family.access(at).expect("an open room");
        assert!(access.hold() == Some(Hold::CodeDispute) && !access.grants(&family.peer(thief)));
    }
    assert_eq!(changes(&mut family, PI).pop(), Some(OwnershipChange::RivalRefused));
    family.recover(LAPTOP, &[], &[]);
    assert_eq!(changes(&mut family, LAPTOP).pop(), Some(OwnershipChange::DisputeEnded));
    family.settle();
    let secret = family.nodes[PI]
        .invite_with_terms(&room(), Role::Member, None, Default::default(), time)
        .expect("an owner");
    for at in [BOB, EVE] {
        family.nodes[at].redeem(&room(), &secret, time).expect("a new invitation");
    }
    family.settle();
    for at in [LAPTOP, PI, BOB, EVE] {
        family.restore(at, &family.backup(at));
        family.settle();
        let frame = family.frame(at).expect("it writes again, although the thief is connected");
        let reads = |other: usize| family.nodes[other].read(&room(), &frame, Source::Topic).is_ok();
        assert!(reads(PI) && !reads(thief));
    }
}

#[test]
fn a_replaced_code_does_not_stop_a_member_that_has_joined_since() {
    let (mut family, _) = replaced_twice();
    let guest = family.invite(PI, Role::Member, None).expect("an owner");
    family.settle();
    assert!(
        family.frame(guest).is_some() && family.access(PI).expect("an open room").lists(&family.peer(guest))
    );
}

#[test]
fn a_code_that_is_made_after_or_during_a_succession_reaches_all_and_keeps_no_newcomer_out() {
    for maker in [PI, BOB] {
        let mut family = Family::without_code(&[Role::Owner, Role::Owner]);
        family.remove(PI, LAPTOP);
        let time = family.time(maker);
        family.code = family.nodes[maker].propose_code(&room()).expect("the first code");
        family.nodes[maker].confirm_code(&room(), &family.code, time).expect("the first code");
        family.settle();
        let guest = family.invite(PI, Role::Member, None).expect("an owner");
        family.settle();
        // The removed laptop could have signed the link that was made under the former key.
        assert_eq!(family.access(guest).expect("an open room").doubts_recovery_key(), maker == BOB);
        family.recover(guest, &[], &[]);
        family.settle();
        family.assert_together(&[PI, BOB, guest]);
    }
}

#[test]
fn the_end_of_a_dispute_takes_neither_a_thief_nor_its_key_from_the_thiefs_roster() {
    let mut family = Family::new(&[Role::Owner, Role::Owner, Role::Member]);
    let (forger, (sent, mut state)) = (family.forger(LAPTOP), family.sent(LAPTOP));
    let returned = state.entry_mut(&forger.peer.to_bytes()).expect("a member");
    (returned.invitation_number, returned.changed_at) = (7, 1 << 62);
    state.entry_mut(&family.peer(EVE).to_bytes()).expect("a member").seal_key = intruder().seal_key().into();
    let mut lineage = Lineage::read(&sent.lineage);
    lineage
        .succeed(&forger.room, &signer(forger.secrets[0]).expect("a key"), &key_of(INTRUDER))
        .expect("the head");
    let (notice, lineage) = (forger.notice(state, INTRUDER).encode(), lineage.encode_to_vec());
    family.remove(PI, LAPTOP);
    family.nodes[BOB].update(&room(), Sent { notice, lineage, ..sent }.news());
    family.settle();
    assert!(family.sent(PI).1.readers().all(|key| *key != intruder().seal_key()));
    family.assert_together(&[PI, BOB]);
}

#[test]
fn a_member_is_told_once_of_each_change_of_owners_also_after_an_absence() {
    let mut family = family();
    family.part(&[BOB]);
    let new = machine_with_code(&mut family);
    family.settle();
    family.recover(new, &[LAPTOP], &[]);
    family.restore(BOB, &family.backup(BOB));
    family.part(&[]);
    let [laptop, pi, machine] = [LAPTOP, PI, new].map(|at| vec![family.peer(at)]);
    let owners = |added, removed, is_recovery| [OwnershipChange::Owners { added, removed, is_recovery }];
    assert_eq!(changes(&mut family, BOB), owners(machine, laptop, true));
    family.remove(new, EVE);
    family.settle();
    family.remove(new, PI);
    family.settle();
    assert_eq!(changes(&mut family, BOB), owners(vec![], pi, false));
}
