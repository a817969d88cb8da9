//! Targets that have several parsers. Each parser is fuzzed by a process of its own, so that each gets the same time.

use std::{env, fs, path::Path, sync::LazyLock};

use warren::fuzzing::Target;

static PARSER: LazyLock<u8> = LazyLock::new(|| {
    env::var("WARREN_FUZZ_PARSER").map_or(0, |number| number.parse().expect("the number of a parser"))
});

/// Writes the valid inputs of each parser to a folder of its own, whose path is `WARREN_FUZZ_INPUTS`, a dot and its number.
pub(crate) fn write_samples(target: &Target) {
    let Ok(prefix) = env::var("WARREN_FUZZ_INPUTS") else { return };
    for (number, sample) in target.samples().iter().enumerate() {
        let folder = format!("{prefix}.{}", sample[0]);
        fs::create_dir_all(&folder).expect("a folder for inputs");
        fs::write(Path::new(&folder).join(format!("sample-{number}")), &sample[1..])
            .expect("room for inputs");
    }
}

pub(crate) fn run(target: &Target, input: &[u8]) {
    target.run(&[&[*PARSER], input].concat());
}
