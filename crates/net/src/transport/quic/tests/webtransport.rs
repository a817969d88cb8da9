//! Clients that misuse a listener with WebTransport, over loopback.

use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{AsyncWriteExt, future::poll_fn};
use libp2p::{Transport as _, core::transport::ListenerId, identity::Keypair};
use quinn_proto::{ClientConfig, crypto::rustls::QuicClientConfig};
use rustls::{
    DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};

use super::super::{Stream, Transport, config::DialConfig, rhythm::Rhythm};
use crate::{address::Endpoint, transport::limits};

#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        unreachable!("QUIC has TLS 1.3")
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

/// Why a listener refuses a client without a certificate, which fills a unidirectional stream and then sends `streams`.
fn refusal(alpn: &[u8], streams: &[&[u8]]) -> String {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, which a test client does not need")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyServer));
    let mut tls = tls.with_no_client_auth();
    tls.alpn_protocols = vec![alpn.to_vec()];
    let config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).expect("TLS 1.3")));
    let key = Keypair::generate_ed25519();
    let (mut transport, driver) = Transport::new(&key).expect("TLS");
    transport.add_webtransport(&key).expect("TLS");
    let any = "/ip4/127.0.0.1/udp/0/quic-v1".parse().expect("valid");
    transport.listen_on(ListenerId::next(), any).expect("a port");
    let executor = smol::LocalExecutor::new();
    executor.spawn(driver).detach();
    smol::block_on(executor.run(async {
        let addr =
            poll_fn(|cx| Pin::new(&mut transport).poll(cx)).await.into_new_address().expect("its address");
        let remote = Endpoint::from_quic(&addr).expect("QUIC").resolve().expect("no zone");
        let socket = transport.open(([127, 0, 0, 1], 0).into(), false).expect("a port");
        let config = DialConfig { quic: config, offer: Rhythm::Usual };
        let connection = socket.endpoint().connect(config, remote).expect("a dial");
        let (upgrade, _) =
            poll_fn(|cx| Pin::new(&mut transport).poll(cx)).await.into_incoming().expect("the dial");
        let client = async {
            poll_fn(|cx| connection.with(|state| state.poll_connected(cx)).expect("held"))
                .await
                .expect("TLS");
            // The whole window: nothing more arrives unless the listener discards it.
            let filling = vec![0; limits::QUIC_WINDOW_ACCEPTED as usize];
            assert_eq!(connection.with(|state| state.open_control(&filling)), Some(true));
            for bytes in streams {
                let id = poll_fn(|cx| connection.with(|state| state.poll_outbound(cx)).expect("held")).await;
                let mut stream = Stream::new(connection.reference(), id.expect("a stream"));
                stream.write_all(bytes).await.expect("room");
                // It stays open.
                std::mem::forget(stream);
            }
            std::future::pending().await
        };
        smol::future::or(upgrade, client).await.expect_err("no peer").to_string()
    }))
}

#[test]
fn a_client_of_libp2p_still_needs_a_certificate() {
    let why = refusal(b"libp2p", &[]);
    assert!(why.contains("certificate"), "{why}");
}

#[test]
fn a_session_that_is_misused_ends_with_a_reason() {
    let request = b"\x01\x2f\0\0\x51\x2b/.well-known/libp2p-webtransport?type=noise";
    let rows: [(&[&[u8]], &str); 4] = [
        (&[b"\x01\x03\0\0\xc1"], "not for libp2p"),
        (&[&[0xff; 2 * limits::WEBTRANSPORT_REQUEST_BYTES]], "too long"),
        (&[request, b"\x40\x41\x04"], "not of the session"),
        (&[request, b"\x40\x41\0"], "timed out"),
    ];
    for (streams, reason) in rows {
        let why = refusal(b"h3", streams);
        assert!(why.contains(reason), "{why}");
    }
}

/// A saved page knows its node by these hashes. They must never change for this key at this time.
#[test]
fn certificates_are_those_that_saved_pages_expect() {
    let key = crate::tests::seeded_key(1);
    let server = Transport::new(&key).expect("TLS").0.add_webtransport(&key).expect("TLS");
    let suffix = server.suffix(SystemTime::UNIX_EPOCH + Duration::from_secs(1_798_382_045));
    assert_eq!(
        suffix.expect("an address").to_string(),
        "/webtransport/certhash/uEiBFO3cMiopdkbhFO7gH8OXgfBXlEtMN6OFaLTCPel0V8Q\
         /certhash/uEiCNE0456KwdaGtBFX-gEaEs6Q5Dvh9yjvgesRaFue9bhg"
    );
}
