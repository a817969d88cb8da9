//! A small machine: programs that have only so much memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};

/// How the kernel holds a program to it.
pub enum MemoryLimit {
    /// All that is resident; in version 2 of control groups also what the kernel keeps for the program, as its sockets'
    /// buffers. What is over it gets the program killed.
    Cgroup(Cgroup),
    /// RLIMIT_DATA, as procd sets it on OpenWrt: heap, stacks and other private memory, resident or not. What is over it
    /// is not given. Unit: kB.
    Data(u64),
}

/// A control group of its own, gone when this is dropped. The program must have ended by then.
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Fails where the machine has no control groups for memory, or lets nobody make one.
    pub fn new(bytes: u64) -> Result<Self> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let root = Path::new("/sys/fs/cgroup");
        // Version 2 has one tree for all controllers, version 1 one for each.
        let is_unified = root.join("cgroup.controllers").exists();
        let (tree, limit) = match is_unified {
            true => (root.to_owned(), "memory.max"),
            false => (root.join("memory"), "memory.limit_in_bytes"),
        };
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let group = Cgroup(tree.join(format!("warren-lab-{}x{number}", std::process::id())));
        fs::create_dir(&group.0).with_context(|| format!("cannot make {}", group.0.display()))?;
        let limit = group.0.join(limit);
        ensure!(limit.exists(), "{} limits no memory", tree.display());
        fs::write(&limit, bytes.to_string()).with_context(|| format!("cannot write {}", limit.display()))?;
        if is_unified {
            // Absent where the kernel has no swap. Version 1 has a limit for both, and only in some kernels.
            let _ = fs::write(group.0.join("memory.swap.max"), "0");
        }
        Ok(group)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // An empty group that is left does no harm.
        let _ = fs::remove_dir(&self.0);
    }
}

impl MemoryLimit {
    /// The same command, held to the limit from its first instruction. The process is the program's own: the shell that
    /// sets the limit becomes it.
    pub fn hold(&self, command: &Command) -> Command {
        let (script, value) = match self {
            MemoryLimit::Cgroup(group) => {
                (r#"echo $$ >"$0" && exec "$@""#, group.0.join("cgroup.procs").into_os_string())
            }
            MemoryLimit::Data(kb) => (r#"ulimit -d "$0" && exec "$@""#, kb.to_string().into()),
        };
        let mut held = Command::new("sh");
        held.arg("-c").arg(script).arg(value);
        crate::running::wrap(held, command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The kernel names what it holds a process to.
    #[test]
    fn a_program_is_held_to_its_data() -> Result<()> {
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -d; echo $WORD"]).env("WORD", "kept");
        let output = MemoryLimit::Data(24 * 1024).hold(&command).output()?;
        assert_eq!(String::from_utf8_lossy(&output.stdout), "24576\nkept\n");
        Ok(())
    }
}
