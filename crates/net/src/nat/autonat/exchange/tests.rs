use futures::{AsyncReadExt, future};
use libp2p::{
    core::{
        Endpoint, Transport as _,
        transport::{DialOpts, ListenerId, PortUse, TransportEvent},
    },
    identity::Keypair,
};
use proptest::prelude::*;

use super::*;
use crate::{
    scope::Networks,
    tests::{addr, duplex},
    transport::{self, TransportSet},
};

const HOME: &str = "/ip4/203.0.113.7/tcp/4001";
const ELSEWHERE: &str = "/ip4/198.51.100.1/tcp/4001";

fn policy(client: PeerId) -> DialPolicy {
    DialPolicy { client, observed: vec![[203, 0, 113, 7].into()], networks: Networks::default() }
}

/// A server whose dials fail.
async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, data_size: u32) -> io::Result<Option<bool>> {
    let client = PeerId::random();
    // Works without a network.
    let Some(mut request) = receive(stream, &policy(client), data_size).await? else { return Ok(None) };
    request.nonce += 1;
    let dial = future::ready(Err::<(PeerId, StreamMuxerBox), _>(io::Error::other("unreachable")));
    request.serve(client, dial).await.map(Some)
}

/// The same as [`PendingRequest::receive`], without regard to the routes of this machine.
async fn receive<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    policy: &DialPolicy,
    data_size: u32,
) -> io::Result<Option<PendingRequest<S>>> {
    PendingRequest::receive_by(stream, policy, data_size, |_| true).await
}

#[test]
fn the_clients_own_address_requires_no_data() {
    let (a, b) = duplex();
    let own = addr(HOME);
    let (outcome, served) = smol::block_on(future::join(request_dial(a, &own, 7, 100_000), serve(b, 40_000)));
    assert_eq!(outcome, (TestOutcome::Unreached, 0));
    assert_eq!(served.expect("served"), Some(false));
}

#[test]
fn a_foreign_address_requires_data() {
    let (a, b) = duplex();
    let elsewhere = addr(ELSEWHERE);
    let (outcome, served) =
        smol::block_on(future::join(request_dial(a, &elsewhere, 7, 100_000), serve(b, 40_000)));
    assert_eq!(outcome, (TestOutcome::Unreached, 40_000));
    assert_eq!(served.expect("served"), Some(false));
}

#[test]
fn a_client_may_decline_to_send_data() {
    let (a, b) = duplex();
    let elsewhere = addr(ELSEWHERE);
    let (outcome, served) =
        smol::block_on(future::join(request_dial(a, &elsewhere, 7, 39_999), serve(b, 40_000)));
    assert_eq!(outcome, (TestOutcome::Declined, 0));
    assert!(served.is_err());
}

#[test]
fn more_data_than_the_specification_allows_is_not_sent() {
    let (a, mut b) = duplex();
    let greedy = async {
        read::<Message>(&mut b).await?;
        let data_request = DialDataRequest { index: 0, bytes: 100_001 };
        write(&mut b, &Message { part: Some(Part::DataRequest(data_request)) }).await?;
        let mut rest = Vec::new();
        b.read_to_end(&mut rest).await
    };
    let own = addr(HOME);
    let (outcome, read) = smol::block_on(future::join(request_dial(a, &own, 7, u32::MAX), greedy));
    assert_eq!(outcome, (TestOutcome::Failed, 0));
    assert_eq!(read.expect("reads"), 0);
}

#[test]
fn a_second_request_for_data_fails() {
    let (a, mut b) = duplex();
    let greedy = async {
        read::<Message>(&mut b).await?;
        let data_request = || DialDataRequest { index: 0, bytes: 30_000 };
        write(&mut b, &Message { part: Some(Part::DataRequest(data_request())) }).await?;
        receive_data(&mut b, 30_000).await?;
        write(&mut b, &Message { part: Some(Part::DataRequest(data_request())) }).await?;
        let mut rest = Vec::new();
        b.read_to_end(&mut rest).await
    };
    let own = addr(HOME);
    let (outcome, read) = smol::block_on(future::join(request_dial(a, &own, 7, 100_000), greedy));
    assert_eq!(outcome, (TestOutcome::Failed, 30_000));
    assert_eq!(read.expect("reads"), 0);
}

