//! Edits and deletions, whatever the order in which they arrive, and whoever still offers the earlier versions.

mod detours;

use std::{sync::Arc, time::Duration};

use super::{
    clients::{FOLLOWER, SPEAKER},
    network::{EPOCH_MS, Network, held, offer, room},
};
use crate::{
    base::{
        files::TestDir,
        model::{Content, Timestamp, links::LineRef},
    },
    engine::{
        api::{
            Answer, Earlier, Event, EventReader, Item, Paging, Refusal, SendMode, Start,
            revising::{Deed, LineName, LineWish},
        },
        rooms::{
            envelope::{
                self, Body,
                links::{Change, Draft},
            },
            history::Disk,
            limits,
            service::{Context, Rooms, privacy::recall},
        },
    },
    net::gossip::message_id,
};

const SECOND: Duration = Duration::from_secs(1);
const AFTER: [&str; 3] = ["first", "(deleted)", "last, edited"];

type Outcome = Result<Answer, Refusal>;

/// Member 0 is the author. All others are cut off, and the odd ones have disks.
fn apart(members: usize, is_private: bool) -> Network {
    fastrand::seed(1);
    let links: Vec<_> = (1..members).map(|at| [0, at]).collect();
    let mut network = Network::new(&vec![1 << 20; members], &links, is_private);
    network.links.iter_mut().for_each(|link| link.cuts = 1);
    for at in 0..members {
        // The usual readers know only numbered lines.
        network.machines[at].paces = [0; 2];
        network.machines[at].disk = (at % 2 == 1).then(TestDir::new);
        restart(&mut network, at);
    }
    network
}

fn restart(network: &mut Network, at: usize) {
    network.run(2 * SECOND);
    network.kill(at, false);
    network.start_unread(at);
    network.run(SECOND);
}

