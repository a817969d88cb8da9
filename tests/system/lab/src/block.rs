//! Carriers' NATs, which take random ports from the customer's block (RFC 7422, RFC 7597).

/// A kind of such a NAT. Mapping and filtering depend on address and port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Block {
    /// A range of so many ports, each of which serves many destinations at once.
    Range(u16),
    /// The same with 15 ranges of 16 ports, 4,096 apart.
    MapE,
    /// A range of so many ports, each of which serves one UDP mapping for two minutes.
    Exclusive(u16),
    /// A range of 1,000 ports at a gateway that refuses new UDP mappings while it has [`SMALL_TABLE`].
    SmallTable,
}

/// Unit: entries.
pub const SMALL_TABLE: u16 = 1024;

/// The first port of each range.
const FIRST: u16 = 20_000;

impl Block {
    pub fn ports(self) -> Vec<u16> {
        match self {
            Block::Range(size) | Block::Exclusive(size) => (FIRST..FIRST + size).collect(),
            Block::MapE => (0x1000..=u16::MAX).filter(|port| port & 0x0ff0 == 0x0ab0).collect(),
            Block::SmallTable => Block::Range(1000).ports(),
        }
    }

    pub(crate) fn name(self) -> String {
        match self {
            Block::Range(size) => format!("block-{size}"),
            Block::MapE => "map-e".to_owned(),
            Block::Exclusive(size) => format!("exclusive-{size}"),
            Block::SmallTable => "small-table".to_owned(),
        }
    }

    /// The chains that translate.
    pub(crate) fn rules(self) -> String {
        let mut ports = self.ports();
        let size = ports.len();
        let range = format!("{FIRST}-{} fully-random", usize::from(FIRST) + size - 1);
        fastrand::shuffle(&mut ports);
        let map: Vec<String> = ports.iter().enumerate().map(|(n, port)| format!("{n} : {port}")).collect();
        let by = |order: &str| format!("numgen {order} mod {size} map {{ {} }}", map.join(","));
        let (udp, limit) = match self {
            Block::Range(_) => (range.clone(), String::new()),
            Block::MapE => (by("random"), String::new()),
            Block::Exclusive(size) => (by("inc"), table(size, 120)),
            Block::SmallTable => (range.clone(), table(SMALL_TABLE, 30)),
        };
        format!(
            r#"{limit}
            chain out {{ type nat hook postrouting priority srcnat
                oifname "wan" meta l4proto udp masquerade to :{udp}
                oifname "wan" meta l4proto tcp masquerade to :{range}
            }}
            chain in {{ type nat hook prerouting priority dstnat; }}
            "#
        )
    }
}

/// Drops UDP that finds no room in a table of mappings. The kernel's own limit is one for all namespaces.
fn table(entries: u16, life_s: u16) -> String {
    format!(
        r#"
        set mappings {{ type inet_service . ipv4_addr . inet_service; size {entries}; flags dynamic,timeout; timeout {life_s}s; }}
        chain room {{ type filter hook forward priority -1
            iifname "lan" meta l4proto udp update @mappings {{ udp sport . ip daddr . udp dport }} accept
            iifname "lan" meta l4proto udp drop
        }}"#
    )
}
