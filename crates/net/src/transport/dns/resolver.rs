//! Names to records: reads this machine's files and queries its name servers.

use std::{
    hash::{BuildHasher, RandomState},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::{
    AsyncReadExt, AsyncWriteExt,
    future::{Either, poll_fn, select},
};
use warren_base::{logs, on_thread, timeout::timeout};

use super::{
    Config, LookupError, ServerError,
    message::{ParsedResponse, Query, Record, RecordType, is_name, is_not_understood},
    system::{ResolvConf, Settings},
};
use crate::{
    address::Endpoint,
    connect_udp,
    transport::{limits, readiness::Polled, tcp},
};

/// The requested IP addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    Any,
    V4,
    V6,
}

impl Family {
    fn has(self, ip: &IpAddr) -> bool {
        match self {
            Family::Any => true,
            Family::V4 => ip.is_ipv4(),
            Family::V6 => ip.is_ipv6(),
        }
    }
}

/// A stub resolver without state: it returns the current content of the files and the current answers of the servers.
///
/// There is no cache; the name server on the router or in the provider's network has one.
#[derive(Clone, Debug)]
pub(super) struct Resolver {
    config: Arc<Config>,
}

type Lookup<T> = Result<Vec<T>, LookupError>;

impl Resolver {
    pub(super) fn new(config: Config) -> Self {
        Resolver { config: Arc::new(config) }
    }

    /// The addresses of a host, in the order in which to try them; never empty.
    pub(super) async fn addresses(&self, name: &str, family: Family) -> Lookup<IpAddr> {
        if let Some(known) = well_known(name) {
            return wanted(known, family, name);
        }
        let settings = self.settings(name).await?;
        if settings.addresses.iter().any(|ip| family.has(ip)) {
            return wanted(settings.addresses, family, name);
        }
        let kind = if family == Family::V6 { RecordType::Aaaa } else { RecordType::A };
        let records = self.search(&settings.resolv_conf, name, kind, family == Family::Any).await?;
        let mut v6 = Vec::new();
        let mut v4 = Vec::new();
        for record in records {
            if let Record::Ip(ip) = record {
                if ip.is_ipv6() { &mut v6 } else { &mut v4 }.push(ip);
            }
        }
        if v6.len().max(v4.len()) > limits::DNS_ADDRESSES {
            logs::debug!("only {} addresses of {name} in each family are used", limits::DNS_ADDRESSES);
        }
        Ok(interleave(v6, v4))
    }

    /// The TXT records of a name; never empty.
    pub(super) async fn texts(&self, name: &str) -> Lookup<String> {
        if well_known(name).is_some() {
            return Err(LookupError::NoRecords { name: name.to_owned(), kind: RecordType::Txt.name() });
        }
        let settings = self.settings(name).await?;
        let records = self.search(&settings.resolv_conf, name, RecordType::Txt, false).await?;
        let texts = records.into_iter().filter_map(|record| match record {
            Record::Text(text) => Some(text),
            Record::Ip(_) => None,
        });
        Ok(texts.collect())
    }

    /// Reads the files on another thread.
    async fn settings(&self, name: &str) -> Result<Settings, LookupError> {
        // RFC 6761, section 6.4, and RFC 7686, section 2: these must not be sent to a server.
        if is_below(name, "invalid") || is_below(name, "onion") {
            return Err(LookupError::NoSuchName { name: name.to_owned() });
        }
        if !is_name(name) {
            return Err(LookupError::BadName { name: name.to_owned() });
        }
        let config = Arc::clone(&self.config);
        let name = name.to_owned();
        let load = move || Settings::load(&config.resolv_conf, &config.hosts, &name);
        if let Ok(settings) = on_thread::run(load.clone()).await {
            return Ok(settings);
        }
        // No thread could be started: the loop waits for the disk.
        Ok(load())
    }

    /// The records of the first full name that has any. `with_v6`: those of the type AAAA count, too.
    async fn search(&self, conf: &ResolvConf, name: &str, kind: RecordType, with_v6: bool) -> Lookup<Record> {
        let until = Instant::now() + limits::DNS_LOOKUP_TIMEOUT;
        let mut failure = LookupError::NoSuchName { name: name.to_owned() };
        for full in conf.names(name) {
            let ask = |kind| self.ask_servers(conf, &full, kind, until);
            let found = if with_v6 { race(ask(RecordType::Aaaa), ask(kind)).await } else { ask(kind).await };
            match (found, &failure) {
                (Ok(records), _) => return Ok(records),
                (Err(LookupError::NoSuchName { .. }), _) => {}
                (Err(error), LookupError::NoSuchName { .. }) => failure = error,
                (Err(_), _) => {}
            }
        }
        Err(failure)
    }

