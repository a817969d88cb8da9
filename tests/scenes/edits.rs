//! Edits and deletions, whatever the order in which they arrive, and whoever still offers the earlier versions.

use std::{collections::BTreeSet, fs, time::Duration};

use warren_base::testing::effort;
use warren_sim::{Event, Follower, World, serde_json::json};

use crate::{
    courier::{Envelope, erase_history, members_apart, restart, reunite, stored_envelopes, write_old_file},
    room::{DISK, MEMORY, Member, ROOM, private_room, public_room, seconds},
    simulate, variants,
};

/// The limits of docs/use/editing.md.
const EDITS: usize = 12;
const EDIT_BYTES: usize = 3000;

/// The history at the end of each test in which a secret is deleted.
const FINAL_TEXTS: [&str; 3] = ["first", "(deleted)", "last, edited"];

fn say(world: &mut World, author: &Member, text: &str) {
    world.ok(author.machine, json!({"cmd": "send", "room": ROOM, "text": text, "queue": true}));
}

fn try_edit(world: &mut World, author: &Member, word: &str, text: &str) -> Event {
    world.ask(author.machine, json!({"cmd": "edit", "room": ROOM, "match": word, "text": text}))
}

#[track_caller]
fn edit(world: &mut World, author: &Member, word: &str, text: &str) {
    let answer = try_edit(world, author, word, text);
    assert!(answer.is("ok"), "{answer}");
}

fn delete(world: &mut World, author: &Member, word: &str) {
    world.ok(author.machine, json!({"cmd": "delete", "room": ROOM, "match": word}));
}

/// Says three messages, and returns their envelopes.
fn say_originals(world: &mut World, author: &Member, last: &str) -> Vec<Envelope> {
    for text in ["first", "secret 1", last] {
        say(world, author, text);
    }
    stored_envelopes(world, author.machine)
}

/// Edits two of the originals twice, and deletes the secret. Returns every envelope that the author has ever had.
fn correct_originals(world: &mut World, author: &Member) -> Vec<Envelope> {
    let mut all = BTreeSet::from_iter(stored_envelopes(world, author.machine));
    let edits =
        [("secret", "secret 2"), ("last", "last, editted"), ("secret", "secret 3"), ("last", "last, edited")];
    for (word, text) in edits {
        edit(world, author, word, text);
        all.extend(stored_envelopes(world, author.machine));
    }
    delete(world, author, "secret");
    all.extend(stored_envelopes(world, author.machine));
    all.into_iter().collect()
}

fn write_and_correct(world: &mut World, author: &Member) -> Vec<Envelope> {
    say_originals(world, author, "last");
    correct_originals(world, author)
}

fn history(world: &mut World, member: &Member) -> Vec<String> {
    let answer = world.ok(member.machine, json!({"cmd": "history", "room": ROOM}));
    answer.list("messages").iter().map(|message| message["text"].as_str().expect("a text").into()).collect()
}

/// Returns whether a file of a member's history contains a text. A node without a disk has no such files.
fn files_contain(world: &World, member: &Member, text: &str) -> bool {
    let files = fs::read_dir(world.directory(member.machine).join("history")).into_iter().flatten();
    let mut paths = files.map(|file| file.expect("a file").path()).filter(|path| path.is_file());
    paths.any(|path| String::from_utf8_lossy(&fs::read(path).expect("a readable file")).contains(text))
}

/// Asserts that a follower gets so many messages and corrections, and neither a gap nor a secret.
#[track_caller]
fn assert_reads(world: &mut World, follower: &Follower, count: usize) {
    world.wait_until("the follower has all", |world| follower.texts(world).len() >= count);
    world.run_for(seconds(2));
    let events: Vec<_> = follower.events(world).map(Event::to_string).collect();
    assert_eq!(events.len(), count, "{events:#?}");
    assert!(follower.gaps(world).is_empty() && !events.concat().contains("secret"), "{events:#?}");
}

/// Asserts that a member has so many messages and corrections, and that neither these nor its files have a secret.
#[track_caller]
fn assert_forgotten(world: &mut World, member: &Member, count: usize) {
    assert_eq!(history(world, member), FINAL_TEXTS);
    let mut follower = member.follow(world);
    assert_reads(world, &follower, count);
    follower.disconnect(world);
    assert!(!files_contain(world, member, "secret"));
}

