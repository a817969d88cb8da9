use warren_model::{derivation::signer, recovery_code::RecoveryCode};

use super::*;

const ROOM: RoomId = [7; 16];

fn pair(number: u8) -> Keypair {
    signer([number; 32]).expect("a key")
}

fn key(number: u8) -> Vec<u8> {
    public(&pair(number)).expect("Ed25519").into()
}

fn code(number: u8) -> CodeKeys {
    CodeKeys::new(&RecoveryCode { room: ROOM, seed: [number; 16].into() }).expect("keys")
}

/// A room with the first key 0, a code, and successions to these keys.
fn lineage(pinned: u8, keys: impl IntoIterator<Item = u8>) -> Lineage {
    let (mut lineage, mut head) = (Lineage::new(&key(0)), 0);
    lineage.set_code(&ROOM, &pair(0), &code(pinned)).expect("the first code");
    for next in keys {
        lineage.succeed(&ROOM, &pair(head), &key(next)).expect("the head");
        head = next;
    }
    lineage.endorse(&ROOM, &pair(head));
    lineage
}

fn absorbed(mut own: Lineage, offered: &Lineage) -> Lineage {
    let offered = Lineage::read(&offered.encode_to_vec());
    own.absorb(&ROOM, &offered);
    let heads = own.heads().concat();
    own.adopt(&ROOM, &heads, &offered);
    own
}

#[test]
fn a_rival_is_a_dispute_that_only_both_keys_or_the_code_end() {
    let mut both = absorbed(lineage(1, [1]), &lineage(1, [2, 3]));
    assert_eq!(both.heads(), [key(1), key(3)]);
    let mut recovered = lineage(1, []);
    recovered.recover(&ROOM, &code(1), &key(9)).expect("the code");
    assert_eq!(absorbed(both.clone(), &recovered).heads(), [key(9)]);
    assert_eq!(absorbed(recovered, &both).heads(), [key(9)]);
    both.succeed(&ROOM, &pair(3), &key(4)).expect("a head");
    assert_eq!(both.heads().len(), 2);
    both.succeed(&ROOM, &pair(1), &key(4)).expect("a head");
    assert_eq!(both.heads(), [key(4)]);
}

#[test]
fn an_owner_cannot_replace_the_code_and_a_replaced_code_recovers_nothing() {
    let mut false_code = lineage(2, []);
    false_code.recover(&ROOM, &code(2), &key(9)).expect("its code");
    assert_eq!(absorbed(lineage(1, []), &false_code), lineage(1, []));
    let mut renewed = lineage(2, []);
    renewed.set_code(&ROOM, &code(2).signer, &code(3)).expect("the code");
    renewed.recover(&ROOM, &code(3), &key(5)).expect("the new code");
    false_code.recover(&ROOM, &code(2), &key(10)).expect("its code");
    assert_eq!(absorbed(renewed.clone(), &false_code).heads(), [key(5)]);
    assert_eq!(absorbed(false_code, &renewed).heads(), [key(5)]);
}

#[test]
fn a_newcomer_takes_only_the_past_that_its_head_has_endorsed() {
    let (newcomer, honest) = (Lineage::new(&key(2)), lineage(1, [1, 2]));
    assert_eq!(absorbed(newcomer.clone(), &honest), honest);
    let other_code = Lineage { endorsement: honest.endorsement.clone(), ..lineage(2, [1, 2]) };
    let shortened = Lineage { endorsement: honest.endorsement.clone(), ..lineage(1, [1]) };
    for forged in [other_code, shortened] {
        assert_eq!(absorbed(newcomer.clone(), &forged), newcomer);
    }
}

#[test]
fn a_past_endorsement_proves_only_a_later_recovery_by_its_code() {
    let recovered = |mut lineage: Lineage, by: u8, to: u8| {
        lineage.recover(&ROOM, &code(by), &key(to)).expect("the code");
        lineage.endorse(&ROOM, &pair(to));
        lineage
    };
    let once = recovered(lineage(1, [1]), 1, 5);
    let honest = recovered(recovered(once.clone(), 1, 6), 1, 7);
    for former in [1, 5, 6] {
        assert!(honest.proves_recovery(&ROOM, &key(former), &key(7)), "{former}");
    }
    assert!(!honest.proves_recovery(&ROOM, &key(1), &key(6)), "that head is overruled");
    assert!(!honest.proves_recovery(&ROOM, &key(2), &key(7)), "that key has endorsed nothing");

    // A thief's code claims to be the predecessor of the real one.
    let mut other_code = recovered(recovered(recovered(lineage(2, [1]), 2, 5), 2, 6), 2, 9);
    other_code.set_code(&ROOM, &code(2).signer, &code(1)).expect("its code");
    for (mut forged, head) in [(other_code, 9), (once, 5)] {
        forged.past_endorsements.clone_from(&honest.past_endorsements);
        assert!(!forged.proves_recovery(&ROOM, &key(6), &key(head)), "{head}");
    }
}

#[test]
fn a_lineage_keeps_the_latest_endorsements() {
    let mut lineage = lineage(1, []);
    let last = 2 * limits::PAST_ENDORSEMENTS as u8;
    for head in 1..=last {
        lineage.succeed(&ROOM, &pair(head - 1), &key(head)).expect("the head");
        lineage.endorse(&ROOM, &pair(head));
    }
    lineage.recover(&ROOM, &code(1), &key(200)).expect("the code");
    let proven = (0..=last).filter(|former| lineage.proves_recovery(&ROOM, &key(*former), &key(200)));
    assert!(proven.eq(last / 2 + 1..=last));
}

#[test]
fn a_link_of_another_room_or_with_another_target_does_not_count() {
    let mut changed = lineage(1, [1]);
    changed.links[1].to = key(2);
    assert_eq!(absorbed(lineage(1, []), &changed).heads(), [key(0)]);
    let mut elsewhere = Lineage::new(&key(0));
    elsewhere.absorb(&[8; 16], &lineage(1, [1]));
    assert_eq!(elsewhere, Lineage::new(&key(0)));
}

#[test]
fn a_flood_of_successions_is_a_dispute_and_leaves_room_for_a_recovery() {
    let flooded = absorbed(lineage(1, []), &lineage(1, 1..=limits::SUCCESSIONS as u8));
    assert!(flooded.heads().is_empty());
    let mut honest = lineage(1, []);
    honest.recover(&ROOM, &code(1), &key(200)).expect("the code");
    honest.succeed(&ROOM, &pair(200), &key(201)).expect("the head");
    assert_eq!(absorbed(flooded, &honest).heads(), [key(201)]);
}
