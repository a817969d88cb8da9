//! Searches what a program knows: its memory, or its files.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// What is looked through at once.
const PIECE: usize = 1 << 20;

/// All memory that a process may write to.
pub(super) fn of(pid: u32) -> Result<Vec<u8>> {
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).context("the process has ended")?;
    let memory = File::open(format!("/proc/{pid}/mem"))?;
    let mut all = Vec::new();
    for line in maps.lines() {
        let mut words = line.split_whitespace();
        let (range, rights) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let Some((from, to)) = range.split_once('-').filter(|_| rights.starts_with("rw")) else { continue };
        let (mut from, to) = (u64::from_str_radix(from, 16)?, u64::from_str_radix(to, 16)?);
        while from < to {
            let mut piece = vec![0; PIECE.min((to - from) as usize)];
            // Some of the kernel's own pages cannot be read.
            let Ok(count) = memory.read_at(&mut piece, from) else { break };
            if count == 0 {
                break;
            }
            all.extend_from_slice(&piece[..count]);
            from += count as u64;
        }
    }
    Ok(all)
}

/// All files of a directory.
pub(super) fn files(dir: &Path) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    for file in fs::read_dir(dir).with_context(|| format!("no {}", dir.display()))? {
        all.extend(fs::read(file?.path())?);
    }
    Ok(all)
}

/// Fails if a word is in there, or a peer ID, as text or as bytes.
pub(super) fn search(what: &str, all: &[u8], words: &[&str], peers: &[String]) -> Result<()> {
    let peers =
        peers.iter().map(|peer| peer.parse::<libp2p::PeerId>().map(|id| (peer.clone(), id.to_bytes())));
    let peers = peers.collect::<Result<Vec<_>, _>>().context("no peer ID")?;
    let words = words.iter().map(|word| ((*word).to_owned(), word.as_bytes().to_vec()));
    let texts: Vec<_> = peers.iter().map(|(peer, _)| (peer.clone(), peer.clone().into_bytes())).collect();
    for (name, bytes) in words.chain(peers).chain(texts) {
        let is_there = all.windows(bytes.len()).any(|window| window == bytes);
        ensure!(!is_there, "{what} has '{name}'");
    }
    println!("{what}: {} kB searched", all.len() / 1000);
    Ok(())
}