    /// Asks each server in turn, several times, until one answers. An earlier turn's answer counts as well.
    async fn ask_servers(
        &self,
        conf: &ResolvConf,
        name: &str,
        kind: RecordType,
        until: Instant,
    ) -> Lookup<Record> {
        let owned = || name.to_owned();
        let query =
            Query::new(random_id(), name, kind).ok_or_else(|| LookupError::BadName { name: owned() })?;
        let limit = conf.timeout.unwrap_or(self.config.try_timeout);
        let count = conf.servers.len();
        let late = if conf.timeout.is_some() { Duration::ZERO } else { limit * limits::DNS_LATE };
        let left = |end: Instant| end.min(until).saturating_duration_since(Instant::now());
        let mut failure = LookupError::TimedOut { name: owned() };
        let mut exchanges: [Option<Exchange>; limits::DNS_SERVERS] = Default::default();
        let turns = conf.tries as usize * count;
        // The last turn sends nothing.
        for turn in (0..=turns).take_while(|_| Instant::now() < until) {
            let asked = turn % count;
            let end = Instant::now() + if turn < turns { limit } else { late };
            // Every second round is without EDNS, which some servers and firewalls drop.
            let has_edns = (turn / count).is_multiple_of(2);
            let server = &conf.servers[asked];
            let port = self.config.port;
            let mut unsent = (turn < turns)
                .then(|| Exchange::send(&mut exchanges[asked], server, port, &query, has_edns).err())
                .flatten();
            while unsent.is_some() || exchanges.iter().any(Option::is_some) {
                let received = match unsent.take() {
                    Some(error) => Some((asked, Err(error))),
                    None => {
                        timeout(left(end), poll_fn(|cx| Exchange::poll_any(&mut exchanges, &query, cx))).await
                    }
                };
                let (from, reply) = match received {
                    None if turn == turns => break,
                    None => (asked, None),
                    Some((from, reply)) => match (exchanges[from].take(), reply) {
                        (Some(Exchange { server, .. }), Ok(ParsedResponse::Truncated)) => (
                            from,
                            timeout(left(Instant::now() + limit + late), ask_by_tcp(server, &query)).await,
                        ),
                        (_, reply) => (from, Some(reply)),
                    },
                };
                let cause = match reply {
                    Some(Ok(ParsedResponse::Records(records))) if records.is_empty() => {
                        return Err(LookupError::NoRecords { name: owned(), kind: kind.name() });
                    }
                    Some(Ok(ParsedResponse::Records(records))) => return Ok(records),
                    Some(Ok(ParsedResponse::NoSuchName)) => {
                        return Err(LookupError::NoSuchName { name: owned() });
                    }
                    Some(Ok(ParsedResponse::Failed(code))) => ServerError::Code(code),
                    Some(Ok(_)) => ServerError::Malformed,
                    Some(Err(error)) => ServerError::Io(error),
                    None => ServerError::TimedOut,
                };
                let server = &conf.servers[from];
                logs::debug!("looking up {name}: name server {server} {cause}");
                failure = LookupError::NoAnswer { name: owned(), server: server.ip.to_string(), cause };
                if from == asked && turn < turns {
                    break;
                }
            }
        }
        Err(failure)
    }
}

/// The datagrams of one query to one server. It has a socket of its own, and thus a random port; and the kernel drops
/// datagrams from other hosts.
struct Exchange {
    server: SocketAddr,
    socket: Polled<UdpSocket>,
    /// The server has not refused EDNS.
    may_know_edns: bool,
    strays: usize,
}

impl Exchange {
    /// Sends the query, from the socket of an earlier turn if that still waits.
    fn send(
        slot: &mut Option<Self>,
        server: &Endpoint,
        port: u16,
        query: &Query,
        has_edns: bool,
    ) -> io::Result<()> {
        let exchange = match slot {
            Some(exchange) => exchange,
            None => {
                let mut server = server.resolve()?;
                server.set_port(port);
                slot.insert(Exchange {
                    server,
                    socket: Polled::new(connect_udp(server)?)?,
                    may_know_edns: true,
                    strays: 0,
                })
            }
        };
        let extended = query.with_edns();
        let bytes = if has_edns && exchange.may_know_edns { &extended } else { query.as_bytes() };
        exchange.socket.get_ref().send(bytes).map(drop)
    }

    /// The next reply of any server, with its index.
    fn poll_any(
        all: &mut [Option<Self>],
        query: &Query,
        cx: &mut Context<'_>,
    ) -> Poll<(usize, io::Result<ParsedResponse>)> {
        for (index, exchange) in all.iter_mut().enumerate() {
            if let Some(Poll::Ready(reply)) = exchange.as_mut().map(|exchange| exchange.poll(query, cx)) {
                return Poll::Ready((index, reply));
            }
        }
        Poll::Pending
    }

