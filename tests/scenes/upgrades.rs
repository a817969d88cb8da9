//! Readers of an author that wrote its first messages with 0.2, which does not number them.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    time::{Duration, SystemTime},
};

use warren_sim::{Follower, World, serde_json::json};

use crate::{
    numbered::{Author, meet, number_of, numbers_read},
    room::{MEMORY, Member, ROOM, seconds},
    simulate,
};

/// An author in the recorded state of 0.2, and the chat messages that it wrote there.
struct OldAuthor {
    name: &'static str,
    key: &'static [u8],
    texts: &'static [&'static str],
}

const ADA: OldAuthor = OldAuthor {
    name: "ada",
    key: include_bytes!("../released/state/0.2/ada/identity.key"),
    texts: &["first", "third"],
};
const BOB: OldAuthor = OldAuthor {
    name: "bob",
    key: include_bytes!("../released/state/0.2/bob/identity.key"),
    texts: &["zweite: grüße"],
};

/// The time since 1970 shortly after that state was recorded.
const RECORDED: Duration = seconds(1_798_229_420);

/// So many messages take three exchanges of 1 MiB.
const NUMBERED: usize = 330;
const PADDING: usize = 8000;

const DISK: &[&str] = &["--history", "history", "--sync", "lazy"];

/// The history file of that state, which has the messages of both authors.
const HISTORY_FILE: &[u8] = include_bytes!("../released/state/0.2/ada/history/00000000.log");

/// Returns the recorded history file with only the chat messages of some authors. `crates/history/src/disk.rs`
/// describes its format.
fn history_file(authors: &[&OldAuthor]) -> Vec<u8> {
    let (magic, mut records) = HISTORY_FILE.split_at("warren history 1\n".len());
    let mut file = magic.to_vec();
    while let Some(length) = records.first_chunk() {
        let (record, rest) = records.split_at(4 + u32::from_be_bytes(*length) as usize);
        let content = String::from_utf8_lossy(record);
        if authors.iter().flat_map(|author| author.texts).any(|text| content.contains(text)) {
            file.extend(record);
        }
        records = rest;
    }
    file
}

fn write_private(world: &World, member: &Member, directory: &str, name: &str, content: &[u8]) {
    let directory = world.directory(member.machine).join(directory);
    let file = directory.join(name);
    fs::create_dir(&directory).expect("the directory is new");
    fs::write(&file, content).expect("the file is written");
    for (path, mode) in [(directory, 0o700), (file, 0o600)] {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("the test owns it");
    }
}

/// Starts a node that knows no peer. It may have the key of an old author, and old messages to import.
fn start(
    world: &mut World,
    name: &str,
    options: &[&str],
    key_of: Option<&OldAuthor>,
    messages_of: &[&OldAuthor],
) -> Member {
    let common = ["--tcp-only", "--dht", "off", "--no-discovery", "--room", ROOM];
    let options = common.iter().chain(options).map(|option| option.to_string()).collect();
    let member = Member { machine: world.add_machine(name), options };
    world.set_wall_clock(member.machine, SystemTime::UNIX_EPOCH + RECORDED + world.now());
    if let Some(author) = key_of {
        write_private(world, &member, "state", "identity.key", author.key);
    }
    if !messages_of.is_empty() {
        write_private(world, &member, "history", "00000000.log", &history_file(messages_of));
    }
    member.start(world);
    member
}

/// Starts an upgraded author, and lets it write so many numbered messages.
fn upgraded(world: &mut World, author: &OldAuthor, count: usize) -> (Member, Author) {
    let member = start(world, author.name, DISK, Some(author), &[author]);
    let mut writer = Author::in_chat(&member, PADDING);
    writer.publish_burst(world, count);
    world.run_for(seconds(60));
    (member, writer)
}

fn wait_for_numbered(world: &mut World, follower: &Follower, end: usize) {
    world.wait_until("the follower has the last message", |world| {
        follower.events(world).last().and_then(number_of) == Some(end - 1)
    });
}

fn unnumbered_texts<'a>(world: &'a World, follower: &'a Follower) -> Vec<&'a str> {
    follower
        .events(world)
        .filter(|event| number_of(event).is_none())
        .map(|event| event.text("text"))
        .collect()
}

#[test]
fn unnumbered_messages_come_before_a_long_history_whichever_side_begins_the_comparison() {
    // The node with the greater peer ID begins.
    for (old_author, other) in [(&ADA, &BOB), (&BOB, &ADA)] {
        simulate(|world| {
            let (author, _) = upgraded(world, old_author, NUMBERED);
            let options = [MEMORY, &["--keep-bytes", "16M"]].concat();
            let newcomer = start(world, other.name, &options, Some(other), &[]);
            let follower = newcomer.follow(world);
            meet(world, &newcomer, &author);
            wait_for_numbered(world, &follower, NUMBERED);
            world.run_for(seconds(10));
            assert_eq!(unnumbered_texts(world, &follower), old_author.texts);
            assert_eq!(numbers_read(world, &follower), Vec::from_iter(0..NUMBERED));
            assert!(follower.events(world).map(|event| number_of(event).is_some()).is_sorted());
            assert!(follower.events(world).all(|event| !event.flag("unordered")));
        });
    }
}

#[test]
fn a_full_history_takes_the_unnumbered_messages_of_a_quiet_author_but_not_those_that_it_has_dropped() {
    /// So many messages are more than the history holds.
    const FLOOD: usize = 160;
    let in_memory = [MEMORY, &["--keep-bytes", "1M"]].concat();
    let on_disk = ["--history", "history", "--keep-bytes", "1M", "--keep-disk", "1M"];
    for options in [&in_memory[..], &on_disk] {
        simulate(|world| {
            let (author, mut writer) = upgraded(world, &ADA, 1);
            let reader = start(world, "reader", options, None, &[]);
            let follower = reader.follow(world);
            meet(world, &reader, &author);
            wait_for_numbered(world, &follower, 1);
            writer.publish_burst(world, FLOOD);
            wait_for_numbered(world, &follower, 1 + FLOOD);
            world.run_for(seconds(60));
            assert_eq!(unnumbered_texts(world, &follower), ADA.texts);
            let history = world.ok(reader.machine, json!({"cmd": "history", "limit": 1000}));
            let has_old = history.list("messages").iter().any(|message| message["text"] == ADA.texts[1]);
            assert!(!has_old, "the flood has evicted the author's unnumbered messages");

            // A new neighbour offers the old messages of both authors.
            let quiet = start(world, BOB.name, DISK, Some(&BOB), &[&ADA, &BOB]);
            meet(world, &quiet, &reader);
            world.run_for(seconds(30));
            assert_eq!(unnumbered_texts(world, &follower), [ADA.texts, BOB.texts].concat());
        });
    }
}
