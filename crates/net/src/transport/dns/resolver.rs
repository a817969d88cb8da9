//! A stub resolver, which looks up the addresses or TXT records of a name.
//!
//! It reads the hosts file and `resolv.conf` through `system.rs`, and sends the queries of `message.rs` to
//! the name servers, over UDP and if necessary over TCP. The DNS transport calls it for each name in a
//! dialled address.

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

/// How long late answers are awaited after the last round, as a multiple of [`limits::DNS_TRY_TIMEOUT`]. It
/// does not apply if `options timeout:N` is set.
///
/// A single server then has 8 s. musl gives it 5 s, and glibc 10 s.
const LATE_ANSWER_FACTOR: u32 = 2;

/// The IP family of the requested addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    Any,
    V4,
    V6,
}

impl Family {
    fn includes(self, ip: &IpAddr) -> bool {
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

    /// Returns the addresses of a host, in the order in which to try them. The list is never empty.
    pub(super) async fn addresses(&self, name: &str, family: Family) -> Lookup<IpAddr> {
        if let Some(known) = well_known(name) {
            return keep_family(known, family, name);
        }
        let settings = self.settings(name).await?;
        if settings.addresses.iter().any(|ip| family.includes(ip)) {
            return keep_family(settings.addresses, family, name);
        }
        let kind = if family == Family::V6 { RecordType::Aaaa } else { RecordType::A };
        let also_asks_aaaa = family == Family::Any;
        let records = self.search(&settings.resolv_conf, name, kind, also_asks_aaaa).await?;
        let mut v6 = Vec::new();
        let mut v4 = Vec::new();
        for record in records {
            match record {
                Record::Ip(ip @ IpAddr::V6(_)) => v6.push(ip),
                Record::Ip(ip @ IpAddr::V4(_)) => v4.push(ip),
                Record::Text(_) => {}
            }
        }
        if v6.len().max(v4.len()) > limits::DNS_ADDRESSES {
            logs::debug!("only {} addresses of {name} in each family are used", limits::DNS_ADDRESSES);
        }
        Ok(interleave(v6, v4))
    }

    /// Returns the TXT records of a name. The list is never empty.
    pub(super) async fn texts(&self, name: &str) -> Lookup<String> {
        if well_known(name).is_some() {
            return Err(LookupError::NoRecords { name: name.to_owned(), kind: RecordType::Txt.name() });
        }
        let settings = self.settings(name).await?;
        let also_asks_aaaa = false;
        let records = self.search(&settings.resolv_conf, name, RecordType::Txt, also_asks_aaaa).await?;
        let texts = records.into_iter().filter_map(|record| match record {
            Record::Text(text) => Some(text),
            Record::Ip(_) => None,
        });
        Ok(texts.collect())
    }

    /// Checks that the name may be looked up, and reads the settings for it on another thread.
    async fn settings(&self, name: &str) -> Result<Settings, LookupError> {
        // RFC 6761, section 6.4, and RFC 7686, section 2: these must not be sent to a server.
        if has_top_level_domain(name, "invalid") || has_top_level_domain(name, "onion") {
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
        // No thread could be started, so this one has to wait for the disk.
        Ok(load())
    }

    /// Tries `name` with and without the search domains, and returns the records of the first full name that
    /// has any. With `also_asks_aaaa`, AAAA records are queried in parallel to those of `kind`.
    async fn search(
        &self,
        conf: &ResolvConf,
        name: &str,
        kind: RecordType,
        also_asks_aaaa: bool,
    ) -> Lookup<Record> {
        let lookup_deadline = Instant::now() + limits::DNS_LOOKUP_TIMEOUT;
        let mut failure = LookupError::NoSuchName { name: name.to_owned() };
        for full_name in conf.names(name) {
            let ask = |kind| self.ask_servers(conf, &full_name, kind, lookup_deadline);
            let found = if also_asks_aaaa {
                merge_families(ask(RecordType::Aaaa), ask(kind)).await
            } else {
                ask(kind).await
            };
            // If no name has records, report the first error other than `NoSuchName`, if there is one.
            match found {
                Ok(records) => return Ok(records),
                Err(LookupError::NoSuchName { .. }) => {}
                Err(error) if matches!(failure, LookupError::NoSuchName { .. }) => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Asks each server in turn, for several rounds, until one answers or `lookup_deadline` is reached. A
    /// turn is one query to one server. A late answer to an earlier turn's query counts too.
    async fn ask_servers(
        &self,
        conf: &ResolvConf,
        name: &str,
        kind: RecordType,
        lookup_deadline: Instant,
    ) -> Lookup<Record> {
        let owned = || name.to_owned();
        let query =
            Query::new(random_id(), name, kind).ok_or_else(|| LookupError::BadName { name: owned() })?;
        let turn_timeout = conf.timeout.unwrap_or(self.config.try_timeout);
        let late_timeout =
            if conf.timeout.is_some() { Duration::ZERO } else { turn_timeout * LATE_ANSWER_FACTOR };
        let time_until =
            |deadline: Instant| deadline.min(lookup_deadline).saturating_duration_since(Instant::now());
        let mut failure = LookupError::TimedOut { name: owned() };
        // The queries that still wait for a reply, by the index of their server.
        let mut exchanges: [Option<Exchange>; limits::DNS_SERVERS] = Default::default();
        let server_count = conf.servers.len();
        let query_turns = conf.tries as usize * server_count;
        for turn in (0..=query_turns).take_while(|_| Instant::now() < lookup_deadline) {
            // The final turn sends nothing, and only waits for late answers.
            let is_final_turn = turn == query_turns;
            let turn_server = turn % server_count;
            let turn_deadline = Instant::now() + if is_final_turn { late_timeout } else { turn_timeout };
            // Every second round is without EDNS, which some servers and firewalls drop.
            let has_edns = (turn / server_count).is_multiple_of(2);
            let mut send_error = None;
            if !is_final_turn {
                let server = &conf.servers[turn_server];
                let slot = &mut exchanges[turn_server];
                send_error = Exchange::send(slot, server, self.config.port, &query, has_edns).err();
            }
            // Handle replies until the server of this turn has failed or timed out. A failure of another
            // server is recorded, but does not end the turn.
            while send_error.is_some() || exchanges.iter().any(Option::is_some) {
                let received = if let Some(error) = send_error.take() {
                    Some((turn_server, Err(error)))
                } else {
                    let any_reply = |cx: &mut Context<'_>| Exchange::poll_any(&mut exchanges, &query, cx);
                    timeout(time_until(turn_deadline), poll_fn(any_reply)).await
                };
                // `received` and `reply` are `None` after a timeout.
                let (server_index, reply) = match received {
                    None if is_final_turn => break,
                    None => (turn_server, None),
                    // A reply ends its exchange. A truncated answer is fetched again over TCP.
                    Some((index, reply)) => match (exchanges[index].take(), reply) {
                        (Some(Exchange { server, .. }), Ok(ParsedResponse::Truncated)) => {
                            let tcp_timeout = time_until(Instant::now() + turn_timeout + late_timeout);
                            (index, timeout(tcp_timeout, ask_by_tcp(server, &query)).await)
                        }
                        (_, reply) => (index, Some(reply)),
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
                let server = &conf.servers[server_index];
                // The name is left out, since that of a mistyped proxy may be a piece of its password.
                logs::debug!("name server {server} {cause}");
                failure = LookupError::NoAnswer { name: owned(), server: server.ip.to_string(), cause };
                if server_index == turn_server && !is_final_turn {
                    break;
                }
            }
        }
        Err(failure)
    }
}

/// One query to one server over UDP. It has a connected socket of its own, so its port is random and the
/// kernel drops datagrams from other hosts.
struct Exchange {
    server: SocketAddr,
    socket: Polled<UdpSocket>,
    /// False once the server has refused EDNS.
    may_know_edns: bool,
    /// The number of received datagrams that did not match the query.
    stray_count: usize,
}

impl Exchange {
    /// Sends the query. Reuses the exchange of an earlier turn if `slot` still has one, and otherwise creates
    /// one.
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
                    stray_count: 0,
                })
            }
        };
        let extended = query.with_edns();
        let bytes = if has_edns && exchange.may_know_edns { &extended } else { query.as_bytes() };
        exchange.socket.get_ref().send(bytes).map(drop)
    }

    /// Polls for the next reply of any server, and returns it with the server's index.
    fn poll_any(
        exchanges: &mut [Option<Self>],
        query: &Query,
        cx: &mut Context<'_>,
    ) -> Poll<(usize, io::Result<ParsedResponse>)> {
        for (index, exchange) in exchanges.iter_mut().enumerate() {
            if let Some(exchange) = exchange
                && let Poll::Ready(reply) = exchange.poll(query, cx)
            {
                return Poll::Ready((index, reply));
            }
        }
        Poll::Pending
    }

    fn poll(&mut self, query: &Query, cx: &mut Context<'_>) -> Poll<io::Result<ParsedResponse>> {
        // The extra byte reveals a datagram that exceeds the limit.
        let mut buf = [0; limits::DNS_UDP_BYTES + 1];
        while self.stray_count < limits::DNS_STRAYS {
            let length = ready!(self.socket.poll_read(cx, |socket| socket.recv(&mut buf)))?;
            match query.read(&buf[..length]) {
                ParsedResponse::Stray => self.stray_count += 1,
                ParsedResponse::Failed(code) if is_not_understood(code) && self.may_know_edns => {
                    self.may_know_edns = false;
                    self.socket.get_ref().send(query.as_bytes())?;
                }
                ParsedResponse::Malformed if length == buf.len() => {
                    // The answer filled the whole buffer, so it was probably cut off.
                    return Poll::Ready(Ok(ParsedResponse::Truncated));
                }
                reply => return Poll::Ready(Ok(reply)),
            }
        }
        Poll::Ready(Ok(ParsedResponse::Stray))
    }
}

/// Sends a query over TCP, where each message is prefixed with its length in two bytes (RFC 1035, section
/// 4.2.2).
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

/// Returns an unpredictable query ID. The standard library seeds its hashers from the kernel's generator
/// without waiting for entropy, which matters because a router that has just booted must not block here.
fn random_id() -> u16 {
    RandomState::new().hash_one(()) as u16
}

/// Returns the addresses of a name that needs no lookup: an IP address in text form, or `localhost` (RFC
/// 6761, section 6.3).
fn well_known(name: &str) -> Option<Vec<IpAddr>> {
    if let Ok(ip) = name.parse() {
        return Some(vec![ip]);
    }
    has_top_level_domain(name, "localhost")
        .then(|| vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()])
}

/// Whether a name is `domain` or ends with `.domain`.
fn has_top_level_domain(name: &str, domain: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case(domain))
}