fn ask(
    network: &mut Network,
    at: usize,
    run: impl FnOnce(&mut Rooms, async_channel::Sender<Outcome>, &mut Context<'_>),
) -> Outcome {
    let (asker, answer) = async_channel::bounded(1);
    network.machines[at].node.in_rooms(|rooms, cx| run(rooms, asker, cx));
    network.run(SECOND / 10);
    answer.try_recv().expect("an answer")
}

fn say(network: &mut Network, text: &str) {
    let (mode, text) = (SendMode { is_queued: true, ..SendMode::default() }, Content::Text(text.into()));
    ask(network, 0, |rooms, to, cx| {
        rooms.send_lines(None, vec![(text, Some(to))], mode, (SPEAKER, None), cx)
    })
    .expect("it is sent");
}

fn give(network: &mut Network, wish: LineWish) -> Outcome {
    ask(network, 0, |rooms, to, cx| rooms.revise(wish, SendMode::default(), (SPEAKER, to), cx))
}

fn find(network: &mut Network, word: &str, deed: Deed) -> LineWish {
    let wish = LineWish { room: None, name: LineName::of(word), deed, found: None };
    let Ok(Answer::Found(found)) = give(network, wish.clone()) else { panic!("no line has '{word}'") };
    LineWish { found: Some(found), ..wish }
}

fn revise(network: &mut Network, word: &str, deed: Deed) -> Outcome {
    let wish = find(network, word, deed);
    give(network, wish)
}

/// The author writes, edits and deletes. Returns every envelope that has ever existed, as a keeper may have them.
fn story(network: &mut Network) -> Vec<Arc<[u8]>> {
    ["first", "secret 1", "last"].into_iter().for_each(|text| say(network, text));
    let (mut all, edit) = (held(network, 0), |text: &str| Deed::Edit(text.into()));
    for (word, deed) in [
        ("secret", edit("secret 2")),
        ("last", edit("last, editted")),
        ("secret", edit("secret 3")),
        ("last", edit("last, edited")),
        ("secret", Deed::Delete),
    ] {
        revise(network, word, deed).expect("it is sent");
        let new: Vec<_> = held(network, 0).into_iter().filter(|data| !all.contains(data)).collect();
        all.extend(new);
    }
    all
}

fn history(network: &mut Network, at: usize) -> Vec<String> {
    let wanted = (&Earlier::Conversation, Paging::default());
    let answer = ask(network, at, |rooms, to, _| rooms.list_history(None, None, 100, wanted, to));
    let Ok(Answer::History(_, lines)) = answer else { panic!("{answer:?}") };
    lines.iter().map(|line| line.words()).collect()
}

fn follow(network: &mut Network, at: usize) -> EventReader {
    let node = &mut network.machines[at].node;
    let events = node.event_bus.subscribe(1 << 20, FOLLOWER);
    node.in_rooms(|rooms, _| rooms.follow(None, Start::Since(EPOCH_MS), false, FOLLOWER)).expect("a room");
    events
}

/// A follower gets the three lines and the five corrections of the story, and neither a gap nor a secret.
#[track_caller]
fn assert_reads_story(network: &mut Network, events: &EventReader) {
    let mut read = Vec::new();
    for _ in 0..20 {
        network.run(SECOND);
        let all = std::iter::from_fn(|| events.try_recv());
        read.extend(
            all.filter(|item| matches!(item, Item::Event(event) if matches!(**event, Event::At(..)))),
        );
    }
    let words = format!("{read:?}");
    assert!(read.len() == 8 && !words.contains("Gap") && !words.contains("secret"), "{words}");
}

#[track_caller]
fn assert_forgotten(network: &mut Network, at: usize) {
    assert_eq!(history(network, at), AFTER);
    network.run(2 * SECOND);
    let machine = &network.machines[at];
    for data in held(network, at) {
        let envelope = recall(machine.node.rooms.membership().private(), &room(), &data).expect("readable");
        assert!(!format!("{envelope:?}").contains("secret"), "{envelope:?}");
    }
    for file in machine.disk.iter().flat_map(|dir| std::fs::read_dir(&dir.0).expect("a directory")) {
        let bytes = std::fs::read(file.expect("a file").path()).expect("a file");
        assert!(!String::from_utf8_lossy(&bytes).contains("secret"));
    }
}

#[test]
fn any_order_of_arrival_and_any_restart_ends_with_the_same_lines() {
    for is_private in [false, true] {
        let mut network = apart(7, is_private);
        let mut all = story(&mut network);
        for at in 1..7 {
            fastrand::shuffle(&mut all);
            for one in all.chunks(1) {
                offer(&mut network, at, one);
                if at % 2 == 1 && fastrand::u8(..6) == 0 {
                    restart(&mut network, at);
                }
            }
            offer(&mut network, at, &all);
            assert_forgotten(&mut network, at);
            let events = follow(&mut network, at);
            assert_reads_story(&mut network, &events);
        }
        assert_forgotten(&mut network, 0);
    }
}

#[test]
fn a_latecomer_is_not_shown_what_a_keeper_still_has_and_does_not_fetch_it_twice() {
    let mut network = apart(3, true);
    let all = story(&mut network);
    for at in [1, 2] {
        let events = follow(&mut network, at);
        offer(&mut network, at, &all);
        assert_reads_story(&mut network, &events);
        assert_forgotten(&mut network, at);
        let known = network.machines[at].node.rooms.log().history().entries(&room(), Timestamp::default());
        assert!(all.iter().all(|data| known.clone().any(|entry| entry.id == message_id(data))));
    }
}

#[test]
fn members_that_were_away_catch_up_by_numbers_without_a_gap() {
    let mut network = apart(4, false);
    let all = story(&mut network);
    // One has the lines on its disk, one has them in memory, and one has never had them.
    [1, 2].into_iter().for_each(|at| offer(&mut network, at, &all[..3]));
    assert_eq!(history(&mut network, 1), ["first", "secret 1", "last"]);
    restart(&mut network, 1);
    network.links.iter_mut().for_each(|link| link.cuts = 0);
    network.run(40 * SECOND);
    for at in 1..4 {
        assert_forgotten(&mut network, at);
        let events = follow(&mut network, at);
        assert_reads_story(&mut network, &events);
    }
}

#[test]
fn a_deletion_reaches_the_edits_that_a_restored_author_had_forgotten() {
    for (is_private, deletes_alone) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut network = apart(3, is_private);
        let edit = |network: &mut Network| {
            for _ in 0..limits::EDITS {
                revise(network, "secret", Deed::Edit("secret 2".into())).expect("it is sent");
            }
        };
        ["first", "secret 1", "last, edited"].into_iter().for_each(|text| say(&mut network, text));
        let backup = held(&network, 0);
        // Together these are more edits than one deletion can carry.
        for has_disk in [false, is_private] {
            edit(&mut network);
            let edited = held(&network, 0);
            offer(&mut network, 1, &edited);
            network.machines[0].disk = has_disk.then(TestDir::new);
            restart(&mut network, 0);
            offer(&mut network, 0, &backup);
        }
        network.links[0].cuts = deletes_alone.into();
        network.run(40 * SECOND);
        revise(&mut network, "secret", Deed::Delete).expect("it is sent");
        for link in 0..2 {
            network.links[link].cuts = 0;
            network.run(40 * SECOND);
        }
        (0..3).for_each(|at| assert_forgotten(&mut network, at));
        let deletions = if deletes_alone { 3 } else { 2 };
        assert_eq!(held(&network, 2).len(), 3 + 2 * usize::from(limits::EDITS) + deletions);
    }
}

