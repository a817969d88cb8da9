//! What `tests/fuzz` puts into the file `outbox`.

use warren_base::protobuf::{write_bytes, write_varint};
use warren_net::internal::fuzzing::{key, round_trip};
use warren_private::sealed;

use super::{Outbox, file::Contents};

/// Reads the input as the file, and as a record behind its encryption, which a fuzzer could not pass.
pub fn record(input: &[u8]) -> bool {
    let key = &key(1);
    assert!(Contents::default().decode(input, key).0.is_empty(), "a message that nobody has sealed");
    round_trip(input, &|record| {
        let (mut outbox, mut bytes) =
            (Outbox::open(None, key, &Default::default()), Contents::default().encode(&mut [], key));
        let record = sealed::seal(key, &sealed::public_key(key)?, record)?;
        write_varint(&mut bytes, record.len() as u64);
        bytes.extend(record);
        let (to, unsent) = outbox.contents.decode(&bytes, key).0.pop()?;
        outbox.queue(to).messages.push(unsent);
        outbox.queues[0].messages[0].record.clear();
        outbox.contents.encode(&mut outbox.queues, key);
        sealed::open(key, &outbox.queues[0].messages[0].record)
    })
}

pub fn records() -> Vec<Vec<u8>> {
    let fields: [&[u8]; _] =
        [&[1, 2, 1, 0], b"den", b"point", b"hello", b"", &[6; 32], &[7; 40], &[8; 40], b"old"];
    let mut record = Vec::new();
    (1..).zip(fields).for_each(|(tag, field)| write_bytes(&mut record, tag, field));
    vec![record]
}