/// Keeps the addresses of `family`, and fails if none is left.
fn keep_family(mut ips: Vec<IpAddr>, family: Family, name: &str) -> Lookup<IpAddr> {
    ips.retain(|ip| family.includes(ip));
    if !ips.is_empty() {
        return Ok(ips);
    }
    let kind = if family == Family::V6 { RecordType::Aaaa } else { RecordType::A };
    Err(LookupError::NoRecords { name: name.to_owned(), kind: kind.name() })
}

/// Runs the lookups for both families, and merges their records. Once one lookup has found an address with a
/// route, the other gets only a little more time.
async fn merge_families<F: Future<Output = Lookup<Record>>>(v6: F, v4: F) -> Lookup<Record> {
    let v6 = pin!(v6);
    let v4 = pin!(v4);
    // `extra_time` is how long the other lookup may take after the first result.
    let (first_result, other_lookup, is_v6_first, extra_time) = match select(v6, v4).await {
        // A route for IPv6 often leads nowhere, so IPv4 is worth a longer wait.
        Either::Left((first_result, other_lookup)) => {
            (first_result, other_lookup, true, limits::DNS_TRY_TIMEOUT)
        }
        Either::Right((first_result, other_lookup)) => {
            (first_result, other_lookup, false, limits::DNS_OTHER_FAMILY)
        }
    };
    // Connecting a UDP socket sends nothing, and fails if there is no route. The port is arbitrary.
    let has_route =
        |record: &Record| matches!(record, Record::Ip(ip) if connect_udp((*ip, 1).into()).is_ok());
    let extra_time =
        if first_result.iter().flatten().any(has_route) { extra_time } else { limits::DNS_LOOKUP_TIMEOUT };
    match (first_result, timeout(extra_time, other_lookup).await) {
        (Ok(mut records), Some(Ok(mut other_records))) => {
            records.append(&mut other_records);
            Ok(records)
        }
        // Most names that fail do so for both families, and users expect the IPv4 error.
        (Err(_), Some(other_result)) if is_v6_first || other_result.is_ok() => other_result,
        (first_result, _) => first_result,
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
