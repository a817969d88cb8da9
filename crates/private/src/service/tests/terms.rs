//! The terms of invitations among several owners.

use warren_model::{Invitation, invitation::terms::Terms, limits::INVITATION_AGE};

use super::*;
use crate::ClockReading;

fn invite(family: &mut Family, terms: Terms) -> Secret {
    let time = family.time(LAPTOP);
    let secret = family.nodes[LAPTOP].invite_with_terms(&room(), Role::Member, None, terms, time).ok();
    family.settle();
    let line = Invitation { room: room(), addrs: Vec::new(), secret }.to_string();
    line.parse::<Invitation>().expect("its own text").secret.expect("an owner")
}

fn come(family: &mut Family, secret: &Secret, host: usize) -> usize {
    let (at, time) = (family.add_node(), family.time(host));
    (family.sides[at], family.clocks[at]) = (family.sides[host], family.clocks[host]);
    family.nodes[at].redeem(&room(), secret, time).expect("an open invitation");
    family.join(at);
    family.settle();
    at
}

#[test]
fn owners_that_were_apart_keep_the_first_guest_of_an_invitation_for_one_use() {
    for hosts in [[LAPTOP, PI], [PI, LAPTOP]] {
        let mut family = Family::new(&[Role::Owner]);
        let secret = invite(&mut family, Terms { is_once: true, ..Terms::default() });
        family.part(&[PI]);
        let [first, _] = hosts.map(|host| come(&mut family, &secret, host));
        family.part(&[]);
        family.assert_together(&[LAPTOP, PI, first]);
    }
}

/// Makes an invitation for any number of owners, as version 0.7 did.
fn invite_many_owners(family: &mut Family) -> Secret {
    let time = family.time(LAPTOP);
    let secret = family.access(LAPTOP).expect("an owner").invitation(Role::Owner, time).expect("a seed");
    family.nodes[LAPTOP].amend(&room(), &Change::Invite(secret.clone()), time).expect("an owner");
    secret
}

#[test]
fn a_stored_invitation_for_many_owners_admits_one_and_only_through_an_owner() {
    let mut family = Family::new(&[Role::Member]);
    let secret = invite_many_owners(&mut family);
    family.restore(LAPTOP, &family.backup(LAPTOP));
    family.settle();
    family.part(&[PI]);
    let [first, second] = [PI; 2].map(|host| come(&mut family, &secret, host));
    assert!(family.access(first).is_none() && family.access(second).is_none());
    family.part(&[]);
    family.settle();
    let is_owner = |at: &usize| family.access(*at).is_some_and(Access::is_owner);
    assert_eq!([first, second].iter().filter(|at| is_owner(at)).count(), 1);
}

#[test]
fn only_a_notice_that_lists_placeholders_refuses_a_guest_that_waits_for_an_owner() {
    let mut family = Family::new(&[]);
    let secret = invite(&mut family, Terms { is_once: true, ..Terms::default() });
    let guest = family.add_node();
    let time = family.time(LAPTOP);
    family.nodes[guest].redeem(&room(), &secret, time).expect("an open invitation");
    family.restore(guest, &family.backup(guest));
    let why_closed_after = |family: &mut Family, sent: forger::Sent| {
        family.nodes[guest].update(&room(), sent.news());
        family.nodes[guest].report_waits_for_owners();
        family.nodes[guest].why_refused(&room()).expect("a closed room")
    };
    let inconclusive = family.forger(LAPTOP).without_placeholders();
    assert!(why_closed_after(&mut family, inconclusive).contains("waits for an owner"));
    family.revoke(LAPTOP);
    let (revocation, _) = family.sent(LAPTOP);
    assert!(why_closed_after(&mut family, revocation).contains("was revoked"));
}

#[test]
fn an_invitation_by_a_later_owners_key_is_judged_by_the_roster_of_a_recovery() {
    let mut family = Family::new(&[Role::Owner]);
    family.remove(LAPTOP, PI);
    family.settle();
    let time = family.time(LAPTOP);
    let for_keeper =
        family.nodes[LAPTOP].invite_with_terms(&room(), Role::Keeper, None, Terms::default(), time);
    let for_member = invite(&mut family, Terms::default());
    family.recover(LAPTOP, &[], &[]);
    family.restore(LAPTOP, &family.backup(LAPTOP));

    let keeper = come(&mut family, &for_keeper.expect("an owner"), LAPTOP);
    let guest = come(&mut family, &for_member, LAPTOP);
    family.assert_together(&[LAPTOP, keeper]);
    assert!(family.nodes[guest].why_refused(&room()).expect("a closed room").contains("was revoked"));
}

#[test]
fn an_invitation_for_a_year_is_not_taken_for_one_of_a_fast_clock() {
    let mut family = Family::new(&[Role::Owner]);
    let secret = invite(&mut family, Terms { lifetime: "1y".parse().ok(), ..Terms::default() });
    let time = family.time(PI);
    family.nodes[PI].shorten_invitations(time);
    family.clocks.iter_mut().for_each(|clock| *clock = clock.ahead(50 * INVITATION_AGE));
    let guest = come(&mut family, &secret, PI);
    family.assert_together(&[LAPTOP, PI, guest]);
}

#[test]
fn a_member_remembers_over_a_restart_that_an_ephemeral_invitation_has_expired() {
    let mut family = Family::new(&[Role::Owner, Role::Member]);
    let secret = invite(&mut family, Terms { is_ephemeral: true, ..Terms::default() });
    let pod = come(&mut family, &secret, BOB);
    let peer = family.peer(pod);
    let frame = family.frame(pod).expect("a member");
    let admission = family.nodes[BOB].read(&room(), &frame, Source::Topic).expect("the key").admission;
    let valid = family.time(BOB);
    let is_admitted_at = |family: &mut Family, time: Timestamp| {
        let clock = ClockReading { time, latest: time, is_confirmed: true, steady: time.ms().cast_signed() };
        family.nodes[BOB].review_expiries(&|| clock, family.now);
        family.nodes[BOB].admits(&room(), &peer, admission.as_ref(), time)
    };
    assert!(is_admitted_at(&mut family, valid));
    let late = valid.ahead(INVITATION_AGE);
    assert!(!is_admitted_at(&mut family, late));
    family.restore(BOB, &family.backup(BOB));
    assert!(!is_admitted_at(&mut family, valid));
    let access = family.access(BOB).expect("a member");
    let is_fetched = |time| access.admitted(&peer, admission.as_ref(), time);
    assert!(is_fetched(valid) && !is_fetched(late), "only its earlier messages are taken from a history");
}
