//! What a program writes to a node: lines that should be JSON commands.
#![no_main]

use std::{
    fs::File,
    io::{Seek, Write},
};

use futures::executor::block_on;
use rustix::fs::MemfdFlags;
use warren::{
    face::{
        json::{self, Reading},
        stdio::{Line, Lines},
    },
    limits,
    rooms::Invitation,
};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut lines = lines(data);
    if !is_plain(data) {
        while let Some(line) = block_on(lines.next()).expect("memory can be read") {
            if let Line::Text(text) = line {
                obey(&text);
            }
        }
        return;
    }
    for expected in data.split_inclusive(|byte| *byte == b'\n') {
        let line = block_on(lines.next()).expect("memory can be read").expect("as many lines as there are");
        check(&line, expected);
        if let Line::Text(text) = line {
            obey(&text);
        }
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

/// How deep brackets are nested, counted on what is left without the strings.
fn depth(json: &str) -> usize {
    let json = json.replace(r"\\", "").replace("\\\"", "");
    let brackets = json.split('"').step_by(2).flat_map(str::chars);
    let depths = brackets.scan(0_usize, |depth, c| {
        match c {
            '[' | '{' => *depth += 1,
            ']' | '}' => *depth -= 1,
            _ => {}
        }
        Some(*depth)
    });
    depths.max().unwrap_or_default()
}

/// A command says the same when it is written again, and a refusal is JSON.
fn obey(text: &str) {
    match json::parse(text) {
        Ok(ask) => {
            let is_json = text.trim_start().starts_with('{');
            assert!(!is_json || depth(text) <= limits::JSON_DEPTH, "{} deep", depth(text));
            let again = json::parse(&json::command(&ask.command, 1)).expect("it is a command");
            assert_eq!(format!("{:?}", again.command), format!("{:?}", ask.command));
        }
        Err(bad) => {
            let line = json::error(bad.name, bad.id.as_deref(), bad.code, &bad.message);
            let reading = json::read(&line).expect("one object");
            let message = Invitation::hide_secrets(&bad.message);
            assert_eq!((reading.text("event"), reading.text("message")), ("error", message.as_str()));
        }
    }
}
