//! The only owner is restored from a backup, and changes the roster before it meets those that know more.

use super::*;

const OWNER: usize = 0;

/// Restores the owner apart from all others, where it admits a device and then changes the key `new_keys`
/// times. Returns that device.
fn restore_and_admit(family: &mut Family, backup: &[u8], new_keys: usize) -> usize {
    family.restore(OWNER, backup);
    family.part(&[OWNER]);
    let guest = family.invite(OWNER, Role::Member, None).expect("an owner");
    family.settle();
    for _ in 0..new_keys {
        change_key(family);
    }
    family.settle();
    guest
}

/// Opens an invitation and revokes all, which changes the key.
fn change_key(family: &mut Family) {
    let time = family.time(OWNER);
    family.nodes[OWNER]
        .invite_with_terms(&room(), Role::Member, None, Default::default(), time)
        .expect("an owner");
    family.revoke(OWNER);
}

/// Lets only these nodes meet.
fn meet(family: &mut Family, nodes: &[usize]) {
    family.sides =
        (0..family.nodes.len()).map(|at| if nodes.contains(&at) { 0 } else { 1 + at as u8 }).collect();
    (0..10).for_each(|_| family.step());
}

#[test]
fn a_device_that_joined_after_the_backup_stays_whomever_it_meets_first() {
    for role in [Role::Member, Role::Keeper, Role::Owner] {
        for meets_guest_first in [false, true] {
            let mut family = Family::new(&[]);
            let backup = family.backup(OWNER);
            let late = family.invite(OWNER, role, None).expect("an owner");
            family.settle();
            let guest = restore_and_admit(&mut family, &backup, 2);
            if meets_guest_first {
                for _ in 0..2 {
                    meet(&mut family, &[OWNER, guest]);
                    change_key(&mut family);
                    meet(&mut family, &[OWNER, guest]);
                    meet(&mut family, &[late, guest]);
                    assert!(family.access(late).is_none());
                    family.restore(late, &family.backup(late));
                }
            }
            family.part(&[]);
            family.assert_together(&[OWNER, late, guest]);
        }
    }
}

#[test]
fn a_device_that_was_removed_after_the_backup_stays_out_in_any_order() {
    let [early, late, passing, guest] = [1, 2, 3, 4];
    // Without new keys the lost notice wins, and with them that of the restored owner.
    for new_keys in [0, 4] {
        for meetings in [
            [[OWNER, early], [OWNER, passing], [OWNER, late]],
            [[OWNER, late], [OWNER, passing], [OWNER, early]],
            [[guest, passing], [OWNER, passing], [guest, late]],
            [[guest, early], [guest, late], [OWNER, late]],
        ] {
            let mut family = Family::new(&[Role::Member]);
            let backup = family.backup(OWNER);
            for _ in [late, passing] {
                family.invite(OWNER, Role::Member, None);
            }
            family.settle();
            family.remove(OWNER, early);
            family.remove(OWNER, passing);
            family.settle();
            restore_and_admit(&mut family, &backup, new_keys);
            for pair in meetings {
                meet(&mut family, &pair);
                let owner = family.access(OWNER).expect("an owner");
                for removed in [early, passing].into_iter().filter(|_| pair[0] == OWNER) {
                    assert!(!owner.lists(&family.peer(removed)), "{new_keys}, {meetings:?}, {pair:?}");
                }
            }
            family.part(&[]);
            family.assert_together(&[OWNER, late, guest]);
        }
    }
}

#[test]
fn a_device_that_joined_by_a_revoked_invitation_stays_out_when_the_roster_forgets_that_invitation() {
    let mut family = Family::new(&[Role::Owner]);
    family.revoke(OWNER);
    let guest = family.invite(OWNER, Role::Member, None).expect("an owner");
    family.part(&[guest]);
    family.revoke(OWNER);
    family.part(&[PI, guest]);
    assert!(family.access(PI).is_some_and(|access| access.lists(&family.peer(guest))));
    family.part(&[]);
    family.assert_together(&[OWNER, PI]);
    for clock in &mut family.clocks {
        *clock = clock.ahead(Duration::from_hours(100 * 24));
    }
    change_key(&mut family);
    family.part(&[guest]);
    family.part(&[]);
    family.assert_together(&[OWNER, PI]);
}
