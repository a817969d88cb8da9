use std::path::PathBuf;

use super::*;
use crate::testing::TestDir;

fn make_pipe(dir: &TestDir) -> PathBuf {
    let pipe = dir.0.join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("coreutils").success());
    pipe
}

#[test]
fn only_regular_files_are_opened_and_replaced() {
    let dir = TestDir::new();
    let socket = dir.0.join("socket");
    let _listener = std::os::unix::net::UnixListener::bind(&socket).expect("binds");
    for path in [make_pipe(&dir), "/dev/null".into(), "/dev/zero".into(), dir.0.clone()] {
        assert_eq!(open(&path).expect_err("refused").kind(), io::ErrorKind::InvalidInput, "{path:?}");
        assert_eq!(write_atomically(&path, b"x").expect_err("refused").kind(), io::ErrorKind::InvalidInput);
    }
    assert!(open(&socket).is_err() && write_atomically(&socket, b"x").is_err());
    assert_eq!(fs::read_dir(&dir.0).expect("there").count(), 2, "no temporary file is left");
}

#[test]
fn a_pipe_is_read_to_its_end() {
    let dir = TestDir::new();
    let pipe = make_pipe(&dir);
    let write = |parts: &'static [&str]| {
        let pipe = pipe.clone();
        std::thread::spawn(move || {
            let mut pipe = fs::OpenOptions::new().write(true).open(pipe).expect("there is a reader");
            for part in parts {
                std::thread::sleep(Duration::from_millis(20));
                pipe.write_all(part.as_bytes()).expect("writes");
            }
        })
    };
    let writer = write(&["room ", "home"]);
    assert_eq!(read_any(&pipe, 100).expect("reads"), b"room home");
    writer.join().expect("ends");
    let writer = write(&[]);
    assert_eq!(read_any(&pipe, 100).expect_err("empty").kind(), io::ErrorKind::UnexpectedEof);
    writer.join().expect("ends");
    assert_eq!(read_any(Path::new("/dev/null"), 100).expect("empty"), b"");
    assert!(read_any(Path::new("/dev/zero"), 100).expect("more than enough").len() > 100);
}

#[test]
fn only_leftovers_of_interrupted_writes_are_removed() {
    let dir = TestDir::new();
    let kept = ["peers", "peers.tmp", "peers.12x.tmp", "peers..tmp", "peersons.1.tmp", "key.1.tmp"];
    for name in kept.iter().chain(&["peers.1.tmp", "peers.23456.tmp"]) {
        fs::write(dir.0.join(name), name).expect("writes");
    }
    remove_leftovers(&dir.0.join("peers"));
    let mut left: Vec<_> =
        fs::read_dir(&dir.0).expect("there").flatten().map(|entry| entry.file_name()).collect();
    left.sort();
    let mut kept = kept.to_vec();
    kept.sort_unstable();
    assert_eq!(left, kept);
}
