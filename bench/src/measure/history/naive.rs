//! The obvious way to compare: "send me the IDs of all that you have", over a TCP connection.

use std::collections::HashSet;
use std::io::{BufReader, BufWriter, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use warren_lab::Host;

/// An ID, and the time of the message.
const ENTRY: usize = 32 + 8;

/// Bytes of an ID.
const ID: usize = 32;

/// What both have, but for the last `missing` ones. Entries are random, as IDs are.
pub(super) struct Sets {
    pub(super) entries: usize,
    pub(super) missing: usize,
    /// Bytes of each message.
    pub(super) envelope: usize,
}

/// Connects, then compares. Returns how long it took from the question to the last missing message. `begin` is called
/// before the question.
pub(super) fn compare(
    (server, ip): (&Host, IpAddr),
    client: &Host,
    sets: &Sets,
    begin: impl FnOnce() -> Result<()>,
) -> Result<Duration> {
    let listener = server.on(|| Ok(TcpListener::bind((ip, 0))?))?;
    let to = listener.local_addr()?;
    let mut random = fastrand::Rng::with_seed(1);
    let all: Vec<[u8; ENTRY]> = (0..sets.entries).map(|_| std::array::from_fn(|_| random.u8(..))).collect();
    std::thread::scope(|scope| {
        let serving = scope.spawn(|| serve(&listener, &all, sets.envelope));
        let stream = client.on(|| Ok(TcpStream::connect(to)?))?;
        begin()?;
        let start = Instant::now();
        ask(&stream, &all[..sets.entries - sets.missing], sets)?;
        let took = start.elapsed();
        drop(stream);
        serving.join().map_err(|_| anyhow!("a thread panicked"))??;
        Ok(took)
    })
}

fn serve(listener: &TcpListener, all: &[[u8; ENTRY]], envelope: usize) -> Result<()> {
    let (stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    let (mut from, mut to) = (BufReader::new(&stream), BufWriter::new(&stream));
    from.read_exact(&mut [0])?;
    to.write_all(&(all.len() as u32).to_be_bytes())?;
    all.iter().try_for_each(|entry| to.write_all(entry))?;
    to.flush()?;
    let mut wanted = [0; 4];
    from.read_exact(&mut wanted)?;
    let known: HashSet<&[u8]> = all.iter().map(|entry| &entry[..ID]).collect();
    let message = vec![0; envelope];
    for _ in 0..u32::from_be_bytes(wanted) {
        let mut id = [0; ID];
        from.read_exact(&mut id)?;
        ensure!(known.contains(&id[..]), "an unknown ID is wanted");
        to.write_all(&message)?;
    }
    to.flush().context("the other end is gone")
}

fn ask(stream: &TcpStream, own: &[[u8; ENTRY]], sets: &Sets) -> Result<()> {
    stream.set_nodelay(true)?;
    let (mut from, mut to) = (BufReader::new(stream), BufWriter::new(stream));
    to.write_all(&[1])?;
    to.flush()?;
    let own: HashSet<&[u8]> = own.iter().map(|entry| &entry[..ID]).collect();
    let mut count = [0; 4];
    from.read_exact(&mut count)?;
    let mut wanted = Vec::new();
    for _ in 0..u32::from_be_bytes(count) {
        let mut entry = [0; ENTRY];
        from.read_exact(&mut entry)?;
        if !own.contains(&entry[..ID]) {
            wanted.push(entry);
        }
    }
    to.write_all(&(wanted.len() as u32).to_be_bytes())?;
    wanted.iter().try_for_each(|entry| to.write_all(&entry[..ID]))?;
    to.flush()?;
    ensure!(wanted.len() == sets.missing, "{} IDs are missing", wanted.len());
    from.read_exact(&mut vec![0; sets.missing * sets.envelope]).context("the other end is gone")
}
