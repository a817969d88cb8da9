//! The permissions that a node gives to peers.

use std::{fmt, str::FromStr};

use warren_base::spelling;

use crate::{port::Port, subnet::Subnet};

/// A permission that the user gives to a peer. Written as a port, a subnet, `files`, `operator` or `exec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// The peer may connect to this port through a tunnel.
    Port(Port),
    /// The peer may connect to the other devices of this network.
    Subnet(Subnet),
    /// The peer's files are accepted without confirmation.
    Files,
    /// The peer may control this node.
    Operator,
    /// The peer may run any program on this machine, with `warren exec`.
    Exec,
}

impl FromStr for Permission {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match &*spelling::keyword(text) {
            "files" => Ok(Permission::Files),
            "operator" => Ok(Permission::Operator),
            "exec" => Ok(Permission::Exec),
            _ => match text.parse::<Port>() {
                Ok(port) if port.addr.port() != 0 => Ok(Permission::Port(port)),
                _ if Subnet::is_meant(text) => text.parse().map(Permission::Subnet),
                _ => Err(format!(
                    "'{text}' is not a permission; give files, operator, exec, a port as 22, 53/udp or 192.168.1.9:80, \
                     or a network as 192.168.1.0/24"
                )),
            },
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Permission::Port(port) => {
                let text = port.to_string();
                f.write_str(text.strip_prefix("127.0.0.1:").unwrap_or(&text))
            }
            Permission::Subnet(subnet) => subnet.fmt(f),
            Permission::Files => f.write_str("files"),
            Permission::Operator => f.write_str("operator"),
            Permission::Exec => f.write_str("exec"),
        }
    }
}