#[test]
fn the_search_for_forgotten_edits_outlasts_a_crash() {
    let mut network = apart(2, false);
    ["first", "secret 1", "last, edited"].into_iter().for_each(|text| say(&mut network, text));
    let backup = held(&network, 0);
    revise(&mut network, "secret", Deed::Edit("secret 2".into())).expect("it is sent");
    let edited = held(&network, 0);
    network.machines[0].disk = Some(TestDir::new());
    restart(&mut network, 0);
    offer(&mut network, 0, &backup);
    revise(&mut network, "secret", Deed::Delete).expect("it is sent");
    network.machines[0].node.rooms.stray_edits.stall();
    offer(&mut network, 0, &edited);
    say(&mut network, "it commits");
    restart(&mut network, 0);
    assert_eq!(
        network.machines[0].node.rooms.lines_sent(&room()),
        1,
        "the new run deletes the line once more"
    );
}

#[test]
fn only_the_author_replaces_a_line() {
    let mut network = apart(3, false);
    say(&mut network, "mine");
    let line = held(&network, 0).remove(0);
    let (read, other) =
        (envelope::read(&line).expect("valid"), libp2p::identity::Keypair::generate_ed25519());
    let (header, first) = (read.header(), read.trust());
    let seal = |one: &envelope::Envelope, header: &envelope::Header| {
        envelope::seal_at(&other, &room(), &one.nick, (one.time, header), &one.body)
    };
    let named = LineRef { id: message_id(&line), time_ms: first.time.ms() };
    let (mut next, time) = (envelope::Header::from(header.place.after(1)), first.time.ahead(SECOND));
    let change = Change { line: named, envelope: first.clone(), header, text: None };
    next.links = Draft::Correction(Box::new(change)).encode(time, &next, &seal).expect("sealed");
    let correction =
        seal(&envelope::Envelope { time, body: Body::text("gone"), ..first }, &next).expect("sealed");
    let mut both = [line, correction.into()];
    for at in [1, 2] {
        both.chunks(1).for_each(|one| offer(&mut network, at, one));
        assert!(history(&mut network, at).contains(&"mine".into()));
        both.reverse();
    }
}

#[test]
fn the_longest_and_most_edits_fit_a_private_room_and_can_be_deleted() {
    let mut network = apart(1, true);
    network.machines[0].node.rooms.set_nick("n".repeat(32).parse().expect("a nickname"));
    say(&mut network, "x");
    let edit = |bytes: usize| Deed::Edit(format!("{:y<bytes$}", "x "));
    let outdated = find(&mut network, "x", Deed::Delete);
    assert!(matches!(
        revise(&mut network, "x", edit(limits::EDIT_BYTES + 1)),
        Err(Refusal::NotChangeable(_))
    ));
    for _ in 0..limits::EDITS {
        revise(&mut network, "x", edit(limits::EDIT_BYTES)).expect("it fits");
    }
    assert!(matches!(revise(&mut network, "x", edit(1)), Err(Refusal::NotChangeable(_))));
    assert!(
        matches!(give(&mut network, outdated), Err(Refusal::NotChangeable(_))),
        "it would miss the edits"
    );
    revise(&mut network, "x", Deed::Delete).expect("it fits");
    assert_eq!(history(&mut network, 0), ["(deleted)"]);
    assert_eq!(held(&network, 0).iter().filter(|data| data.len() > limits::EDIT_BYTES).count(), 1);
}

#[test]
fn an_upgrade_applies_the_corrections_that_0_3_has_only_shown() {
    let mut network = apart(2, false);
    let (all, dir) = (story(&mut network), TestDir::new());
    let mut files = Disk::open(dir.0.clone(), &mut |_, _| {}).expect("a directory");
    for data in all.iter().filter(|data| envelope::read(data).expect("valid").header().revision() == 0) {
        files.add(&room(), data, network.now);
    }
    smol::block_on(files.end(network.machines[1].node.rooms.log().history()));
    drop(files);
    let _in_use = network.machines[1].disk.replace(dir);
    restart(&mut network, 1);
    assert_forgotten(&mut network, 1);
}
