//! `nat --reachability`: does a node behind each kind of NAT find out whether others can dial it? It asks one relay
//! (AutoNAT v2), which has one address, as most have.

use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::kind::{KINDS, Kind};
use warren_lab::relay_site::{MANUAL_PORTS, Place, RelaySite};
use warren_lab::table::Table;
use warren_lab::wait::at_once;

use super::trial::Meetings;

/// How long a node may take: several addresses that nobody reaches, one after the other, 6 s each.
const PATIENCE: Duration = Duration::from_secs(90);

/// What a node shall find. Who knocks from the relay's address and a new port is let in by address-dependent filtering:
/// from there it looks like a full cone.
fn expected(kind: Kind) -> &'static str {
    match kind {
        Kind::Public | Kind::FullCone | Kind::AddressRestricted => "reachable",
        _ => "unreachable",
    }
}

impl Meetings {
    /// Has a node of each kind ask, and prints what it found.
    pub(super) fn reachability(&self, is_by_name: bool) -> Result<()> {
        let found = at_once(&KINDS, KINDS.len(), |kind, number| self.ask(*kind, number, is_by_name));
        let mut table = Table::new(&["kind", "expected", "found", "after s", "where"]);
        let mut failures = 0;
        for (kind, found) in KINDS.into_iter().zip(found) {
            let (verdict, after, addrs) =
                found.unwrap_or_else(|e| (format!("{e:#}"), f64::NAN, String::new()));
            failures += usize::from(verdict != expected(kind));
            table.row(&[kind.to_string(), expected(kind).into(), verdict, format!("{after:.1}"), addrs]);
        }
        table.print();
        ensure!(failures == 0, "{failures} kinds are taken for something else");
        Ok(())
    }

    fn ask(&self, kind: Kind, number: usize, is_by_name: bool) -> Result<(String, f64, String)> {
        let (public, home) = (self.home(Kind::Public, number, 1)?, self.home(kind, number, 2)?);
        let site = RelaySite::new(&self.world.lab, Place::Outside, &public, "", MANUAL_PORTS)?;
        let (relay, bootstrap) = self.start_relay(&site, &[&home], number, is_by_name)?;
        let member = self.world.member(&home.host, &format!("{number}-{kind}"), "nat", 1);
        let mut node = member.with_portmap().bootstrap(bootstrap).start()?;
        let event = node.wait("whether others can dial it", PATIENCE, |event| event.is("reachability"))?;
        let after = event.at.saturating_duration_since(node.started_at()).as_secs_f64();
        let addrs = event.body["addrs"].as_array().map(Vec::as_slice).unwrap_or_default();
        let addrs: Vec<&str> = addrs.iter().filter_map(|addr| addr.as_str()).collect();
        let addrs = addrs.join(" ");
        let verdict = event.str("verdict").to_owned();
        node.stop()?;
        drop(relay);
        [home, public].into_iter().try_for_each(|home| home.remove(&self.world.lab))?;
        Ok((verdict, after, addrs))
    }
}
