//! The valid inputs from which a target begins.

use std::{env, fs, path::Path};

use warren::fuzzing::Target;

/// Writes them to the folder that `run` names, before the fuzzer reads it.
pub(crate) fn write(target: &Target) {
    let Some(folder) = env::var_os("WARREN_FUZZ_INPUTS") else { return };
    for (number, sample) in target.samples().iter().enumerate() {
        fs::write(Path::new(&folder).join(format!("sample-{number}")), sample).expect("a folder for inputs");
    }
}