#[test]
fn single_bytes_and_other_messages_are_not_accepted_as_data() {
    let piece = |data: Vec<u8>| Message { part: Some(Part::Data(DialDataResponse { data })) };
    let other = Message { part: Some(Part::Request(DialRequest::default())) };
    for message in [piece(vec![0; 1]), piece(Vec::new()), other] {
        let (mut a, b) = duplex();
        let sender = async {
            let request = DialRequest { addrs: vec![addr(ELSEWHERE).to_vec()], nonce: 7 };
            write(&mut a, &Message { part: Some(Part::Request(request)) }).await?;
            read::<Message>(&mut a).await?;
            loop {
                write(&mut a, &message).await?;
            }
            #[allow(unreachable_code)]
            io::Result::Ok(())
        };
        let (sent, served) = smol::block_on(future::join(sender, serve(b, 30_000)));
        assert!(sent.is_err() && served.is_err(), "accepted: {message:?}");
    }
}

#[test]
fn responses_have_the_meaning_of_the_specification() {
    let respond_with = |status, index, dial_status| {
        let (a, mut b) = duplex();
        let own = addr(HOME);
        let server = async {
            read::<Message>(&mut b).await?;
            respond(b, DialResponse { status, index, dial_status }).await
        };
        let ((outcome, _), served) = smol::block_on(future::join(request_dial(a, &own, 7, 0), server));
        served.expect("served");
        outcome
    };
    assert_eq!(respond_with(200, 0, 200), TestOutcome::Reached);
    assert_eq!(respond_with(200, 0, 100), TestOutcome::Unreached);
    assert_eq!(respond_with(200, 0, 101), TestOutcome::Declined);
    assert_eq!(respond_with(101, 0, 0), TestOutcome::Declined);
    assert_eq!(respond_with(100, 0, 0), TestOutcome::Busy);
    for nonsense in [(0, 0, 0), (200, 1, 200), (200, 0, 0), (7, 0, 200)] {
        assert_eq!(respond_with(nonsense.0, nonsense.1, nonsense.2), TestOutcome::Failed, "{nonsense:?}");
    }
}

#[test]
fn a_request_without_a_permitted_address_is_refused() {
    for returned in ["/ip4/192.168.1.1/tcp/80", "/ip4/127.0.0.1/tcp/22", "/dns4/example.org/tcp/1"] {
        let (a, b) = duplex();
        let returned = addr(returned);
        let (outcome, served) =
            smol::block_on(future::join(request_dial(a, &returned, 7, 100_000), serve(b, 40_000)));
        assert_eq!(outcome, (TestOutcome::Declined, 0));
        assert_eq!(served.expect("served"), None);
    }
}

/// The behaviour of the client that is dialled.
#[derive(Clone, Copy, PartialEq)]
enum Client {
    Confirms,
    /// It does not confirm the nonce.
    Ignores,
    /// It has another peer ID than the client that sent the request.
    OtherPeer,
}

/// Accepts the next inbound connection. Returns the nonce if it has one.
async fn accept(mut listener: transport::Authenticated, own: Client) -> Option<u64> {
    let upgrade = loop {
        match poll_fn(|cx| Pin::new(&mut listener).poll(cx)).await {
            TransportEvent::Incoming { upgrade, .. } => break upgrade,
            _ => continue,
        }
    };
    let (_, mut muxer) = upgrade.await.ok()?;
    let stream = poll_fn(|cx| match muxer.poll_inbound_unpin(cx) {
        Poll::Ready(stream) => Poll::Ready(stream),
        Poll::Pending => match muxer.poll_unpin(cx) {
            Poll::Ready(Err(e)) => Poll::Ready(Err(e)),
            Poll::Ready(Ok(_)) => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            Poll::Pending => Poll::Pending,
        },
    });
    let stream = stream.await.ok()?;
    let mut connection = DrivenConnection(muxer);
    let confirmed = async {
        let negotiated = multistream_select::listener_select_proto(stream, std::iter::once(DIAL_BACK));
        let (_, mut stream) = negotiated.await.ok()?;
        let nonce = read_nonce(&mut stream).await.ok()?;
        match own {
            Client::Confirms => confirm_nonce(stream).await.ok()?,
            _ => std::future::pending().await,
        }
        Some(nonce)
    };
    let nonce = match select(std::pin::pin!(confirmed), &mut connection).await {
        Either::Left((nonce, _)) => nonce,
        Either::Right(_) => return None,
    };
    // Until the server closes the connection.
    connection.await;
    nonce
}

