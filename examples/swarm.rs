//! A libp2p swarm that is no warren node, on warren's transports and smol. It pings a node over TCP and over QUIC.

use std::error::Error;

use futures::StreamExt;
use libp2p::{
    Swarm, Transport as _,
    core::{muxing::StreamMuxerBox, upgrade::Version},
    identity::Keypair,
    noise, ping,
    swarm::{self, SwarmEvent},
    yamux,
};
use warren::{
    Warren,
    transport::{dns, quic, tcp},
};

fn main() -> Result<(), Box<dyn Error>> {
    smol::block_on(async {
        let node = Warren::builder().loopback().listen("/ip4/127.0.0.1/udp/0/quic-v1").spawn().await?;
        for addr in node.addrs().await? {
            let mut swarm = swarm()?;
            swarm.dial(addr.clone())?;
            let time = loop {
                match swarm.select_next_some().await {
                    SwarmEvent::Behaviour(ping) => break ping.result?,
                    SwarmEvent::OutgoingConnectionError { error, .. } => return Err(error.into()),
                    _ => {}
                }
            };
            println!("{addr} answers in {time:?}");
        }
        Ok(node.shutdown().await?)
    })
}

fn swarm() -> Result<Swarm<ping::Behaviour>, Box<dyn Error>> {
    let key = Keypair::generate_ed25519();
    let tcp = tcp::Transport::default()
        .upgrade(Version::V1)
        .authenticate(noise::Config::new(&key)?)
        .multiplex(yamux::Config::default())
        .boxed();
    let (quic, driver) = quic::Transport::new(&key)?;
    smol::spawn(driver).detach();
    let quic = quic.map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)));
    let both = quic.or_transport(tcp).map(|either, _| either.into_inner()).boxed();
    let transport = dns::Transport::new(both, dns::Config::default()).boxed();
    let config = swarm::Config::with_executor(|task| smol::spawn(task).detach());
    Ok(Swarm::new(transport, ping::Behaviour::default(), key.public().to_peer_id(), config))
}
