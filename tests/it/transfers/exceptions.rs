//! Folders of which not every file can arrive as it is: the rest does, and both ends name the exceptions.

use std::{fs, os::unix::fs::symlink, process::Command, sync::Arc};

use futures::AsyncWriteExt;
use warren::internal::limits::PIECE_BYTES;

use super::{
    ctl, entries,
    folders::{entry, pair, send_archive},
    named, noise, reaches,
};
use crate::net::{Dir, Node, PATIENCE, Program, finish, until};

/// The verdict on the wire.
const PARTIAL: u8 = 7;

/// An empty exFAT disk as the directory `in`, until the test is over.
struct Exfat(String);

impl Exfat {
    fn mount(dir: &Dir) -> Self {
        let script =
            "mkdir in && truncate -s 32M disk && mkfs.exfat disk && mount -t exfat-fuse -o loop disk in";
        let output =
            Command::new("sh").args(["-c", script]).current_dir(dir.path("")).output().expect("a shell");
        assert!(output.status.success(), "{output:?}");
        Exfat(dir.path("in"))
    }
}

impl Drop for Exfat {
    fn drop(&mut self) {
        // If it stays, so does the directory, which is temporary.
        let _ = Command::new("umount").args(["--lazy", &self.0]).status();
    }
}

/// What is in each file below a path, sorted.
fn contents(path: &str) -> Vec<Vec<u8>> {
    let mut all: Vec<_> = entries(path).iter().flat_map(|name| contents(&format!("{path}/{name}"))).collect();
    all.extend(fs::read(path));
    all.sort();
    all
}

#[test]
fn the_rest_arrives_when_files_change_vanish_or_become_links() {
    let (dir, mut ada, mut bob) = pair("--allow-files", "");
    fs::create_dir_all(dir.path("site/old")).expect("made");
    let steady = noise(PIECE_BYTES + 1);
    for name in ["a", "z", "linked", "old/page"] {
        dir.file(&format!("site/{name}"), &steady, 0o600);
    }
    let film = dir.file("site/film", noise(3 * PIECE_BYTES), 0o600);
    dir.file("site/log", "", 0o600);
    let words = ["send-file", "--control", &dir.path("ada.socket"), "bob", &dir.path("site")];
    let mut client = Program::start("client", &dir, &words);
    reaches(&mut bob, 1, "offered");
    dir.file("site/log", "door opened", 0o600);
    dir.file("site/later", "not offered", 0o600);
    fs::remove_file(film).and_then(|()| fs::remove_dir_all(dir.path("site/old"))).expect("removed");
    fs::rename(dir.path("site/linked"), dir.path("outside")).expect("moved");
    symlink(dir.path("outside"), dir.path("site/linked")).expect("a link");
    ctl(&dir, "bob", &["files", "--accept", "1"]).expect("known");
    assert_eq!(client.ends_within(PATIENCE), Some(1));
    assert_eq!(entries(&dir.path("in/site")), ["a", "old", "z"]);
    assert!(contents(&dir.path("in")) == [&*steady; 2]);
    let [sent, received] = [&mut ada, &mut bob].map(|node| reaches(node, 1, "failed"));
    assert!(sent.has("partial") && received.has("partial") && received.text("path") == dir.path("in/site"));
    drop(bob);
    let _bob = Node::lasting(&dir, "bob", &[]);
    let listed = ctl(&dir, "bob", &["files"]).expect("a list");
    assert!(listed.contains("saved as"), "{listed}");
    for said in [&client.log(), &listed, sent.text("cause"), received.text("cause")] {
        for (path, what) in
            [("log", "changed"), ("linked", "changed"), ("film", "vanished"), ("old/page", "vanished")]
        {
            assert_eq!(said.matches(&format!("'{path}' is left out (it has {what})")).count(), 1, "{said}");
        }
    }
    until("no list left", || (entries(&dir.path("ada/transfers")) == ["0"]).then_some(()));
}

#[test]
fn what_cannot_be_offered_is_named_with_a_copy_and_without_waiting_too() {
    let (dir, _ada, mut bob) = pair("--accept-files", "");
    fs::create_dir_all(dir.path(&"d/".repeat(102))).expect("made");
    dir.file("d/map", "oak", 0o600);
    for (number, switch) in (1..).zip(["--", "--copy", "--no-wait"]) {
        let error = ctl(&dir, "ada", &["send-file", switch, "bob", &dir.path("d")]).expect_err("too deep");
        assert!(error.contains("/d' is left out (it is nested too deeply)"), "{error}");
        let received = reaches(&mut bob, number, "failed");
        assert!(received.text("cause").contains("nested too deeply"), "{received:?}");
        assert_eq!(contents(received.text("path")), [b"oak"]);
    }
}

