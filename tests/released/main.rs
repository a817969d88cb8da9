//! Programs that were written against a release still compile. The test is that this crate compiles: its modules use
//! every documented item of a release by the path, the signature, the fields and the traits that it had then.
//! `history_files` also runs a released type that no node uses.
#![cfg(feature = "default")]
// A program may use what is deprecated, and may be written in any style.
#![allow(warnings, clippy::all)]

mod history_files;

#[rustfmt::skip]
#[path = "rust/v0_2.rs"]
mod v0_2;

#[rustfmt::skip]
#[path = "rust/v0_3.rs"]
mod v0_3;

#[rustfmt::skip]
#[path = "rust/v0_4.rs"]
mod v0_4;

#[rustfmt::skip]
#[path = "rust/v0_5.rs"]
mod v0_5;

#[rustfmt::skip]
#[path = "rust/v0_6.rs"]
mod v0_6;

#[rustfmt::skip]
#[path = "rust/gossip_v0_6.rs"]
mod gossip_v0_6;

#[rustfmt::skip]
#[path = "rust/net_v0_6.rs"]
mod net_v0_6;

fn any<T>() -> T {
    unreachable!("nothing here is run")
}

fn is_send(_: impl Send) {}
