//! How a node splits its input into lines. The target `typed` parses them.
#![no_main]

use std::{
    fs::File,
    io::{Seek, Write},
};

use futures::executor::block_on;
use rustix::fs::MemfdFlags;
use warren::internal::{
    frontend::{Line, Lines},
    limits,
};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut lines = lines(data);
    if !is_plain(data) {
        while block_on(lines.next()).expect("memory can be read").is_some() {}
        return;
    }
    for expected in data.split_inclusive(|byte| *byte == b'\n') {
        let line = block_on(lines.next()).expect("memory can be read").expect("as many lines as there are");
        check(&line, expected);
    }
    assert_eq!(block_on(lines.next()).expect("memory can be read"), None);
});

/// Whether nothing is converted: there is no sign of UTF-16, no byte-order mark, and no CR that could end a line by itself.
fn is_plain(data: &[u8]) -> bool {
    let has = |part: &[u8]| data.windows(part.len()).any(|window| window == part);
    let marks: [&[u8]; 3] = [b"\xff\xfe", b"\xfe\xff", "\u{feff}".as_bytes()];
    let has_lone_cr = data.split_inclusive(|byte| *byte == b'\n').any(|line| {
        let line = line.strip_suffix(b"\r\n").unwrap_or(line);
        line.contains(&b'\r')
    });
    !data.contains(&0) && !marks.into_iter().any(has) && !has_lone_cr
}

/// A node's input with this in it.
fn lines(data: &[u8]) -> Lines {
    let mut file = File::from(rustix::fs::memfd_create("input", MemfdFlags::CLOEXEC).expect("memory"));
    file.write_all(data).and_then(|()| file.rewind()).expect("memory");
    Lines::new(file.into())
}

/// Nothing else is read than what was written.
fn check(line: &Line, written: &[u8]) {
    let written = written.strip_suffix(b"\n").unwrap_or(written);
    let is_long = written.len() > limits::LINE_BYTES;
    let written = written.strip_suffix(b"\r").unwrap_or(written);
    match line {
        Line::Text(text) => assert_eq!(text.as_bytes(), written),
        Line::TooLong => assert!(is_long, "{} bytes", written.len()),
        Line::NotText => assert!(std::str::from_utf8(written).is_err()),
    }
}
