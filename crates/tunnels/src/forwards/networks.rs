//! The networks and domains that routers have last reported to this node's proxies, and the file that caches them.
//! Each line of that file has a peer ID and its list.

use std::path::Path;

use libp2p::PeerId;
use warren_base::{faults::FaultList, store::StateFile};
use warren_model::spelling;

use crate::{
    forward_rule::read_lines,
    proxy::autoconfig::{NETWORKS_BYTES, valid_networks},
};

const HEADER: &str = "warren proxy networks 1";

/// Maximum number of routers. The one whose list has changed longest ago is forgotten first.
const ROUTERS: usize = 16;

/// Maximum size of the file. A peer ID and its separators have less than 100 bytes.
const FILE_BYTES: usize = ROUTERS * (NETWORKS_BYTES + 100);

pub(super) struct KnownNetworks {
    /// Each list is a result of [`valid_networks`], and is not empty.
    lists: Vec<(PeerId, String)>,
    pub(super) file: StateFile,
}

impl KnownNetworks {
    pub(super) fn open(path: Option<&Path>, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open_cache(path, FILE_BYTES as u64, faults);
        // A damaged line needs no report, since its router sends the list again.
        KnownNetworks { lists: parse(&bytes.unwrap_or_default()), file }
    }

    pub(super) fn get(&self, router: &PeerId) -> &str {
        self.lists.iter().find(|(peer, _)| peer == router).map_or("", |(_, list)| list)
    }

    /// Replaces a router's list. Skips the write if the list is unchanged, to spare the flash.
    pub(super) fn set(&mut self, router: PeerId, reported: &str) {
        let list = valid_networks(reported);
        if list == self.get(&router) {
            return;
        }
        self.lists.retain(|(peer, _)| *peer != router);
        if !list.is_empty() {
            self.lists.insert(0, (router, list));
            self.lists.truncate(ROUTERS);
        }
        self.file.write(text(&self.lists).into_bytes());
    }
}

pub(super) fn parse(bytes: &[u8]) -> Vec<(PeerId, String)> {
    let mut lists = Vec::new();
    read_lines(bytes, HEADER, &mut |word, rest| {
        let list = valid_networks(rest);
        if let Some(router) = spelling::peer(word)
            && lists.len() < ROUTERS
            && !list.is_empty()
        {
            lists.push((router, list));
        }
        true
    });
    lists
}

pub(super) fn text(lists: &[(PeerId, String)]) -> String {
    let mut text = format!("{HEADER}\n");
    for (router, list) in lists {
        text += &format!("{router} {list}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use warren_base::testing::effort;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(effort(64, 256)))]

        #[test]
        fn the_latest_lists_are_read_back_whatever_a_router_reports(
            reports in vec(r#"((10\.[0-9]\.0\.0/16|fd00::/64|\.[a-z]{1,5}|[a-z";\n]{0,5}) ){0,6}"#, 0..2 * ROUTERS),
        ) {
            let mut known = KnownNetworks::open(None, &warren_model::redaction::fault_list());
            for report in &reports {
                let router = PeerId::random();
                known.set(router, report);
                prop_assert_eq!(known.get(&router), valid_networks(report));
            }
            prop_assert!(known.lists.len() <= ROUTERS);
            prop_assert_eq!(parse(text(&known.lists).as_bytes()), known.lists);
        }
    }
}
