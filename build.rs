//! With the feature `member-page`, has `browser/build` make `peer.html` in `OUT_DIR`. Without it, does nothing.

use std::{env, io, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if !cfg!(feature = "member-page") {
        return;
    }
    for source in ["browser/build", "browser/package-lock.json", "browser/src", "src/app/frontend/web/page"] {
        println!("cargo::rerun-if-changed={source}");
    }
    if let Err(why) = build_page() {
        for line in why.lines().filter(|line| !line.is_empty()) {
            println!("cargo::error={line}");
        }
        println!(
            "cargo::error=cannot build the page for browsers, which needs python3 and npm; \
             leave out the feature member-page to get a warren without that page"
        );
    }
}

fn build_page() -> Result<(), String> {
    let folder = env::var_os("OUT_DIR").ok_or("cargo has not set OUT_DIR")?;
    match Command::new("python3").arg("browser/build").arg(folder).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Err("'python3' is missing; install Python 3".into()),
        Err(e) => Err(format!("cannot run 'python3': {e}")),
    }
}
