//! The older version learns its kind of NAT from a relay of today that has one IP address.
//!
//! ```text
//!   older ── NAT ── 11.0.2.1 ── the Internet ── 11.0.1.1 ── relay
//! ```

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use warren_lab::Lab;
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::node::PROMPTLY;
use warren_lab::program::Program;

use super::Versions;

/// A NAT, and what two ports of one address reveal of it.
#[derive(Clone, Copy)]
pub(super) struct Case {
    pub(super) kind: Kind,
    mapping: &'static str,
    filtering: &'static str,
}

const BY_PORT: &str = "address-and-port-dependent";

pub(super) const CASES: [Case; 3] = [
    Case { kind: Kind::AddressRestricted, mapping: "unknown", filtering: "address-dependent" },
    Case { kind: Kind::PortRestricted, mapping: "unknown", filtering: BY_PORT },
    Case { kind: Kind::SymmetricRandom, mapping: BY_PORT, filtering: BY_PORT },
];

pub(super) fn hold(versions: &Versions, case: Case) -> Result<String> {
    let lab = Lab::new()?;
    let (public, home) =
        (Home::new(&lab, Kind::Public, "relay", 1)?, Home::new(&lab, case.kind, "older", 2)?);
    let relay = Program::warren(&versions.today).launch("relay", &["relay", "--port", "4001"]);
    let mut relay = relay.on(&public.host).start()?;
    let addr = format!("/ip4/{}/udp/4001/quic-v1", public.public[0]);
    relay.listens(&addr, PROMPTLY, |listening| listening.starts_with(&addr))?;
    let output = home
        .host
        .command(&versions.older)
        .args(["nat", "--json", "--no-portmap", "--relay", &addr])
        .output()?;
    relay.stop()?;
    let report: Value = serde_json::from_slice(&output.stdout).context("the report of `warren nat`")?;
    let nat = &report["nats"][0];
    ensure!(nat["mapping"] == case.mapping && nat["filtering"] == case.filtering, "it reports {nat}");
    Ok(format!("mapping {}, filtering {}", case.mapping, case.filtering))
}
