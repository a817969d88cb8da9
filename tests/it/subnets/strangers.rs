//! Strangers who send to a forwarded UDP port at a public address.

use std::{collections::HashSet, net::UdpSocket};

use super::{
    network::{Home, udp},
    receive,
};

#[test]
#[ignore = "needs root and iproute2"]
fn strangers_neither_use_up_a_public_udp_port_nor_evict_its_clients() {
    const PUBLIC_PORT: &str = "203.0.113.2:51820";

    // The laptop is the public node, and all senders are on the router's uplink.
    let home = Home::start(&["192.168.1.20:51820/udp"]);
    home.change_router(&["addr add 203.0.113.66/24 dev wan"]);
    let service = udp(&home.devices, "192.168.1.20:51820");
    let mut forward = home.laptop.spawn(&format!("forward {PUBLIC_PORT} router:192.168.1.20:51820/udp"));
    forward.line_with("forwarding");
    // The service answers only its clients. Returns the port from which it sees the client.
    let call = |client: &UdpSocket| {
        client.send_to(b"client", PUBLIC_PORT).expect("sends");
        let (_, flow) =
            std::iter::repeat_with(|| receive(&service)).find(|(bytes, _)| bytes == b"client").expect("it");
        service.send_to(b"answer", flow).expect("sends");
        assert_eq!(receive(client).0, b"answer");
        flow
    };
    let [idle, busy] = [(); 2].map(|()| udp(&home.router.host, "203.0.113.1:0"));
    let flows = HashSet::from([call(&idle), call(&idle)]);
    for port in 10_000..11_200 {
        udp(&home.router.host, &format!("203.0.113.66:{port}")).send_to(b"?", PUBLIC_PORT).expect("sends");
        // Each call shows that the node has read the datagrams before it, so that the kernel drops none.
        if port % 50 == 49 {
            call(&busy);
        }
    }
    assert_eq!(flows, HashSet::from([call(&idle)]));
    call(&udp(&home.router.host, "203.0.113.1:0"));
    for machine in [&home.laptop, &home.router] {
        let files = std::fs::read_dir(format!("/proc/{}/fd", machine.node.program.pid())).expect("a process");
        assert!(files.count() < 400);
    }
}
