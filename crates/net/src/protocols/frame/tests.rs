//! Tests of the framing.

use futures::io::Cursor;

use super::*;

#[test]
fn a_message_above_the_limit_is_not_read() {
    let mut wire = Cursor::new(vec![0xff, 0x7f, 0, 0]);
    let refused = smol::block_on(read::<()>(&mut wire, 1000)).expect_err("it is too long");
    assert_eq!((refused.kind(), wire.position()), (io::ErrorKind::InvalidData, 2));
}

#[test]
fn bytes_behind_a_message_are_not_read() {
    let mut wire = Vec::new();
    smol::block_on(write(&mut wire, &String::from("one"))).expect("writes");
    wire.extend(b"more");
    let mut wire = Cursor::new(wire);
    assert_eq!(smol::block_on(read::<String>(&mut wire, 100)).expect("reads"), "one");
    assert_eq!(wire.into_inner().len() as u64, 6 + 4);
}