fn deliver_in_random_order(world: &mut World, is_private: bool) {
    let ([ada, bob, cy], courier) = members_apart(world, [DISK, DISK, MEMORY], is_private);
    let mut all = write_and_correct(world, &ada);
    assert_forgotten(world, &ada, 8);
    world.kill(ada.machine);
    let mut random = fastrand::Rng::with_seed(world.hash());
    for (member, has_disk) in [(&bob, true), (&cy, false)] {
        random.shuffle(&mut all);
        // Each delivery starts a node, so a quick run brings several envelopes at once.
        for envelopes in all.chunks(effort(4, 1)) {
            courier.deliver(world, member, envelopes);
            if has_disk && random.u8(..6) == 0 {
                restart(world, member);
            }
        }
        assert_eq!(history(world, member), FINAL_TEXTS);
        courier.deliver(world, member, &all);
        assert_forgotten(world, member, 8);
        world.kill(member.machine);
    }
    let [at_ada, at_bob] =
        [ada, bob].map(|member| BTreeSet::from_iter(stored_envelopes(world, member.machine)));
    assert_eq!(at_ada, at_bob);
}

#[test]
fn any_order_of_arrival_and_any_restart_ends_with_the_same_messages_in_a_public_room() {
    simulate(|world| deliver_in_random_order(world, false));
}

#[test]
fn any_order_of_arrival_and_any_restart_ends_with_the_same_messages_in_a_private_room() {
    simulate(|world| deliver_in_random_order(world, true));
}

#[test]
fn a_latecomer_is_not_shown_what_a_keeper_still_has_and_does_not_fetch_it_twice() {
    simulate(|world| {
        let ([ada, bob, cy], keeper) = members_apart(world, [DISK, DISK, MEMORY], true);
        let all = write_and_correct(world, &ada);
        for member in [&bob, &cy] {
            let follower = member.follow(world);
            keeper.deliver(world, member, &all);
            assert_reads(world, &follower, 8);
            assert_forgotten(world, member, 8);
            // The count includes the IDs of outdated versions, which keep the node from fetching those again.
            let status = world.ok(member.machine, json!({"cmd": "status"}));
            assert_eq!(status["histories"][0]["messages"], all.len());
        }
    });
}

#[test]
fn members_that_were_away_catch_up_without_a_gap() {
    simulate(|world| {
        let ([ada, bob, cy, dee], courier) = members_apart(world, [DISK, DISK, MEMORY, DISK], false);
        let originals = say_originals(world, &ada, "last");
        correct_originals(world, &ada);
        // Bob has the originals on his disk, Cy has them in memory, and Dee has never had them.
        for member in [&bob, &cy] {
            courier.deliver(world, member, &originals);
            assert_eq!(history(world, member), ["first", "secret 1", "last"]);
        }
        restart(world, &bob);
        for member in [&bob, &cy, &dee] {
            reunite(world, member, &ada);
            world.poll_until("the corrections arrive", |world| history(world, member) == FINAL_TEXTS);
            assert_forgotten(world, member, 8);
        }
    });
}

/// Ada makes two series of edits, and loses each with her history. Together they are more than one deletion can carry.
fn delete_after_restores(world: &mut World, is_private: bool, deletes_alone: bool) {
    let ([mut ada, bob, cy], courier) = members_apart(world, [DISK, DISK, MEMORY], is_private);
    let backup = say_originals(world, &ada, "last, edited");
    for is_last in [false, true] {
        for _ in 0..EDITS {
            edit(world, &ada, "secret", "secret 2");
        }
        let edited = stored_envelopes(world, ada.machine);
        courier.deliver(world, &bob, &edited);
        world.kill(ada.machine);
        erase_history(world, ada.machine);
        // In the public room, she goes on without a disk.
        if is_last && !is_private {
            ada.options.retain(|option| !DISK.contains(&option.as_str()));
            ada.options.extend(MEMORY.iter().map(|option| option.to_string()));
        }
        ada.start(world);
        courier.deliver(world, &ada, &backup);
    }
    if !deletes_alone {
        reunite(world, &ada, &bob);
        let follower = ada.follow(world);
        world.wait_until("Ada has her edits again", |world| follower.texts(world).len() == 3 + 2 * EDITS);
    }
    delete(world, &ada, "secret");
    reunite(world, &ada, &bob);
    let count = 3 + 2 * EDITS + if deletes_alone { 3 } else { 2 };
    for member in [&bob, &ada, &cy] {
        if member.machine == cy.machine {
            reunite(world, &ada, &cy);
        }
        let first_reader = member.follow(world);
        world.wait_until("the deletions arrive", |world| first_reader.texts(world).len() >= count);
        assert_eq!(history(world, member), FINAL_TEXTS);
        // Each loss of Ada's history may be reported as a gap of an unknown size.
        let follower = member.follow(world);
        world.run_for(seconds(3));
        assert_eq!(follower.texts(world).len(), count);
        assert!(follower.events(world).all(|event| !event.to_string().contains("secret")));
        assert!(!files_contain(world, member, "secret"));
    }
}

