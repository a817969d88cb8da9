//! Reads this machine's DNS settings: `resolv.conf` and the hosts file.
//!
//! The resolver loads them for each lookup. Only [`files`] and the functions `load` touch the file system; the
//! parsers work on text.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    time::Duration,
};

use warren_base::logs;

use super::message::is_name;
use crate::{address::Endpoint, transport::limits};

/// The settings for the lookup of one name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) resolv_conf: ResolvConf,
    /// The addresses of the name in the hosts file.
    pub(super) addresses: Vec<IpAddr>,
}

impl Settings {
    /// Reads both files. Blocks, but for less time than a lookup takes.
    ///
    /// They are read for each lookup instead of being watched: no change can be missed, and there is no state. A file
    /// that cannot be read counts as empty, as in every other resolver.
    pub(super) fn load(resolv_conf: &Path, hosts_file: &Path, name: &str) -> Self {
        let addresses =
            read(hosts_file, |file| hosts(BufReader::new(file.take(limits::DNS_HOSTS_BYTES)), name));
        Settings { resolv_conf: ResolvConf::load(resolv_conf), addresses }
    }
}

/// Returns the paths of `resolv.conf` and of the hosts file, given the value of `$PREFIX`.
///
/// Android has no `/etc/resolv.conf`, so Termux (a Linux environment for Android) keeps both files under
/// `$PREFIX/etc`. Build scripts also set `$PREFIX`, so it counts only if it has a `resolv.conf`.
pub(super) fn files(prefix: &Path) -> [PathBuf; 2] {
    let is_termux = prefix.is_absolute() && prefix.join("etc/resolv.conf").exists();
    ["etc/resolv.conf", "etc/hosts"].map(|name| match prefix.join(name) {
        termux_file if is_termux && termux_file.exists() => termux_file,
        _ => Path::new("/").join(name),
    })
}

/// Applies `reader` to a file. Logs any error and returns the default value instead.
fn read<T: Default>(path: &Path, reader: impl FnOnce(File) -> io::Result<T>) -> T {
    File::open(path).and_then(reader).unwrap_or_else(|error| {
        logs::debug!("ignoring {}: {error}", path.display());
        T::default()
    })
}

/// The supported part of resolv.conf(5).
///
/// `sortlist`, `rotate` and the other options are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResolvConf {
    /// The name servers, in the order in which they are asked. The list is never empty. Ports are 0, since
    /// the file has none.
    pub(super) servers: Vec<Endpoint>,
    /// How long a server may take, if the file sets it.
    pub(super) timeout: Option<Duration>,
    /// How often each server is asked.
    pub(super) tries: u32,
    /// The domains that complete a name, from the last `search` or `domain` line.
    pub(super) search: Vec<String>,
    /// A name with at least this many dots is tried as it is before it is completed.
    ndots: u32,
}

impl ResolvConf {
    /// Reads the file, which blocks.
    pub(super) fn load(path: &Path) -> Self {
        let text = read(path, |file| {
            let mut text = Vec::new();
            file.take(limits::DNS_RESOLV_CONF_BYTES).read_to_end(&mut text)?;
            Ok(text)
        });
        Self::parse(&String::from_utf8_lossy(&text))
    }

