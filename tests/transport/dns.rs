//! The resolver with dnsmasq, the name server of most home routers, behind a firewall that lets no TCP reach it.

use std::{
    fs,
    net::{IpAddr, TcpListener},
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use libp2p::{
    PeerId, Transport as _,
    core::{
        Endpoint,
        transport::{DialOpts, PortUse},
    },
};
use warren::transport::{dns, tcp};
use warren_lab::{Lab, Scratch};

const NO_TCP: &str = "table inet filter {
    chain input { type filter hook input priority 0; tcp dport 53 reject with tcp reset; }
}";

struct Dnsmasq(Child);

impl Drop for Dnsmasq {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs root, iproute2, nftables and dnsmasq"]
fn dnsmasq_resolves_a_short_name_and_six_records_without_tcp() {
    let (lab, files) = (Lab::new().expect("a lab"), Scratch::new().expect("a directory"));
    let host = lab.host("router").expect("a network namespace");
    lab.nft(&host, NO_TCP).expect("a firewall");
    let mut command = host.command("dnsmasq");
    command.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--log-facility=-"]);
    command.args(["--local=/lan/", "--local=/example/", "--host-record=relay.lan,127.0.0.1"]);
    let peers = [(); 6].map(|()| PeerId::random());
    for peer in peers {
        command.arg(format!("--txt-record=_dnsaddr.relay.lan,dnsaddr=/dns4/relay/tcp/4001/p2p/{peer}"));
    }
    let _server = Dnsmasq(command.stdin(Stdio::null()).spawn().expect("dnsmasq"));
    let config = dns::Config {
        resolv_conf: files.path("resolv.conf"),
        hosts: files.path("hosts"),
        ..Default::default()
    };
    fs::write(&config.resolv_conf, "nameserver 127.0.0.1\nsearch office.example lan\n").expect("a file");
    let test = || {
        let look_up = |name| smol::block_on(dns::addresses(name, config.clone()));
        let begun = Instant::now();
        while let Err(error) = look_up("relay.lan.") {
            assert!(begun.elapsed() < Duration::from_secs(30), "dnsmasq (Debian: dnsmasq-base): {error}");
            thread::sleep(Duration::from_millis(20));
        }
        assert_eq!(look_up("relay")?, [IpAddr::from([127, 0, 0, 1])]);

        let _listener = TcpListener::bind("127.0.0.1:4001")?;
        let mut transport = dns::Transport::new(tcp::Transport::default(), config.clone());
        for peer in peers {
            let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
            smol::block_on(transport.dial(format!("/dnsaddr/relay/p2p/{peer}").parse()?, opts)?)?;
        }
        Ok(())
    };
    host.on(test).expect("the test passes");
}
