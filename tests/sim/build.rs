//! Compiles the library that the simulation preloads into its processes.

use std::{env, path::PathBuf, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=src/preload.c");
    let library = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it")).join("preload.so");
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-O2", "-Wall", "src/preload.c", "-o"])
        .arg(&library)
        .status()
        .expect("the simulation needs a C compiler named cc");
    assert!(status.success(), "cc could not compile src/preload.c");
}
