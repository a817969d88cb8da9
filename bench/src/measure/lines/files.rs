//! The time from the start of `warren send-file` or `scp -r` to its end. Every copy is compared with the original.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;
use warren_lab::program::Carrier;
use warren_lab::running::output;
use warren_lab::table::{Limit, aim};
use warren_lab::{Scratch, ssh, write_random};

use super::hosts::{Hosts, SERVER};
use super::ways::{Nodes, Programs};
use super::{Args, NEAR, medians};

const SMALL_FILES: u64 = 2000;

pub(super) fn run(args: &Args, programs: &Programs) -> Result<()> {
    let originals = Scratch::new()?;
    let (file, folder) = (originals.path("file"), originals.path("folder"));
    write_random(&file, args.megabytes * 1_000_000)?;
    for number in 0..SMALL_FILES {
        let inner = folder.join((number % 20).to_string());
        fs::create_dir_all(&inner)?;
        write_random(&inner.join(format!("{number}.txt")), 100 + 5 * number)?;
    }
    for (what, name) in
        [(format!("a file of {} MB", args.megabytes), "file"), (format!("{SMALL_FILES} files"), "folder")]
    {
        let original = originals.path(name);
        let [warren, scp] = medians(args.runs, |seed| {
            let hosts = Hosts::new(Some(NEAR), seed)?;
            let (nodes, (_sshd, config)) = (
                Nodes::start(&hosts, programs, Carrier::Quic)?,
                ssh::serve(&hosts.server.host, SERVER, &hosts.scratch, "")?,
            );
            let (mut warren, mut scp) =
                (hosts.command(&hosts.client, &programs.warren), hosts.command(&hosts.client, "scp"));
            let inbox = hosts.server.home.join("inbox");
            warren.args(["send-file", &nodes.server_id]).arg(&original);
            scp.args(["-r", "-F"]).args([&config, &original]).arg(format!("{SERVER}:{}", inbox.display()));
            let [warren, scp] = [warren, scp].map(|command| seconds(command, &original, &inbox.join(name)));
            Ok([warren?, scp?])
        })?;
        println!("{what} at 100 Mbit/s and 40 ms: warren {warren:.1} s, scp {scp:.1} s");
        aim("time beside scp", warren / scp, "x", Limit::AtMost(1.1));
    }
    Ok(())
}

fn seconds(mut command: Command, original: &Path, copy: &Path) -> Result<f64> {
    let began = Instant::now();
    output(&mut command)?;
    let seconds = began.elapsed().as_secs_f64();
    output(Command::new("diff").args(["-r", "-q"]).args([original, copy]))?;
    if copy.is_dir() { fs::remove_dir_all(copy) } else { fs::remove_file(copy) }?;
    Ok(seconds)
}
