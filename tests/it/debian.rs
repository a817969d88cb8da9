//! The scripts of Debian's package that can be tested without systemd. `cross/debian/installed` tests the whole package.

use std::{env, fs, process::Command};

use crate::net::Dir;

#[test]
fn an_inbox_whose_disk_hangs_holds_up_no_start() {
    // The stand-in for a hanging call ends when the test's directory is removed.
    for (call, code) in [("exit 0", 0), ("while [ -e \"$0\" ]; do sleep 0.1; done", 124)] {
        let dir = Dir::new();
        dir.file("grep", "#!/bin/sh\n[ \"$1\" = -Eq ] || exec /bin/grep \"$@\"\n", 0o700);
        for program in ["install", "stat"] {
            dir.file(program, format!("#!/bin/sh\n{call}\n"), 0o700);
        }
        let status = Command::new("sh")
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/cross/debian/make-inbox"))
            .env("PATH", format!("{}:{}", dir.path(""), env::var("PATH").expect("a search path")))
            .stderr(fs::File::create(dir.path("errors")).expect("a file"))
            .status();
        assert_eq!(status.expect("it runs").code(), Some(code));
        let errors = fs::read_to_string(dir.path("errors")).expect("the file");
        assert_eq!(errors.contains("does not answer"), code != 0, "{errors}");
    }
}