#[test]
fn a_folder_is_sent_although_its_list_cannot_be_stored() {
    let (dir, _ada, _bob) = pair("--accept-files", "");
    dir.file("ada/transfers", "a file is in the way", 0o600);
    fs::create_dir(dir.path("d")).expect("made");
    dir.file("d/map", "oak", 0o600);
    ctl(&dir, "ada", &["send-file", "bob", &dir.path("d")]).expect("sent");
    assert_eq!(contents(&dir.path("in/d")), [b"oak"]);
}

#[test]
#[ignore = "needs root, exfat-fuse and exfatprogs"]
fn names_that_a_disk_refuses_or_folds_get_substitutes() {
    let (dir, _ada, _bob) = pair("--accept-files", "");
    let _disk = Exfat::mount(&dir);
    for folder in ["d/Docs", "d/DOCS", "d/why?/inner"] {
        fs::create_dir_all(dir.path(folder)).expect("made");
    }
    for name in ["12:00.jpg", "12_00.jpg", "Notes", "NOTES", "Docs/a", "DOCS/a", "why?/inner/b"] {
        dir.file(&format!("d/{name}"), name, 0o600);
    }
    let error = ctl(&dir, "ada", &["send-file", "bob", &dir.path("d")]).expect_err("not the same names");
    assert_eq!(contents(&dir.path("in/d")), contents(&dir.path("d")));
    assert!(
        error.contains("'12:00.jpg' is renamed to '12_00~") && error.matches("renamed").count() == 4,
        "{error}"
    );
    let paths: Vec<_> = (0..9).map(|n| dir.file(&format!("09:0{n}.jpg"), [n], 0o600)).collect();
    let words: Vec<_> = ["send-file", "bob"].into_iter().chain(paths.iter().map(String::as_str)).collect();
    ctl(&dir, "ada", &words).expect("as single files");
    assert!((0..9).all(|n| contents(&dir.path(&format!("in/09_0{n}.jpg"))) == [[n]]));
}

#[test]
#[ignore = "needs root, exfat-fuse and exfatprogs"]
fn two_names_that_are_one_on_the_disk_stay_two_files_through_a_cut_and_a_crash() {
    let dir = Arc::new(Dir::new());
    let (_disk, (key, rule)) = (Exfat::mount(&dir), named(&dir));
    // Each pair has a piece of its own: before the checkpoint, before the crash, and after it.
    let sizes = [20, 8, PIECE_BYTES].into_iter().cycle();
    let files: Vec<_> = ["a", "A", "x", "b", "B", "y", "c", "C"].into_iter().zip(sizes.map(noise)).collect();
    let archive: Vec<_> = files.iter().flat_map(|(name, bytes)| entry(name, bytes)).collect();
    let bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    let mut client = send_archive(&key, &bob, &archive, 0, PIECE_BYTES);
    smol::block_on(client.0.drive(client.1.close())).expect("closed");
    assert_eq!(client.reply(), None);
    let mut client = send_archive(&key, &bob, &archive, PIECE_BYTES, 2 * PIECE_BYTES);
    until("the second piece", || {
        smol::block_on(client.0.drive(smol::future::yield_now()));
        fs::metadata(dir.path("in/.warren-1-0.part/y")).ok()
    });
    drop(bob);
    let mut bob = Node::lasting(&dir, "bob", &["--accept-files", &rule]);
    let verdict = send_archive(&key, &bob, &archive, PIECE_BYTES, archive.len()).reply();
    assert_eq!(verdict.map(|(verdict, _)| verdict), Some(PARTIAL));
    assert_eq!(reaches(&mut bob, 1, "failed").text("cause").matches("is renamed").count(), 3);
    let mut sent: Vec<_> = files.into_iter().map(|(_, bytes)| bytes).collect();
    sent.sort();
    assert!(contents(&dir.path("in")) == sent);
}

#[test]
#[ignore = "needs root, exfat-fuse and exfatprogs"]
fn the_advice_for_a_key_on_exfat_works() {
    let dir = Dir::new();
    let disk = Exfat::mount(&dir);
    let id = || finish(&dir, &["id", "--state-dir", &disk.0]);
    let (made, refused) = (id(), id());
    assert!(refused.code == Some(1) && !refused.stderr.contains("chmod"), "{refused:?}");
    let options = refused.stderr.split_once("mount it with -o ").expect("advice").1.trim();
    let script =
        format!("sync in/identity.key && umount in && mount -t exfat-fuse -o loop,{options} disk in");
    let output =
        Command::new("sh").args(["-c", &script]).current_dir(dir.path("")).output().expect("a shell");
    assert!(output.status.success(), "{output:?}");
    let read = id();
    assert_eq!((read.stdout, read.stderr), (made.stdout, String::new()));
}
