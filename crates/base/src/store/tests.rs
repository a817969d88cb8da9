use super::*;
use crate::testing::TestDir;

fn open(path: &Path) -> (StateFile, Option<Vec<u8>>) {
    StateFile::open(Some(path), 100, &FaultList::default())
}

fn result(file: &StateFile) -> Result<(), String> {
    smol::block_on(file.written()).expect("a result").map_err(|e| e.to_string())
}

#[test]
fn the_latest_write_counts_and_appended_bytes_keep_their_order() {
    let dir = TestDir::new();
    let path = dir.0.join("state");
    let (file, bytes) = open(&path);
    assert_eq!((bytes, result(&file), exists(&path)), (None, Ok(()), false));
    (0..50).for_each(|number| file.write(vec![number]));
    (50..60).for_each(|number| file.append(vec![number]));
    assert_eq!(result(&file), Ok(()));
    assert_eq!(open(&path).1, Some((49..60).collect()));
}

#[test]
fn a_failure_reaches_whoever_waits_and_the_write_is_tried_again() {
    let dir = TestDir::new();
    let path = dir.0.join("state");
    let (file, _) = open(&path);
    fs::create_dir(&path).expect("in the way");
    file.write(b"kept".to_vec());
    for _ in 0..2 {
        let why = result(&file).expect_err("a directory is in the way");
        assert!(why.contains(&path.display().to_string()), "{why}");
    }
    fs::remove_dir(&path).expect("removed");
    assert_eq!(result(&file), Ok(()));
    assert_eq!(fs::read(&path).expect("a file"), b"kept");
}

#[test]
fn each_damaged_file_is_kept_under_a_name_of_its_own() {
    let dir = TestDir::new();
    let path = dir.0.join("state");
    assert_eq!(damaged_copy(&path), None);
    for (bytes, suffix) in [(b"first".to_vec(), ".damaged"), (vec![7; 101], ".damaged-2")] {
        fs::write(&path, &bytes).expect("written");
        let (file, _) = open(&path);
        // One that is too long counts as damaged by itself.
        if bytes.len() <= 100 {
            file.set_damaged();
        }
        file.write_now(b"new".to_vec());
        file.write_now(b"newer".to_vec());
        assert_eq!(fs::read(with_suffix(&path, suffix)).expect("a copy"), bytes);
    }
    assert_eq!(fs::read_dir(&dir.0).expect("there").count(), 3);
    fs::remove_file(with_suffix(&path, ".damaged")).expect("removed");
    assert_eq!(damaged_copy(&path), Some(with_suffix(&path, ".damaged-2")));
}

#[test]
fn a_damaged_file_stays_if_no_name_is_left_for_it() {
    let dir = TestDir::new();
    let path = dir.0.join("state");
    for _ in 0..DAMAGED_COPIES {
        fs::write(&path, "old").expect("written");
        set_aside(&path).expect("a name");
    }
    fs::write(&path, "last").expect("written");
    let (file, _) = open(&path);
    file.set_damaged();
    file.write(b"new".to_vec());
    assert!(result(&file).expect_err("no name").contains("remove them"));
    assert_eq!(fs::read(&path).expect("a file"), b"last");
}

#[test]
fn a_later_version_is_left_alone() {
    let dir = TestDir::new();
    let path = dir.0.join("state");
    for text in ["warren private rooms 2\nx", "# warren clock 10\r\n", "# warren muted 3"] {
        fs::write(&path, text).expect("written");
        let (file, bytes) = open(&path);
        file.write(b"new".to_vec());
        assert!(bytes.is_none() && result(&file).expect_err("refused").contains("later warren"), "{text}");
        assert_eq!(fs::read_to_string(&path).expect("a file"), text);
    }
    for text in ["", "warren ", "warren private rooms 1\n2", "# warren clock 0", "warren clock x", "a 2"] {
        assert!(!is_later_version(text.as_bytes()), "{text}");
    }
}

#[test]
fn nothing_is_appended_after_a_failure() {
    let dir = TestDir::new();
    let path = dir.0.join("state");
    let (file, _) = open(&path);
    file.append(b"lost".to_vec());
    result(&file).expect_err("there is no file");
    fs::write(&path, "torn").expect("written");
    file.append(b"more".to_vec());
    result(&file).expect_err("its end is in doubt");
    assert_eq!(fs::read(&path).expect("a file"), b"torn");
}

#[test]
fn a_write_that_hangs_has_failed_until_it_ends() {
    let (dir, faults) = (TestDir::new(), FaultList::default());
    let path = dir.0.join("state");
    let (file, _) = StateFile::open(Some(&path), 100, &faults);
    file.write_now(b"a".to_vec());
    let obstacle = lock(&path, Duration::ZERO);
    for more in [b"b", b"c"] {
        file.append(more.to_vec());
        assert!(result(&file).expect_err("it hangs").contains("does not answer"));
    }
    assert!(faults.why_unsaved().is_some_and(|why| why.contains("state")));
    drop(obstacle);
    assert!((0..100).any(|_| result(&file).is_ok()));
    assert_eq!((fs::read(&path).expect("a file"), faults.why_unsaved()), (b"abc".to_vec(), None));
}

#[test]
fn a_write_waits_for_a_directory_that_has_gone() {
    let dir = TestDir::new();
    let [usb, away, path] = ["usb", "away", "usb/state"].map(|name| dir.0.join(name));
    fs::create_dir(&usb).expect("made");
    let (file, _) = open(&path);
    fs::rename(&usb, &away).expect("moved");
    file.write(b"kept".to_vec());
    assert!(result(&file).is_err() && !exists(&usb));
    fs::rename(&away, &usb).expect("moved");
    assert_eq!((result(&file), fs::read(&path).expect("a file")), (Ok(()), b"kept".to_vec()));
}

#[test]
fn an_unreadable_note_of_disks_is_not_taken_for_an_empty_one() {
    let TestDir(dir) = &TestDir::new();
    fs::write(dir.join("good"), b"warren disks 1\n/stick/a\0/stick\0").expect("a file");
    let (path, place) = (dir.join("note"), Path::new("/stick/a"));
    std::os::unix::fs::symlink("note", &path).expect("a link to itself");
    let mut note = MountNote::read(Some(path.clone()));
    assert!(note.missing_disk(place).is_err());
    note.record_always(dir, &FaultList::default());
    assert!(path.is_symlink());
    fs::rename(dir.join("good"), &path).expect("a file");
    assert_eq!(note.missing_disk(place).expect("a note").expect("a disk"), Path::new("/stick"));
}