    /// Parses the file, and ignores what it does not understand, as C libraries do.
    pub(super) fn parse(text: &str) -> Self {
        let mut conf = ResolvConf {
            servers: Vec::new(),
            timeout: None,
            tries: limits::DNS_TRIES,
            search: Vec::new(),
            ndots: 1,
        };
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") if conf.servers.len() < limits::DNS_SERVERS => {
                    conf.servers.extend(words.next().and_then(server));
                }
                Some("search" | "domain") => {
                    conf.search =
                        words.take_while(|word| !word.starts_with(['#', ';'])).map(str::to_owned).collect();
                }
                Some("options") => {
                    for word in words {
                        conf.option(word);
                    }
                }
                _ => {}
            }
        }
        if conf.servers.is_empty() {
            // resolv.conf(5): the default server is on this machine.
            conf.servers.push(Endpoint { ip: Ipv4Addr::LOCALHOST.into(), port: 0, zone: None });
        }
        conf
    }

    /// Returns the full names that a valid name may stand for, in the order in which they are tried.
    pub(super) fn names(&self, name: &str) -> Vec<String> {
        // Completing a name that ends with a dot gives an invalid one.
        let completed = self.search.iter().map(|domain| [name, domain].join("."));
        let mut names: Vec<_> = completed.filter(|full| is_name(full)).collect();
        let is_tried_first = name.bytes().filter(|byte| *byte == b'.').count() as u32 >= self.ndots;
        names.insert(if is_tried_first { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// Applies one word of an `options` line.
    fn option(&mut self, word: &str) {
        match word.split_once(':').map(|(option, value)| (option, value.parse::<u32>())) {
            Some(("timeout", Ok(seconds))) => {
                let timeout = Duration::from_secs(u64::from(seconds.max(1)));
                self.timeout = Some(timeout.min(limits::DNS_LOOKUP_TIMEOUT));
            }
            Some(("ndots", Ok(dots))) => self.ndots = dots,
            Some(("attempts", Ok(tries))) => self.tries = tries.clamp(1, limits::DNS_TRIES_MAX),
            _ => {}
        }
    }
}

/// Parses the address of a name server. An IPv6 address may have a zone, as when a router announces
/// `fe80::1%eth0` to its LAN.
fn server(word: &str) -> Option<Endpoint> {
    let (ip, zone) = match word.split_once('%') {
        Some((ip, zone)) => (ip, Some(zone.to_owned())),
        None => (word, None),
    };
    Some(Endpoint { ip: ip.parse().ok()?, port: 0, zone })
}

/// Returns the addresses of `name` in a hosts(5) file, whose lines are `ADDRESS NAME ALIAS... # comment`.
pub(super) fn hosts(lines: impl BufRead, name: &str) -> io::Result<Vec<IpAddr>> {
    let name = name.strip_suffix('.').unwrap_or(name);
    let mut addresses: Vec<IpAddr> = Vec::new();
    for line in lines.split(b'\n') {
        let line = line?;
        let Some(line) = line.split(|&byte| byte == b'#').next().and_then(|line| str::from_utf8(line).ok())
        else {
            continue;
        };
        let mut words = line.split_whitespace();
        let address = words.next();
        if !words.any(|alias| alias.eq_ignore_ascii_case(name)) {
            continue;
        }
        let Some(ip) = address.and_then(|address| address.parse::<IpAddr>().ok()) else { continue };
        let count_in_family = addresses.iter().filter(|other| other.is_ipv4() == ip.is_ipv4()).count();
        if count_in_family < limits::DNS_ADDRESSES {
            addresses.push(ip);
        }
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn servers(text: &str) -> Vec<String> {
        ResolvConf::parse(text).servers.iter().map(|server| server.to_string()).collect()
    }

    #[test]
    fn resolv_conf_names_servers_in_order() {
        let text = "# by dhcp\nnameserver 192.0.2.1\n  nameserver\t2001:db8::1 # second\n\
                    nameserver fe80::1%eth0\n\
                    nameserver 192.0.2.4\n";
        assert_eq!(servers(text), ["192.0.2.1:0", "[2001:db8::1]:0", "[fe80::1%eth0]:0"]);
    }

    #[test]
    fn without_a_server_this_machine_is_asked() {
        for text in ["", "search lan", "nameserver", "nameserver example.org", "; nameserver 192.0.2.1"] {
            assert_eq!(servers(text), ["127.0.0.1:0"], "{text:?}");
        }
    }

    #[test]
    fn options_are_limited() {
        let conf = ResolvConf::parse("options timeout:1 attempts:3 edns0");
        assert_eq!((conf.timeout, conf.tries), (Some(Duration::from_secs(1)), 3));
        let conf = ResolvConf::parse("options timeout:4294967295 attempts:4294967295");
        assert_eq!((conf.timeout, conf.tries), (Some(limits::DNS_LOOKUP_TIMEOUT), limits::DNS_TRIES_MAX));
        let conf = ResolvConf::parse("options timeout:0 attempts:0");
        assert_eq!((conf.timeout, conf.tries), (Some(Duration::from_secs(1)), 1));
        let conf = ResolvConf::parse("options timeout:x attempts");
        assert_eq!((conf.timeout, conf.tries), (None, limits::DNS_TRIES));
    }

    #[test]
    fn hosts_are_found_by_name_and_alias() {
        let text = b"192.0.2.1 router router.lan # 192.0.2.9 pi\n\n\xff\xfe\n192.0.2.2\tpi\n\
                     2001:db8::2 PI\nnonsense pi";
        let of = |name| {
            let addresses = hosts(&text[..], name).expect("bytes can be read");
            addresses.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(of("router.lan"), ["192.0.2.1"]);
        assert_eq!(of("Pi."), ["192.0.2.2", "2001:db8::2"]);
        assert_eq!(of("lan"), [""; 0]);
    }

    #[test]
    fn many_hosts_of_one_family_do_not_hide_the_other() {
        let text = "192.0.2.1 pi\n".repeat(100) + "2001:db8::2 pi";
        let addresses = hosts(text.as_bytes(), "pi").expect("bytes can be read");
        assert_eq!(
            addresses[limits::DNS_ADDRESSES..],
            ["2001:db8::2".parse::<IpAddr>().expect("an address")]
        );
    }

    #[test]
    fn names_are_completed_as_in_glibc() {
        for (text, name, expected) in [
            ("", "pi", "pi"),
            ("search lan home.example. # by dhcp", "pi", "pi.lan pi.home.example. pi"),
            ("search lan", "pi.example", "pi.example pi.example.lan"),
            ("search lan\noptions ndots:2", "pi.example", "pi.example.lan pi.example"),
            ("search lan\noptions ndots:0", "pi", "pi pi.lan"),
            ("search lan\noptions ndots:5", "pi.", "pi."),
            ("search lan\ndomain home", "pi", "pi.home pi"),
            ("domain home\nsearch lan", "pi", "pi.lan pi"),
            ("search . a..b", "pi", "pi"),
        ] {
            assert_eq!(ResolvConf::parse(text).names(name).join(" "), expected, "{text}");
        }
    }

    #[test]
    fn a_prefix_counts_only_if_it_has_a_resolv_conf() {
        let dir = warren_base::testing::TestDir::new();
        let usual = ["/etc/resolv.conf", "/etc/hosts"].map(PathBuf::from);
        let own = ["etc/resolv.conf", "etc/hosts"].map(|name| dir.0.join(name));
        let write = |path| warren_base::files::write_atomically(path, b"").expect("a file");
        write(&own[1]);
        assert_eq!([files(&dir.0), files(Path::new(""))], [usual.clone(), usual.clone()]);
        write(&own[0]);
        assert_eq!(files(&dir.0), own);
        std::fs::remove_file(&own[1]).expect("a file");
        assert_eq!(files(&dir.0), [own[0].clone(), usual[1].clone()]);
    }

    #[test]
    fn missing_files_are_empty_files() {
        let nowhere = Path::new("/nonexistent/file");
        let settings = Settings::load(nowhere, nowhere, "pi");
        assert_eq!(settings, Settings { resolv_conf: ResolvConf::parse(""), addresses: Vec::new() });
    }

    proptest! {
        #[test]
        fn any_text_can_be_read(bytes: Vec<u8>, name: String) {
            let conf = ResolvConf::parse(&String::from_utf8_lossy(&bytes));
            prop_assert!((1..=limits::DNS_SERVERS).contains(&conf.servers.len()));
            prop_assert!(hosts(&bytes[..], &name).is_ok());
        }
    }
}
