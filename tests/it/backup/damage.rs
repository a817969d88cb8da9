//! A backup does not replace one that may have what the node has lost.

use std::{fs, sync::Arc};

use super::{command, done, exists, refused, run, tree};
use crate::{
    faults::fault,
    home::stop,
    net::{Dir, Node},
};

const NIGHTLY: &str = "backup --state-dir ada nightly";

/// A stopped node with one long message in the history `usb`, and its backup.
fn home() -> Arc<Dir> {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &["--history", &dir.path("usb")]);
    ada.invitation("den");
    done(&dir, NIGHTLY);
    done(&dir, &format!("pub --control ada.socket --queue lobby {}", "x".repeat(9000)));
    assert!(!done(&dir, NIGHTLY).contains("damaged"));
    stop(ada)
}

#[test]
fn damage_to_any_page_of_the_database_is_found() {
    let dir = home();
    let (before, whole) = (tree(&dir, "usb"), fs::read(dir.path("usb/history.db")).expect("there"));
    done(&dir, NIGHTLY);
    assert!(tree(&dir, "usb") == before);
    let good = fs::read(dir.path("nightly")).expect("there");
    let size = usize::from(u16::from_be_bytes([whole[16], whole[17]]));
    // The second page is SQLite's map for shrinking the file, and has no data.
    for page in (0..whole.len() / size).filter(|page| *page != 1) {
        let mut bytes = whole.clone();
        bytes[page * size..][..size].fill(0);
        dir.file("usb/history.db", bytes, 0o600);
        assert!(run(&dir, NIGHTLY).stderr.contains("(history.db), so 'nightly' stays"), "page {page}");
    }
    assert!(fs::read(dir.path("nightly")).expect("there") == good);
    for target in ["other", "--replace nightly"] {
        assert!(done(&dir, &format!("backup --state-dir ada {target}")).contains("damaged   history.db"));
    }
}

#[test]
fn each_sign_of_a_loss_keeps_the_earlier_backup() {
    let dir = home();
    for (name, why) in [("ada/private-rooms", "the earlier backup has"), ("usb/history.db", "has no history")]
    {
        fs::rename(dir.path(name), dir.path("away")).expect("moved");
        refused(&dir, NIGHTLY, why);
        fs::rename(dir.path("away"), dir.path(name)).expect("moved");
    }
    let [keys, rooms] =
        ["ada/private-rooms", "ada/paired-rooms"].map(|name| fs::read(dir.path(name)).expect("there"));
    for name in [
        "ada/private-rooms",
        "ada/contacts",
        "ada/mail",
        "ada/remembered",
        "ada/paired-rooms",
        "ada/mqtt-sessions",
        "usb/mqtt-journal",
        "ada/muted.damaged",
        "usb/history.db.damaged-2",
    ] {
        if name == "ada/mail" {
            dir.file(name, "", 0o600);
            refused(&dir, NIGHTLY, "mail");
        }
        let path = dir.file(name, "torn\n", 0o600);
        refused(&dir, NIGHTLY, &name[4..]);
        fs::remove_file(path).expect("removed");
    }
    dir.file("ada/private-rooms", keys, 0o600);
    dir.file("ada/paired-rooms", rooms, 0o600);
    dir.file("ada/peers.damaged", "only a cache", 0o600);
    fs::create_dir(dir.path("ada/files")).expect("made");
    dir.file("ada/files/letter", "dear ada", 0o600);
    done(&dir, NIGHTLY);
    fs::remove_dir_all(dir.path("ada/files")).expect("removed");
    refused(&dir, NIGHTLY, "received files");
    fs::remove_dir_all(dir.path("usb")).and_then(|()| fs::create_dir(dir.path("usb"))).expect("emptied");
    refused(&dir, NIGHTLY, "has no history");
    let mut ada = Node::lasting(&dir, "ada", &["--history", &dir.path("usb")]);
    fault(&mut ada, "damaged", &dir.path("usb/history.db"));
    refused(&dir, NIGHTLY, "history.db.damaged");
    done(&dir, "id --state-dir bob");
    refused(&dir, "backup --state-dir bob nightly", "another key");
}

#[test]
fn a_backup_holds_no_backup() {
    let dir = Dir::new();
    done(&dir, "id --state-dir ada");
    fs::create_dir(dir.path("ada/old")).expect("made");
    dir.file("ada/script", "warren backup nightly\n", 0o700);
    let output = fs::File::create(dir.path("ada/first")).expect("made");
    assert!(command(&dir, "backup --state-dir ada").stdout(output).output().expect("ends").status.success());
    for _ in 0..2 {
        assert!(done(&dir, "backup --state-dir ada ada/old/last").contains("lacks     received files"));
    }
    done(&dir, "restore --state-dir new ada/old/last");
    assert!(exists(&dir, "new/script") && !exists(&dir, "new/first") && tree(&dir, "new/old").is_empty());
}

#[test]
fn a_damaged_body_and_emptied_files_are_told_and_keep_the_earlier_backup() {
    let dir = home();
    let start = || Node::lasting(&dir, "ada", &["--history", &dir.path("usb")]);
    let ada = start();
    dir.file("map", [7; 40_000], 0o600);
    done(&dir, "pub --control ada.socket --queue lobby/map --file map");
    stop(ada);
    done(&dir, NIGHTLY);
    let body = fs::read_dir(dir.path("usb/bodies")).expect("there").flatten().next().expect("a body").path();
    let mut bytes = fs::read(&body).expect("there");
    bytes[30_000] ^= 1;
    fs::write(body, &bytes).expect("written");
    refused(&dir, NIGHTLY, "(bodies)");
    let mut ada = start();
    run(&dir, "sub --control ada.socket lobby/map --since 1h --timeout 2");
    fault(&mut ada, "damaged", &dir.path("usb/bodies"));
    assert!(fs::read(dir.path("usb/bodies.damaged")).expect("kept") == bytes);
    stop(ada);
    let emptied = ["usb/history.db", "ada/contacts"].map(|name| dir.file(name, "", 0o600));
    let mut ada = start();
    emptied.iter().for_each(|path| drop(fault(&mut ada, "damaged", path)));
    ["bodies.damaged", "history.db.damaged", "contacts"]
        .into_iter()
        .for_each(|name| refused(&dir, NIGHTLY, name));
}
