//! Exchanges signed messages between `warren_gossip::Behaviour` and rust-libp2p's own gossipsub, over the
//! memory transport. Fails unless a message arrives in each direction.
//!
//! Besides `warren-gossip`, it needs `futures`, `smol`, and `libp2p` with the features `ed25519`,
//! `gossipsub`, `noise` and `yamux`.

use std::time::{Duration, Instant};

use futures::{StreamExt, future::Either};
use libp2p::{
    Multiaddr, PeerId, Swarm, Transport,
    core::{transport::MemoryTransport, upgrade::Version},
    gossipsub::{self, IdentTopic, MessageAuthenticity},
    identity::{Keypair, PublicKey},
    noise,
    swarm::{self, NetworkBehaviour, SwarmEvent},
    yamux,
};
use warren_gossip::{Behaviour, Config, Event, RawMessage, TopicId, message_id};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "news";
const OUR_TEXT: &[u8] = b"hello from warren-gossip";
const STOCK_TEXT: &[u8] = b"hello from rust-libp2p";

fn main() -> Result<()> {
    let timeout = async {
        smol::Timer::after(Duration::from_secs(30)).await;
        Err("the messages did not arrive within 30 s".into())
    };
    smol::block_on(smol::future::or(exchange(), timeout))
}

async fn exchange() -> Result<()> {
    let our_key = Keypair::generate_ed25519();
    let mut ours = new_swarm(&our_key, Config::default().signed(true).build_behaviour()?)?;
    let topic = ours.behaviour_mut().subscribe(TOPIC, Instant::now()).ok_or("too many topics")?;

    let stock_key = Keypair::generate_ed25519();
    let mut stock = new_swarm(&stock_key, stock_behaviour(&stock_key)?)?;
    stock.behaviour_mut().subscribe(&IdentTopic::new(TOPIC))?;

    let address: Multiaddr = "/memory/1".parse()?;
    stock.listen_on(address.clone())?;
    ours.dial(address)?;

    // Each side publishes as soon as it learns that the other one has subscribed.
    let mut we_received = false;
    let mut stock_received = false;
    while !(we_received && stock_received) {
        let our_event = async { Either::Left(ours.select_next_some().await) };
        let stock_event = async { Either::Right(stock.select_next_some().await) };
        match smol::future::or(our_event, stock_event).await {
            Either::Left(SwarmEvent::Behaviour(Event::Subscribed { .. })) => {
                publish_signed(ours.behaviour_mut(), topic, &our_key, 1, OUR_TEXT)?;
            }
            Either::Left(SwarmEvent::Behaviour(Event::Received)) => {
                let gossip = ours.behaviour_mut();
                while let Some(received) = gossip.next_received() {
                    let Some(author) = verify(&received.message.raw()) else {
                        gossip.reject(&received, Instant::now());
                        continue;
                    };
                    println!("warren-gossip received: {}", received.message.data().escape_ascii());
                    we_received |= received.message.data() == STOCK_TEXT;
                    gossip.accept(received, Some(&author), Instant::now());
                }
            }
            Either::Right(SwarmEvent::Behaviour(gossipsub::Event::Subscribed { topic, .. })) => {
                stock.behaviour_mut().publish(topic, STOCK_TEXT)?;
            }
            Either::Right(SwarmEvent::Behaviour(gossipsub::Event::Message { message, .. })) => {
                println!("rust-libp2p received: {}", message.data.escape_ascii());
                stock_received |= message.data == OUR_TEXT;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Builds rust-libp2p's gossipsub. Only its message IDs differ from the defaults.
fn stock_behaviour(key: &Keypair) -> Result<gossipsub::Behaviour> {
    let config = gossipsub::ConfigBuilder::default()
        .message_id_fn(|message| gossipsub::MessageId::new(&message_id(&message.data)))
        .build()?;
    Ok(gossipsub::Behaviour::new(MessageAuthenticity::Signed(key.clone()), config)?)
}

fn new_swarm<B: NetworkBehaviour>(key: &Keypair, behaviour: B) -> Result<Swarm<B>> {
    let transport = MemoryTransport::default()
        .upgrade(Version::V1)
        .authenticate(noise::Config::new(key)?)
        .multiplex(yamux::Config::default())
        .boxed();
    let config = swarm::Config::with_executor(|task| smol::spawn(task).detach());
    Ok(Swarm::new(transport, behaviour, key.public().to_peer_id(), config))
}

/// Signs and publishes a message. `seqno` has to increase with each message of this key, also across
/// restarts.
fn publish_signed(
    gossip: &mut Behaviour,
    topic: TopicId,
    key: &Keypair,
    seqno: u64,
    data: &[u8],
) -> Result<()> {
    // The field `key` stays empty, because the peer ID of an Ed25519 key contains the public key.
    let from = key.public().to_peer_id().to_bytes();
    let seqno = seqno.to_be_bytes();
    let unsigned =
        RawMessage { from: &from, seqno: &seqno, data, topic: TOPIC.as_bytes(), ..RawMessage::default() };
    let signature = key.sign(&signed_bytes(&unsigned))?;
    gossip.publish(topic, &RawMessage { signature: &signature, ..unsigned }, Instant::now())?;
    Ok(())
}

/// Returns the author of a message, if the signature is valid.
fn verify(message: &RawMessage<'_>) -> Option<PeerId> {
    let author = PeerId::from_bytes(message.from).ok()?;
    let encoded_key = if message.key.is_empty() { author.as_ref().digest() } else { message.key };
    let key = PublicKey::try_decode_protobuf(encoded_key).ok()?;
    let is_valid = key.to_peer_id() == author && key.verify(&signed_bytes(message), message.signature);
    is_valid.then_some(author)
}

/// Returns the bytes that a signature covers, according to libp2p's pubsub specification.
fn signed_bytes(message: &RawMessage<'_>) -> Vec<u8> {
    let mut bytes = b"libp2p-pubsub:".to_vec();
    RawMessage { signature: &[], key: &[], ..*message }.encode(&mut bytes);
    bytes
}

#[test]
fn messages_arrive_in_both_directions() -> Result<()> {
    main()
}
