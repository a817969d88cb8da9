//! The actions of `bench/table` with the Rust library. `bench/benchlib/table/ways.py` describes them.
//!
//! The program takes over the state of a stopped node, which is a member of the private room `den`. It has two actions of
//! its own: `offer` serves the input as a stream, and `download` prints a peer's stream.

use std::{
    env, fs,
    io::{self, BufWriter, Write},
    path::Path,
    process,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Context, Result, bail};
use futures::{StreamExt, TryStreamExt, io::AllowStdIo, stream};
use smol::Timer;
use warren::{Room, Start, Subscription, Warren};

const ROOM: &str = "den";
const INPUT: &str = "input";
/// Calls that run at once, as many as the JSON client has commands without an answer.
const WINDOW: usize = 128;
/// Time after which a request counts as lost.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two looks at the room's members.
const MEMBER_POLL: Duration = Duration::from_millis(10);

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [state, addr, other, action, target, count] = &arguments[..] else {
        bail!("usage: warren-embedded STATE_DIR ADDRESS OTHER_ADDRESS|alone ACTION TARGET COUNT");
    };
    smol::block_on(async {
        let (node, room) = start(Path::new(state), addr, other).await?;
        fs::write(env::var("READY")?, "")?;
        io::stdin().read_line(&mut String::new())?;
        let mut output = BufWriter::new(io::stdout().lock());
        act(&node, &room, action, target, count.parse()?, &mut output).await?;
        output.flush()?;
        // A sender's node is needed until the reader has everything. The table then closes the input.
        io::copy(&mut io::stdin(), &mut io::sink())?;
        // The nodes of the other interfaces do not stop within the measurement either.
        process::exit(0)
    })
}

/// Starts the node, and waits for the other member if there is one.
async fn start(state: &Path, addr: &str, other: &str) -> Result<(Warren, Room)> {
    let is_alone = other == "alone";
    let mut builder = Warren::builder().state_dir(state).history_dir(state.join("conversation"));
    if !is_alone {
        builder = builder.bootstrap(other);
    }
    let node = builder.listen(addr).mdns(false).port_mapping(false).spawn().await?;
    let room = node.join(ROOM).await?;
    while !is_alone && room.members().await?.is_empty() {
        Timer::after(MEMBER_POLL).await;
    }
    Ok((node, room))
}

async fn act(
    node: &Warren,
    room: &Room,
    action: &str,
    target: &str,
    count: usize,
    output: &mut impl Write,
) -> Result<()> {
    let subject = target.split_once('/').map_or("", |(_, subject)| subject);
    let since = Start::Since(UNIX_EPOCH);
    match action {
        "publish" if subject.is_empty() => room.say_all(fs::read_to_string(INPUT)?.lines()).await?,
        "publish" => room.publish_all(subject, fs::read_to_string(INPUT)?.lines()).await?,
        "trickle" => {
            for line in io::stdin().lines() {
                room.publish(subject, line?).await?;
            }
        }
        "retain" => {
            stream::iter(fs::read_to_string(INPUT)?.lines().enumerate())
                .map(|(number, line)| room.publish_retained(format!("{subject}/{number}"), line))
                .buffered(WINDOW)
                .try_collect::<()>()
                .await?;
        }
        "put" => room.publish(subject, fs::read(INPUT)?).await?,
        "subscribe" if subject.is_empty() => {
            print(room.chat_from(since).await?, count, b"\n", output).await?
        }
        "subscribe" | "history" => {
            print(room.subscribe_from(subject, since).await?, count, b"\n", output).await?
        }
        "get" => print(room.subscribe_from(subject, since).await?, count, b"", output).await?,
        "retained" => {
            for message in room.retained(subject).await? {
                writeln!(output, "{}", message.text())?;
            }
        }
        "request" => {
            let peer = target.parse()?;
            for line in fs::read_to_string(INPUT)?.lines() {
                output.write_all(&node.request(peer, "echo", line, REQUEST_TIMEOUT).await?)?;
                output.write_all(b"\n")?;
            }
        }
        "direct" => {
            let peer = target.parse()?;
            let mut last = None;
            for line in fs::read_to_string(INPUT)?.lines() {
                last = Some(node.send_direct(peer, line).await?);
            }
            last.context("the input is empty")?.delivered().await?;
        }
        "offer" => {
            let mut stream = node.listen(INPUT, room).await?.accept().await?;
            stream.write_all(&fs::read(INPUT)?).await?;
            stream.finish()?;
        }
        "download" => {
            let stream = node.connect(target.parse()?, INPUT).await?;
            smol::io::copy(&stream, AllowStdIo::new(output)).await?;
        }
        _ => bail!("the library has no action '{action}'"),
    }
    Ok(())
}

/// Prints `count` payloads, each followed by `end`. The first one is flushed, because the table waits for it.
async fn print(mut messages: Subscription, count: usize, end: &[u8], output: &mut impl Write) -> Result<()> {
    for number in 0..count {
        let message = messages.next().await.context("the node has stopped")??;
        output.write_all(message.payload())?;
        output.write_all(end)?;
        if number == 0 {
            output.flush()?;
        }
    }
    Ok(())
}
