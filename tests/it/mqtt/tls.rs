//! The MQTT server with `--mqtt-cert`.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::TcpStream,
    process::Command,
    sync::Arc,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use warren_lab::mqtt::{packet, publish, subscribe, text};

use super::{ADA, Site};
use crate::net::{Dir, PATIENCE, finish, until};

type Stream = StreamOwned<ClientConnection, TcpStream>;

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

fn openssl(dir: &Dir, words: &str) {
    let ended =
        Command::new("openssl").args(words.split(' ')).current_dir(dir.path("")).output().expect("openssl");
    assert!(ended.status.success(), "{ended:?}");
}

/// Writes `NAME.crt` for localhost and `NAME.key`, and returns their paths.
fn certificate(dir: &Dir, name: &str, kind: &str) -> [String; 2] {
    let subject =
        "-subj /CN=localhost -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE";
    openssl(dir, &format!("req -x509 -nodes -newkey {kind} {subject} -out {name}.crt -keyout {name}.key"));
    ["crt", "key"].map(|end| dir.path(&format!("{name}.{end}")))
}

/// Ada's session, if the server has the certificate in this file.
fn connect(site: &Site, certificate: &str) -> io::Result<Stream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(certificate).expect("a certificate")).expect("a root");
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, which a test client does not need")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let session = ClientConnection::new(Arc::new(config), "localhost".try_into().expect("a name"));
    let socket = until("the server", || TcpStream::connect(&site.addr).ok());
    socket.set_read_timeout(Some(PATIENCE))?;
    let mut stream = StreamOwned::new(session.expect("a session"), socket);
    let hello = packet(0x10, &[&text("MQTT"), &[4, 0xc2, 0, 0], &text(""), &text("ada"), &text("secret")]);
    talk(&mut stream, &hello, &[0x20, 2, 0, 0]).map(|()| stream)
}

fn talk(stream: &mut Stream, sent: &[u8], expected: &[u8]) -> io::Result<()> {
    stream.write_all(sent)?;
    let mut got = vec![0; expected.len()];
    stream.read_exact(&mut got)?;
    assert!(got == expected, "{got:?}");
    Ok(())
}

#[test]
#[ignore = "needs openssl"]
fn only_tls_is_served_and_a_reload_renews_the_certificate() {
    let dir = Dir::new();
    let ([cert, key], users) = (certificate(&dir, "live", P256), dir.file("users", ADA, 0o600));
    let mut site = Site::start(
        "ada",
        &["--mqtt-public", "--mqtt-users", &users, "--mqtt-cert", &cert, "--mqtt-key", &key],
    );
    let mut first = connect(&site, &cert).expect("a session");
    talk(&mut first, &subscribe("t"), &[0x90, 3, 0, 1, 1]).expect("a subscription");
    let many = publish(0, 0, "t", &[7; 9000]).repeat(10);
    talk(&mut first, &many, &many).expect("the messages");

    assert!(site.login(Some(["ada", "secret"])).is_err());
    site.node.program.until_logged("TLS 1.3 is required here");

    let [new_cert, _] = certificate(&dir, "new", P256);
    fs::copy(&new_cert, &cert).expect("a copy");
    assert_eq!(site.node.ask("reload", &[]).text("event"), "error", "the key is the old one");
    assert!(connect(&site, &new_cert).is_err());
    // The other form of a key.
    openssl(&dir, "ec -in new.key -out live.key");
    site.node.done("reload", &[]);
    connect(&site, &new_cert).expect("a session");
    talk(&mut first, &[0xc0, 0], &[0xd0, 0]).expect("the first session");
}

#[test]
#[ignore = "needs openssl"]
fn an_unusable_certificate_or_key_is_refused_with_a_remedy() {
    let dir = Dir::new();
    let ([cert, key], [rsa_cert, rsa_key]) =
        (certificate(&dir, "ec", P256), certificate(&dir, "rsa", "rsa:2048"));
    for (options, why) in [
        (&["--mqtt-cert", &rsa_cert, "--mqtt-key", &rsa_key][..], "openssl req -x509 -newkey ec"),
        (&["--mqtt-cert", &key, "--mqtt-key", &cert], "no certificate"),
        (&["--mqtt-cert", &cert, "--mqtt-key", &rsa_key], "the key of --mqtt-cert"),
        (&["--mqtt-cert", &cert, "--mqtt-key", &dir.path("missing")], "No such file"),
        (&["--mqtt-cert", &cert], "give both"),
        (&["--mqtt-key", &key], "give both"),
    ] {
        let ended = finish(
            &dir,
            &[&["run", "--check", "--mqtt", "127.0.0.1:8883", "--mqtt-room", "den"], options].concat(),
        );
        assert!(ended.code == Some(2) && ended.stderr.contains(why), "{ended:?}");
    }
}

#[test]
#[cfg(feature = "default")]
#[ignore = "needs openssl"]
fn without_its_certificate_the_node_runs_and_the_port_is_closed() {
    use crate::faults::{fault, until_sound};

    let dir = Dir::new();
    let (cert, key, users) = (dir.path("live.crt"), dir.path("live.key"), dir.file("users", ADA, 0o600));
    let options = format!("mqtt-public\nmqtt-users {users}\n");
    let with_tls = format!("{options}mqtt-cert {cert}\nmqtt-key {key}\n");
    let mut site = Site::start("ada", &["--config", &dir.file("conf", &with_tls, 0o600)]);
    assert!(fault(&mut site.node, "not_listening", "--mqtt-cert").contains(&cert));
    until("the room", || (site.node.done("whoami", &[]).texts("rooms") == ["den"]).then_some(()));
    for (text, nick) in [(&options, "plain"), (&with_tls, "countess")] {
        dir.file("conf", format!("{text}nick {nick}"), 0o600);
        site.node.done("reload", &[]);
        assert_eq!(site.node.done("whoami", &[]).text("nick"), nick);
        assert!(TcpStream::connect(&site.addr).is_err());
    }

    let [new_cert, new_key] = certificate(&dir, "new", P256);
    dir.file("live.key", "", 0o600);
    fs::rename(new_cert, &cert).expect("a file");
    until("the key", || fault(&mut site.node, "not_listening", "--mqtt-cert").contains(&key).then_some(()));
    assert!(TcpStream::connect(&site.addr).is_err());
    fs::rename(new_key, &key).expect("a file");
    connect(&site, &cert).expect("a session");
    assert!(site.login(Some(["ada", "secret"])).is_err());
    until_sound(&mut site.node);

    fs::remove_file(&key).expect("a file");
    assert_eq!(site.node.ask("reload", &[]).text("event"), "error");
    connect(&site, &cert).expect("a session");
}