    fn poll(&mut self, query: &Query, cx: &mut Context<'_>) -> Poll<io::Result<ParsedResponse>> {
        let mut buf = [0; limits::DNS_UDP_BYTES + 1];
        while self.strays < limits::DNS_STRAYS {
            let length = ready!(self.socket.poll_read(cx, |socket| socket.recv(&mut buf)))?;
            match query.read(&buf[..length]) {
                ParsedResponse::Stray => self.strays += 1,
                ParsedResponse::Failed(code) if is_not_understood(code) && self.may_know_edns => {
                    self.may_know_edns = false;
                    self.socket.get_ref().send(query.as_bytes())?;
                }
                ParsedResponse::Malformed if length == buf.len() => {
                    return Poll::Ready(Ok(ParsedResponse::Truncated));
                }
                reply => return Poll::Ready(Ok(reply)),
            }
        }
        Poll::Ready(Ok(ParsedResponse::Stray))
    }
}

/// RFC 1035, section 4.2.2: each message follows its length in two bytes.
async fn ask_by_tcp(server: SocketAddr, query: &Query) -> io::Result<ParsedResponse> {
    let mut stream = tcp::Stream::connect(server, None)?;
    let length = u16::try_from(query.as_bytes().len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query.as_bytes()].concat()).await?;
    let mut length = [0; 2];
    stream.read_exact(&mut length).await?;
    let mut reply = vec![0; usize::from(u16::from_be_bytes(length)).min(limits::DNS_TCP_BYTES)];
    stream.read_exact(&mut reply).await?;
    Ok(query.read(&reply))
}

/// An unpredictable ID. The standard library seeds its hashers from the kernel's generator, without waiting for it: a
/// router that has just booted must not block here.
fn random_id() -> u16 {
    RandomState::new().hash_one(()) as u16
}

/// Addresses that need no server: IP addresses themselves, and this machine (RFC 6761, section 6.3).
fn well_known(name: &str) -> Option<Vec<IpAddr>> {
    if let Ok(ip) = name.parse() {
        return Some(vec![ip]);
    }
    is_below(name, "localhost").then(|| vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()])
}

/// Whether a name is `domain` or ends with `.domain`.
fn is_below(name: &str, domain: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case(domain))
}

fn wanted(mut ips: Vec<IpAddr>, family: Family, name: &str) -> Lookup<IpAddr> {
    ips.retain(|ip| family.has(ip));
    match (ips.is_empty(), family) {
        (false, _) => Ok(ips),
        (true, Family::V6) => {
            Err(LookupError::NoRecords { name: name.to_owned(), kind: RecordType::Aaaa.name() })
        }
        (true, _) => Err(LookupError::NoRecords { name: name.to_owned(), kind: RecordType::A.name() }),
    }
}

/// The records of both families. Once one has an address with a route, the other has only a little longer.
async fn race<F: Future<Output = Lookup<Record>>>(v6: F, v4: F) -> Lookup<Record> {
    let v6 = pin!(v6);
    let v4 = pin!(v4);
    let (first, other, is_v6, wait) = match select(v6, v4).await {
        // A route for IPv6 often leads nowhere, so IPv4 is worth a longer wait.
        Either::Left((first, other)) => (first, other, true, limits::DNS_TRY_TIMEOUT),
        Either::Right((first, other)) => (first, other, false, limits::DNS_OTHER_FAMILY),
    };
    let has_route =
        |record: &Record| matches!(record, Record::Ip(ip) if connect_udp((*ip, 1).into()).is_ok());
    let wait = if first.iter().flatten().any(has_route) { wait } else { limits::DNS_LOOKUP_TIMEOUT };
    match (first, timeout(wait, other).await) {
        (Ok(mut records), Some(Ok(mut more))) => {
            records.append(&mut more);
            Ok(records)
        }
        // Most names that fail do so for both families, and users expect the IPv4 error.
        (Err(_), Some(other)) if is_v6 || other.is_ok() => other,
        (first, _) => first,
    }
}

/// Alternates IPv6 and IPv4, so that a family that does not work here costs one attempt and not all of them (RFC 8305,
/// section 4).
fn interleave(v6: Vec<IpAddr>, v4: Vec<IpAddr>) -> Vec<IpAddr> {
    let mut v6 = v6.into_iter();
    let mut v4 = v4.into_iter();
    let mut ips = Vec::new();
    for _ in 0..limits::DNS_ADDRESSES {
        let pair = [v6.next(), v4.next()];
        ips.extend(pair.into_iter().flatten());
    }
    ips
}
