//! Connects two machines behind NATs: first through a relay, then directly.
//!
//! Run `warren relay` on a machine with a public address. It prints its addresses, each of which can be RELAY.
//!
//! ```text
//! punch RELAY            prints its own ADDRESS, and echoes what peers send
//! punch RELAY ADDRESS    sends each line of its input to that peer, and prints the echo
//! ```

use std::{error::Error, io, process::ExitCode};

use futures::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, StreamExt, io::BufReader};
use libp2p::{Multiaddr, PeerId, StreamProtocol, identity::Keypair, multiaddr::Protocol};
use smol::{Unblock, future};
use warren_net::{Builder, Endpoint, Event, Stream};

const ECHO: StreamProtocol = StreamProtocol::new("/example/echo/1.0.0");

/// The most bytes that are read from one stream.
const MAX_BYTES: u64 = 64 * 1024;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    if let Err(error) = smol::block_on(run()) {
        eprintln!("punch: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result {
    let mut args = std::env::args().skip(1);
    let relay = args.next().ok_or("usage: punch RELAY [ADDRESS]")?;
    let builder = Builder::new(Keypair::generate_ed25519())
        .listen("/ip4/0.0.0.0/udp/0/quic-v1".parse()?)
        .listen("/ip4/0.0.0.0/tcp/0".parse()?)
        .relay(relay.parse()?);
    match args.next() {
        None => serve(builder.accept(ECHO).build()?).await,
        Some(address) => call(builder.build()?, address.parse()?).await,
    }
}

/// Echoes the streams of all peers.
async fn serve(mut endpoint: Endpoint) -> Result {
    loop {
        match endpoint.next_event().await {
            Event::Reserved(address) => println!("address {address}"),
            // Streams work only while this loop runs, so each gets a task.
            Event::Stream { stream, .. } => smol::spawn(echo(stream)).detach(),
            event => print_path(&event),
        }
    }
}

/// Connects to a peer, and sends it the lines of the input until that ends.
async fn call(mut endpoint: Endpoint, address: Multiaddr) -> Result {
    let Some(Protocol::P2p(peer)) = address.iter().last() else {
        return Err("ADDRESS must end with a peer ID".into());
    };
    endpoint.dial(address)?;
    while endpoint.path(peer).is_none() {
        step(&mut endpoint, peer).await?;
    }
    let mut lines = BufReader::new(Unblock::new(io::stdin())).lines();
    while let Some(line) = run_until(&mut endpoint, peer, lines.next()).await? {
        // A new stream for each line takes the direct path as soon as there is one.
        let opening = endpoint.open_stream(peer, ECHO);
        let exchange = async { send(opening.await?, &line?).await };
        println!("echo {}", run_until(&mut endpoint, peer, exchange).await??);
    }
    Ok(())
}

/// Runs the endpoint until `work` is done.
async fn run_until<T>(endpoint: &mut Endpoint, peer: PeerId, work: impl Future<Output = T>) -> Result<T> {
    let events = async {
        loop {
            step(endpoint, peer).await?;
        }
    };
    future::or(async { Ok(work.await) }, events).await
}

/// Handles one event of the caller. Fails if `peer` cannot be reached, or is lost.
async fn step(endpoint: &mut Endpoint, peer: PeerId) -> Result {
    match endpoint.next_event().await {
        Event::DialFailed(error) => return Err(error.into()),
        Event::Disconnected(lost) if lost == peer => return Err("the peer has disconnected".into()),
        event => print_path(&event),
    }
    Ok(())
}

fn print_path(event: &Event) {
    if let Event::Connected { peer, path } | Event::PathChanged { peer, path } = event {
        println!("{path:?} {peer}");
    }
}

async fn send(mut stream: Stream, text: &str) -> io::Result<String> {
    stream.write_all(text.as_bytes()).await?;
    stream.close().await?;
    let mut reply = String::new();
    stream.take(MAX_BYTES).read_to_string(&mut reply).await?;
    Ok(reply)
}

async fn echo(stream: Stream) -> io::Result<()> {
    let (reader, mut writer) = stream.split();
    futures::io::copy(reader.take(MAX_BYTES), &mut writer).await?;
    writer.close().await
}