/// Makes a real connection from a new port, and returns the nonce on it. Returns whether the server has reached the
/// client, and the nonce that arrived.
fn dial_back(transports: TransportSet, listen: &str, own: Client) -> (bool, Option<u64>) {
    let executor = smol::LocalExecutor::new();
    let (listener_key, server) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let client = match own {
        Client::OtherPeer => PeerId::random(),
        _ => listener_key.public().to_peer_id(),
    };
    smol::block_on(executor.run(async {
        let (mut listener, driver) = transport::beside(&listener_key, transports).expect("a transport");
        executor.spawn(driver).detach();
        let (mut dialler, driver) = transport::beside(&server, transports).expect("a transport");
        executor.spawn(driver).detach();
        listener.listen_on(ListenerId::next(), addr(listen)).expect("listens");
        let listen_addr = loop {
            match poll_fn(|cx| Pin::new(&mut listener).poll(cx)).await {
                TransportEvent::NewAddress { listen_addr, .. } => break listen_addr,
                _ => continue,
            }
        };
        let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let dial = dialler.dial(listen_addr.clone(), opts).expect("dials");
        let (mut a, b) = duplex();
        let target = DialTarget { addr: listen_addr, index: 0, needs_data: false };
        let request = PendingRequest { stream: b, target, nonce: 99 };
        let returned = async { read::<Message>(&mut a).await.expect("a response").part };
        let (served, returned, nonce) =
            future::join3(request.serve(client, dial), returned, accept(listener, own)).await;
        let is_reached = served.expect("served");
        let Some(Part::Response(returned)) = returned else { panic!("no response: {returned:?}") };
        assert_eq!((returned.status, returned.dial_status == dial_status::OK), (status::OK, is_reached));
        (is_reached, nonce)
    }))
}

#[test]
fn the_nonce_arrives_over_a_new_connection() {
    assert_eq!(dial_back(TransportSet::Tcp, "/ip4/127.0.0.1/tcp/0", Client::Confirms), (true, Some(99)));
    #[cfg(feature = "quic")]
    assert_eq!(
        dial_back(TransportSet::Quic, "/ip4/127.0.0.1/udp/0/quic-v1", Client::Confirms),
        (true, Some(99))
    );
}

#[test]
fn without_a_confirmation_the_client_is_not_reached() {
    assert!(!dial_back(TransportSet::Tcp, "/ip4/127.0.0.1/tcp/0", Client::Ignores).0);
}

#[test]
fn another_peer_at_the_address_is_not_the_client() {
    let nobody = (false, None);
    assert_eq!(dial_back(TransportSet::Tcp, "/ip4/127.0.0.1/tcp/0", Client::OtherPeer), nobody);
}

proptest! {
    #[test]
    fn any_bytes_from_a_server_are_an_outcome(bytes: Vec<u8>) {
        let (a, mut b) = duplex();
        let own = addr(HOME);
        let server = async {
            let _ = b.write_all(&bytes).await;
            drop(b);
        };
        let ((outcome, sent), ()) = smol::block_on(future::join(request_dial(a, &own, 7, 1000), server));
        prop_assert!(outcome != TestOutcome::Reached && sent == 0);
    }

    #[test]
    fn any_bytes_from_a_client_are_a_request_or_an_error(bytes: Vec<u8>) {
        let (mut a, b) = duplex();
        let client = async {
            let _ = a.write_all(&bytes).await;
            drop(a);
        };
        let (served, ()) = smol::block_on(future::join(serve(b, 30_000), client));
        prop_assert!(!matches!(served, Ok(Some(true))));
    }
}
