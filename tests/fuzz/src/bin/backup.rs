//! The file that `warren restore` reads.
#![no_main]

use warren::fuzzing::BACKUP;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&BACKUP), |input: &[u8]| {
    BACKUP.run(input);
});