#[test]
fn a_restored_author_deletes_forgotten_edits_when_it_fetches_them() {
    for is_private in variants([true, false]) {
        simulate(|world| delete_after_restores(world, is_private, true));
    }
}

#[test]
fn a_deletion_reaches_the_forgotten_edits_that_a_restored_author_has_fetched() {
    for is_private in variants([false, true]) {
        simulate(|world| delete_after_restores(world, is_private, false));
    }
}

#[test]
fn the_search_for_forgotten_edits_outlasts_a_crash() {
    simulate(|world| {
        let ([ada], courier) = members_apart(world, [DISK], false);
        let backup = say_originals(world, &ada, "last, edited");
        edit(world, &ada, "secret", "secret 2");
        let edited = stored_envelopes(world, ada.machine);
        world.kill(ada.machine);
        erase_history(world, ada.machine);
        write_old_file(world, ada.machine, 0, &backup);
        ada.start(world);
        delete(world, &ada, "secret");

        // The search has to pass several pages of later chat, and each page waits behind a slow commit.
        for _ in 0..50 {
            say(world, &ada, &"x".repeat(12_000));
        }
        world.disk_faults(ada.machine).sync_time = Duration::from_millis(500);
        courier.arrive(world, &ada, &edited);
        let count_deletions = |world: &World| {
            world.node_events(ada.machine).iter().filter(|event| event.flag("deletes")).count()
        };
        world.poll_until("the forgotten edit is stored", |world| {
            world
                .submit(ada.machine, json!({"cmd": "send", "subject": "log", "text": "busy", "queue": true}));
            files_contain(world, &ada, "secret 2")
        });
        assert_eq!(count_deletions(world), 1, "the search has ended too early");
        courier.leave(world);

        world.disk_faults(ada.machine).sync_time = Duration::ZERO;
        restart(world, &ada);
        world.poll_until("the forgotten edit is deleted", |world| !files_contain(world, &ada, "secret"));
        let follower = ada.follow(world);
        world.run_for(seconds(3));
        assert_eq!(follower.events(world).filter(|event| event.flag("deletes")).count(), 2);
    });
}

#[test]
fn the_longest_and_most_edits_fit_a_private_room_and_can_be_deleted() {
    simulate(|world| {
        let [ada] = private_room(world, [DISK]);
        world.ok(ada.machine, json!({"cmd": "nick", "nick": "n".repeat(32)}));
        say(world, &ada, "x");
        let text = |bytes: usize| format!("{:y<bytes$}", "x ");
        assert_eq!(try_edit(world, &ada, "x", &text(EDIT_BYTES + 1)).text("error"), "not_changeable");
        for _ in 0..EDITS {
            edit(world, &ada, "x", &text(EDIT_BYTES));
        }
        assert_eq!(try_edit(world, &ada, "x", &text(1)).text("error"), "not_changeable");
        delete(world, &ada, "x");
        assert_eq!(history(world, &ada), ["(deleted)"]);
        // Only the deletion is long, since it carries a replacement for each edit.
        let stored = stored_envelopes(world, ada.machine);
        assert_eq!(stored.iter().filter(|envelope| envelope.bytes.len() > EDIT_BYTES).count(), 1);
    });
}

/// Otherwise the deletion would miss the edit.
#[test]
fn a_deletion_is_refused_if_another_client_edits_the_message_after_it_was_found() {
    simulate(|world| {
        let [ada] = public_room(world, [DISK]);
        say(world, &ada, "secret 1");
        let clients = [(); 2].map(|()| world.connect(ada.machine));
        // Both look-ups wait for a slow commit, and are then answered together.
        world.disk_faults(ada.machine).sync_time = seconds(1);
        world.submit(ada.machine, json!({"cmd": "send", "subject": "log", "text": "busy", "queue": true}));
        world.run_for(Duration::from_millis(100));
        let edit = world.send(clients[0], json!({"cmd": "edit", "match": "secret", "text": "secret 2"}));
        world.run_for(Duration::from_millis(100));
        let deletion = world.send(clients[1], json!({"cmd": "delete", "match": "secret"}));
        assert!(world.wait_for_answer(edit).is("ok"));
        assert_eq!(world.wait_for_answer(deletion).text("error"), "not_changeable");
        assert_eq!(history(world, &ada), ["secret 2"]);
    });
}

#[test]
fn an_upgrade_applies_the_corrections_that_0_3_has_only_shown() {
    simulate(|world| {
        let ([ada, bob], _) = members_apart(world, [DISK; 2], false);
        let mut shown = write_and_correct(world, &ada);
        shown.retain(|envelope| !envelope.is_replacement);
        world.kill(bob.machine);
        erase_history(world, bob.machine);
        write_old_file(world, bob.machine, 0, &shown);
        bob.start(world);
        assert_forgotten(world, &bob, 8);
    });
}
