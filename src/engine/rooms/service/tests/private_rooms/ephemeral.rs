//! The end of an ephemeral invitation while the room's owner is off.

use std::time::Duration;

use super::network::{FAST, Link, Machine, Network, TICK, room};
use crate::{
    base::model::{Role, Secret, invitation::terms::Terms},
    engine::settings::Grantee,
};

const SECOND: Duration = Duration::from_secs(1);
const YEAR: i64 = 365 * 24 * 3600;

const OWNER: usize = 0;
const MEMBER: usize = 1;
const POD: usize = 2;

/// A room whose pod has an invitation with some 90 seconds left. Only the member is connected to the pod.
fn plant() -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[1 << 20; 2], &[[OWNER, MEMBER]], true);
    let secret = invite(&mut network, "2min");
    add_pod(&mut network, &secret);
    assert_eq!(standing(&network, POD), [true; 4]);
    network
}

fn invite(network: &mut Network, lifetime: &str) -> Secret {
    let terms = Terms { is_ephemeral: true, lifetime: lifetime.parse().ok(), ..Terms::default() };
    let owner = &mut network.machines[OWNER].node;
    let secret = owner.in_rooms(|rooms, cx| rooms.invite_as(&room(), Some(Role::Member), None, terms, cx));
    network.run(SECOND);
    secret.expect("it is the owner").expect("a private room")
}

/// Adds a machine that joins by an invitation, and is linked to the member. Returns its index.
fn add_guest(network: &mut Network, mut machine: Machine, secret: &Secret) -> usize {
    let at = network.machines.len();
    machine.node.set_clocks(machine.wall(network.elapsed()), network.now);
    machine.node.in_rooms(|rooms, cx| rooms.accept_secret(&room(), secret, cx)).expect("an invitation");
    machine.join();
    network.machines.push(machine);
    network.links.push(Link { ends: [MEMBER, at], delay: TICK, rate: FAST, cuts: 0, dial: None });
    at
}

fn add_pod(network: &mut Network, secret: &Secret) -> usize {
    let machine = Machine::new(1 << 20, network.now);
    let pod = add_guest(network, machine, secret);
    network.run(30 * SECOND);
    pod
}

/// Whether the member gives a pod the room's permissions, shows it as online, has it in the roster, and shares its history with it.
fn standing(network: &Network, pod: usize) -> [bool; 4] {
    let rooms = &network.machines[MEMBER].node.rooms;
    let peer = network.machines[pod].id;
    let pass = network.machines[pod].node.rooms.membership().pass(&room(), &network.machines[MEMBER].id);
    [
        rooms.membership().includes(&Grantee::Room(room()), &peer),
        rooms.membership().has_member(&peer),
        rooms.roster(&room()).expect("a roster").devices.iter().any(|device| device.peer == peer),
        rooms.membership().pass(&room(), &peer).accepts(pass.proof()),
    ]
}

fn trouble(network: &Network, at: usize) -> Option<String> {
    network.machines[at].node.rooms.roster(&room()).expect("a roster").trouble
}

#[test]
fn a_member_ends_the_membership_by_itself_and_for_good() {
    let mut network = plant();
    network.kill(OWNER, false);
    network.run(85 * SECOND);
    assert_eq!(standing(&network, POD), [true; 4]);
    network.machines[MEMBER].node.rooms.membership_mut().take_list_change();
    network.run(5 * SECOND);
    assert!(
        network.machines[MEMBER].node.rooms.membership_mut().take_list_change(),
        "open tunnels are reviewed"
    );
    assert_eq!(standing(&network, POD), [false; 4]);
    assert!(trouble(&network, POD).is_some_and(|why| why.contains("no longer a member")));

    // All clocks go back to when the invitation was valid, and the pod begins anew.
    network.machines[MEMBER].error = -100;
    network.machines[POD].error = -100;
    network.kill(POD, false);
    network.start(POD);
    network.run(30 * SECOND);
    assert_eq!(standing(&network, POD), [false; 4]);
}

#[test]
fn a_new_pod_with_a_slow_clock_gets_no_history_by_an_expired_invitation() {
    let mut network = plant();
    let short = invite(&mut network, "10s");
    network.kill(OWNER, false);
    network.machines[MEMBER].speaker.backlog.push_back(1);
    network.run(15 * SECOND);
    let mut late = Machine::new(1 << 20, network.now);
    late.has_lost_time = true;
    let late = add_guest(&mut network, late, &short);
    network.run(30 * SECOND);
    assert_eq!(standing(&network, late), [false; 4]);
    assert!(network.machines[late].follower.lines_of(MEMBER).is_empty());
    assert_eq!(standing(&network, POD), [true; 4], "its invitation is another one");
}

#[test]
fn a_new_invitation_carries_old_and_new_pods_beyond_the_end_of_the_first() {
    let mut network = plant();
    let next = invite(&mut network, "1y");
    let pod = &mut network.machines[POD].node;
    pod.in_rooms(|rooms, cx| rooms.accept_secret(&room(), &next, cx)).expect("a valid invitation");
    network.kill(OWNER, false);
    network.machines[MEMBER].speaker.backlog.push_back(1);
    for _ in 0..100 {
        network.run(SECOND);
        assert_eq!(standing(&network, POD), [true; 4]);
    }
    assert_eq!(trouble(&network, POD), None);
    let new = add_pod(&mut network, &next);
    assert_eq!(standing(&network, new), [true; 4]);
    assert_eq!(network.machines[new].follower.lines_of(MEMBER), [0]);
}

#[test]
fn a_pod_is_back_when_the_members_clock_has_jumped_ahead_and_is_corrected() {
    let mut network = plant();
    network.kill(OWNER, false);
    network.machines[MEMBER].error = YEAR;
    network.machines[MEMBER].node.in_rooms(|_, _| ());
    network.run(SECOND);
    assert_eq!(standing(&network, POD), [false; 4]);
    network.machines[MEMBER].error = 0;
    network.machines[MEMBER].node.in_rooms(|_, _| ());
    network.run(30 * SECOND);
    assert_eq!(standing(&network, POD), [true; 4]);
}

#[test]
fn a_member_whose_clock_is_in_1970_serves_a_pod_until_the_true_end() {
    let mut network = plant();
    network.kill(OWNER, false);
    network.machines[MEMBER].has_lost_time = true;
    network.run(80 * SECOND);
    assert_eq!(standing(&network, POD), [true; 4]);
    network.run(10 * SECOND);
    assert_eq!(standing(&network, POD), [false; 4]);
}
