//! What a node shows of the mainline DHT, whose only host is a socket of the test.

use std::net::UdpSocket;

use crate::{
    metrics::{endpoint, get},
    net::{LOOPBACK, Node, PATIENCE, until},
};

#[test]
fn status_and_metrics_follow_the_dht() {
    let host = UdpSocket::bind("127.0.0.1:0").expect("binds");
    host.set_read_timeout(Some(PATIENCE)).expect("a time-out");
    let (addr, quic) = (host.local_addr().expect("bound").to_string(), "/ip4/127.0.0.1/udp/0/quic-v1");
    let words =
        ["run", "--listen", LOOPBACK, "--listen", quic, "--metrics", "127.0.0.1:0", "--mainline-node", &addr];
    let mut ada = Node::with_words("ada", &words);
    ada.done("invite", &[]);
    let mut query = [0; 1500];
    let (len, from) = host.recv_from(&mut query).expect("a query");
    let (_, transaction) =
        query[..len].strip_suffix(b"1:y1:qe").expect("KRPC").split_last_chunk::<4>().expect("t");
    let answer = [b"d1:rd2:id20:mnopqrstuvwxyz123456e1:t4:", &transaction[..], b"1:y1:re"].concat();
    host.send_to(&answer, from).expect("sent");
    let status =
        until("an answer", || Some(ada.done("status", &[])).filter(|s| s.number("mainlineAnswers") > 0.0));
    assert!(status.text("mainline") != "off" && status.number("mainlineBytes") > len as f64, "{status:?}");
    let metrics = endpoint(&ada);
    assert!(get(&metrics, "/metrics").1.contains("\nwarren_mainline_answers_total 1\n"));

    ada.done("mainline", &[("state", "off")]);
    let status = ada.done("status", &[]);
    assert!(status.text("mainline") == "off" && !status.has("mainlineNodes"), "{status:?}");
    assert!(!get(&metrics, "/metrics").1.contains("warren_mainline"));
}
