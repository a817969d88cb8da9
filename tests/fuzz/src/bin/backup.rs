//! The file that `warren restore` reads.
#![no_main]

use warren::fuzzing::BACKUP;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&BACKUP), |input: &[u8]| {
    parsers::run(&BACKUP, input);
});
