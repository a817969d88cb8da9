//! What `tests/fuzz` puts into the files of a transfer: its record, a folder's list, and a folder's checkpoint.

use std::fs;

use warren_net::internal::fuzzing::{round_trip, texts, with_file};

use crate::{
    files::{archive::Head, os_text},
    transfers::{limits, part, record::Record, wire::HASH_BYTES},
};

const SIZE: u64 = 1 << 20;

pub fn read(input: &[u8]) -> bool {
    let checkpoint = part::read_checkpoint(input, SIZE, &mut vec![0; HASH_BYTES + limits::PIECE_BYTES]);
    assert!(checkpoint.as_ref().is_none_or(|(_, offset, more)| offset + *more as u64 <= SIZE));
    let is_head = round_trip(input, &|mut bytes| Some(Head::read(&mut bytes).ok()??.encode()));
    let is_record = round_trip(input, &|bytes| {
        let record = Record::decode(bytes, "", &Default::default())?;
        with_file("0", &[], |dir| {
            assert_eq!(Record { file: os_text::encode(dir.join("0")), ..record }.save(), None);
            fs::read(dir.join("0")).ok()
        })
    });
    checkpoint.is_some() || is_head || is_record
}

pub fn samples() -> Vec<Vec<u8>> {
    texts(&[
        &"1,100,1,7,0,1,PEER,waiting,album,/srv/album,,folder,5,a link,".replace(',', "\0"),
        &format!("warren folder 1\n{}rest", "\0".repeat(24)),
        &format!("warren folder 2\n{}\x01arest", "\0".repeat(47)),
    ])
}
