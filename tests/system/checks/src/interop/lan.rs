//! A local network of two machines that reaches nobody else: hosts of a lab on one segment.
//!
//! ```text
//!   10.77.0.1/24, fd77::1/64: eth0 ══ bridge ══ eth0 :10.77.0.2/24, fd77::2/64
//! ```

use std::net::{IpAddr, Ipv6Addr};

use anyhow::Result;
use warren_lab::node::Node;
use warren_lab::program::{Program, ROOM};
use warren_lab::{Host, Lab};

/// Both machines.
pub(super) fn machines(lab: &Lab) -> Result<[Host; 2]> {
    lab.bridge("home")?;
    let machine = |n: u8| -> Result<Host> {
        let host = lab.host(&format!("m{n}"))?;
        let v6 = Ipv6Addr::from([0xfd77, 0, 0, 0, 0, 0, 0, n.into()]);
        lab.plug(&host, "eth0", "home", &[(IpAddr::from([10, 77, 0, n]), 24), (v6.into(), 64)])?;
        // As at home, though there is no router. js-libp2p leaves it to the routes where its multicasts go.
        lab.ip(&host, &["route add default via 10.77.0.254 dev eth0"])?;
        Ok(host)
    };
    Ok([machine(1)?, machine(2)?])
}

/// Starts a node that finds the others by mDNS. warren dials those; the other programs do if `dials`, and say `found`.
pub(super) fn start(program: &Program, host: &Host, dials: bool) -> Result<Node> {
    let name = format!("{} on a local network", program.kind);
    let launch = program.launch(&name, &["run", "--room", ROOM]).on(host);
    if program.is_warren() {
        return launch.with_mdns().with_portmap().start();
    }
    launch.args(["--mdns", "--listen", "/ip4/0.0.0.0/tcp/0"]).switch("--no-dial", !dials).start()
}
