//! Streams to one peer.

use std::{io, net::SocketAddr};

use libp2p::multiaddr::Protocol;
use smol::{
    Task, future,
    net::{TcpListener, TcpStream},
};
use warren::{Allow, ErrorKind, Result, Stream, Warren};

use crate::{builder, family, kind, run};

/// Two nodes that share no room, and of which the second dials the first.
async fn pair() -> Result<(Warren, Warren)> {
    let ada = builder("ada").spawn().await?;
    let bob = builder("bob").bootstrap(&ada.addrs().await?[0]).spawn().await?;
    Ok((ada, bob))
}

async fn exchange(from: &mut Stream, to: &mut Stream) -> Result<()> {
    let mut word = [0; 4];
    from.write_all(b"ping").await?;
    to.read_exact(&mut word).await?;
    assert_eq!(&word, b"ping");
    Ok(())
}

/// Passes the next connection on, until the task is dropped.
async fn forward(listener: &TcpListener, to: SocketAddr) -> Result<Task<()>> {
    let ((near, _), far) = (listener.accept().await?, TcpStream::connect(to).await?);
    let both = future::or(smol::io::copy(near.clone(), far.clone()), smol::io::copy(far, near));
    Ok(smol::spawn(async { drop(both.await) }))
}

#[test]
fn a_stream_outlasts_its_connection() {
    run(async {
        let ada = builder("ada").discovery(false).spawn().await?;
        let Some(Protocol::Tcp(port)) = ada.addrs().await?[0].iter().nth(1) else { panic!("no port") };
        let (proxy, target) = (TcpListener::bind("127.0.0.1:0").await?, ([127, 0, 0, 1], port).into());
        let addr = format!("/ip4/127.0.0.1/tcp/{}/p2p/{}", proxy.local_addr()?.port(), ada.id());
        let bob = builder("bob").discovery(false).bootstrap(addr).spawn().await?;
        let (listener, first) = (ada.listen("sink", bob.id()).await?, forward(&proxy, target).await?);
        let (mut sender, mut receiver) = (bob.connect(ada.id(), "sink").await?, listener.accept().await?);
        assert_eq!((sender.peer(), receiver.peer()), (ada.id(), bob.id()));

        let sent: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_be_bytes).collect();
        let send = async {
            sender.write_all(&sent).await?;
            Ok(sender.finish()?)
        };
        let receive = async {
            let mut received = vec![0; 100_000];
            receiver.read_exact(&mut received).await?;
            first.cancel().await;
            let _second = forward(&proxy, target).await?;
            receiver.read_to_end(&mut received).await?;
            Result::<_>::Ok(received)
        };
        assert!(future::try_zip(send, receive).await?.1 == sent);
        Ok(())
    });
}

#[test]
fn the_end_of_a_node_is_an_error_and_not_the_end_of_the_data() {
    for is_caller_gone in [false, true] {
        run(async {
            let (ada, bob) = pair().await?;
            let listener = ada.listen("log", bob.id()).await?;
            let (mut caller, mut callee) = (bob.connect(ada.id(), "log").await?, listener.accept().await?);
            exchange(&mut caller, &mut callee).await?;
            if is_caller_gone { bob.shutdown() } else { ada.shutdown() }.await?;
            for mut stream in [caller, callee] {
                let error = stream.read_to_end(&mut Vec::new()).await.expect_err("a broken stream");
                assert_eq!(error.kind(), io::ErrorKind::ConnectionReset, "{error}");
                assert!(stream.write_all(b"more").await.is_err());
            }
            Ok(())
        });
    }
}

#[test]
fn a_newcomer_is_let_in_and_a_removed_member_is_cut_off() {
    run(async {
        let [(ada, home), (bob, _room)] = family().await?;
        let listener = ada.listen("log", &home).await?;
        let (mut caller, mut callee) = (bob.connect(ada.id(), "log").await?, listener.accept().await?);
        exchange(&mut callee, &mut caller).await?;
        home.remove(bob.id()).await?;
        assert!(caller.read(&mut [0]).await.is_err() && callee.read(&mut [0]).await.is_err());
        assert_eq!(kind(bob.connect(ada.id(), "log").await), Some(ErrorKind::Denied));
        Ok(())
    });
}

#[test]
fn accepted_streams_outlast_their_listener_and_give_no_right_to_its_successor() {
    run(async {
        let (ada, bob) = pair().await?;
        let listener = ada.listen("log", Allow::from_iter([]).and(bob.id())).await?;
        assert_eq!(kind(ada.listen("log", bob.id()).await), Some(ErrorKind::InUse));
        let (mut caller, mut callee) = (bob.connect(ada.id(), "log").await?, listener.accept().await?);
        drop(listener);
        let for_others = ada.listen("log", warren::PeerId::random()).await?;
        assert_eq!(kind(bob.connect(ada.id(), "log").await), Some(ErrorKind::Denied));
        exchange(&mut caller, &mut callee).await?;
        drop(for_others);
        let listener = ada.listen("log", bob.id()).await?;
        exchange(&mut bob.connect(ada.id(), "log").await?, &mut listener.accept().await?).await?;
        exchange(&mut callee, &mut caller).await
    });
}

#[test]
fn a_service_needs_a_name_and_grantees_that_prove_something() {
    run(async {
        let (ada, bob) = pair().await?;
        assert_eq!(kind(ada.listen("log", &ada.join("den").await?).await), Some(ErrorKind::Invalid));
        for name in ["", "22", "/control", "two words"] {
            assert_eq!(kind(ada.listen(name, bob.id()).await), Some(ErrorKind::Invalid));
            assert_eq!(kind(bob.connect(ada.id(), name).await), Some(ErrorKind::Invalid));
        }
        assert_eq!(kind(ada.connect(ada.id(), "log").await), Some(ErrorKind::Invalid));
        assert_eq!(kind(bob.connect(ada.id(), "log").await), Some(ErrorKind::Denied));
        Ok(())
    });
}

#[test]
fn a_request_reaches_a_listener_that_keeps_no_stream_and_says_whether_it_was_sent() {
    run(async {
        let (ada, bob) = pair().await?;
        let time = std::time::Duration::from_secs(30);
        let denied = bob.request(ada.id(), "upper", "a", time).await.expect_err("nobody serves it");
        assert_eq!((denied.kind(), denied.sent()), (ErrorKind::Denied, 0));
        let listener = ada.listen("upper", bob.id()).await?;
        let answer = async |response: &str| {
            let mut stream = listener.accept().await?;
            let mut request = [0; 4];
            stream.read_exact(&mut request).await?;
            assert_eq!(&request, b"01\na");
            Result::<_>::Ok(stream.write_all(response.as_bytes()).await?)
        };
        for (response, expected) in [
            ("1\nA", Ok(b"A".into())),
            ("error no\n", Err((ErrorKind::Other, 1))),
            ("2\nA", Err((ErrorKind::Undelivered, 1))),
        ] {
            let (result, answered) =
                future::zip(bob.request(ada.id(), "upper", "a", time), answer(response)).await;
            answered?;
            assert_eq!(result.map_err(|error| (error.kind(), error.sent())), expected);
        }
        Ok(())
    });
}
