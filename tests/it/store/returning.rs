//! A disk or a file is away, and comes back.

use std::{fs, process::Command, sync::Arc};

use crate::{
    faults::{Machine, fault},
    home::stop,
    net::{Dir, Node, finish, until},
};

/// A home in which the folder `stick` can be mounted at `usb`.
struct Stick(Arc<Dir>);

const PLUG: &str = "mkdir -p stick usb && mount --bind stick usb";
const UNPLUG: &str = "umount --lazy usb";

impl Stick {
    fn run(&self, line: &str) -> bool {
        Command::new("sh")
            .args(["-c", line])
            .current_dir(self.0.path(""))
            .status()
            .is_ok_and(|status| status.success())
    }
}

impl Drop for Stick {
    fn drop(&mut self) {
        self.run(UNPLUG);
    }
}

#[test]
#[ignore = "needs root"]
fn nothing_is_acknowledged_without_the_disk_and_all_is_stored_when_it_is_back() {
    for (harm, cure, restarts, cause) in [
        (UNPLUG, PLUG, true, "mount its disk"),
        (UNPLUG, PLUG, false, "mount its disk"),
        ("mount -o remount,bind,ro usb", "mount -o remount,bind,rw usb", true, "Read-only"),
        ("mv usb/history usb/away", "mv usb/away usb/history", false, "put its directory back"),
    ] {
        let stick = Stick(Arc::new(Dir::new()));
        let (dir, history) = (&stick.0, stick.0.path("usb/history"));
        let start = || Node::at_home(dir, "ada", &["--history", &history]);
        let queue = |text: &str| finish(dir, &["pub", "--queue", "lobby/a", text]).code;
        let [old, held] = ["old", "held"].map(String::from);
        assert!(stick.run(PLUG));
        let mut ada = start();
        assert_eq!(queue(&old), Some(0));
        if restarts {
            stop(ada);
            assert!(stick.run(harm));
            ada = start();
        } else {
            assert!(stick.run(harm));
        }
        assert_eq!(queue(&held), Some(4), "{harm}");
        until(cause, || fault(&mut ada, "not_stored", &history).contains(cause).then_some(()));
        assert!(stick.run(cure));
        crate::faults::until_sound(&mut ada);
        assert_eq!(queue("new"), Some(0));
        for _ in 0..2 {
            let read = finish(dir, &["sub", "lobby/a", "--since", "1h", "-n", "3"]);
            assert!(read.stdout == format!("{old}\n{held}\nnew\n"), "{harm}: {}", read.stderr);
            drop(ada);
            ada = start();
        }
        stop(ada);
        assert!(stick.run("rm -r usb/history"));
        let _ada = start();
        assert_eq!(queue("a first start"), Some(0));
    }
}

#[test]
fn a_private_room_opens_with_its_values_and_its_queue_when_its_key_can_be_read() {
    let dir = Arc::new(Dir::new());
    let start = |room| Machine::start_in(&dir, &["--history", &dir.path("usb"), "--room", room]);
    let mut ada = start("lobby");
    ada.node.invitation("den");
    assert_eq!(ada.run("pub", &["--queue", "--retain", "den/door", "shut"]).code, Some(0));
    ada.stop();
    ada = start("lobby");
    assert!(ada.run("status", &[]).stdout.contains("den: 1 message that no other member has"));
    ada.stop();
    let bring_back = hide(&dir, "private-rooms");
    ada = start("den");
    fault(&mut ada.node, "unreadable", &dir.path("kept/private-rooms"));
    bring_back();
    crate::faults::until_sound(&mut ada.node);
    assert_eq!(ada.run("sub", &["den/door", "--last", "-n", "1"]).stdout, "shut\n");
}

/// Puts a directory in the place of a state file, and returns what brings the file back.
fn hide(dir: &Dir, name: &str) -> impl FnOnce() + use<> {
    let (file, away) = (dir.path(&format!("kept/{name}")), dir.path("away"));
    fs::rename(&file, &away).and_then(|()| fs::create_dir(&file)).expect("blocked");
    move || fs::remove_dir(&file).and_then(|()| fs::rename(&away, &file)).expect("back")
}

#[test]
fn a_withdrawn_right_does_not_come_back_with_its_file() {
    let (mut ada, peers) = (Machine::start(&[]), [(); 2].map(|()| libp2p::PeerId::random().to_string()));
    for peer in &peers {
        ada.node.done("allow", &[("peer", peer), ("rights", "22")]);
    }
    ada.stop();
    let bring_back = hide(&ada.dir, "contacts");
    ada = Machine::start_in(&ada.dir, &[]);
    ada.run("allow", &["--undo", &peers[0]]);
    bring_back();
    let listed = until("the file is used", || {
        ada.node.done("status", &[]);
        Some(ada.node.done("allow", &[]).list("peers")).filter(|listed| !listed.is_empty())
    });
    assert_eq!(Vec::from_iter(listed.iter().map(|peer| peer.text("peerId"))), [&peers[1]]);
}

#[test]
fn a_stored_line_leaves_only_when_the_outbox_can_note_that() {
    let (mut ada, mut bob) = (Machine::start(&[]), Node::start("bob", &[]));
    let mut type_line = |text| {
        ada.node.program.write(format!("{{\"cmd\":\"send\",\"outbox\":true,\"text\":\"{text}\"}}\n"));
        ada.node.wait("an answer", |event| ["ok", "error"].contains(&event.text("event")));
    };
    type_line("stored");
    let bring_back = hide(&ada.dir, "outbox");
    type_line("in memory");
    ada.node.done("connect", &[("addr", &bob.addr)]);
    bob.hear("in memory");
    ada.stop();
    assert_eq!(bob.done("history", &[]).list("messages").len(), 1);
    bring_back();
    let _ada = Machine::start_in(&ada.dir, &["--bootstrap", &bob.addr]);
    bob.hear("stored");
}
