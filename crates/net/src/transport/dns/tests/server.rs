//! A name server with answers from a test.

use std::{
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::Arc,
    time::Duration,
};

use async_io::Async;
use futures::{AsyncReadExt, AsyncWriteExt};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE, rdata};
use warren_base::mutex::Mutex;

/// One query, as the server received it.
#[derive(Clone)]
pub(super) struct Query {
    pub(super) id: u16,
    pub(super) name: String,
    pub(super) kind: &'static str,
    pub(super) by_tcp: bool,
    /// The longest datagram that it announces by EDNS.
    pub(super) edns: Option<u16>,
    pub(super) from: SocketAddr,
    bytes: Vec<u8>,
}

pub(super) enum Answer {
    Silence,
    Truncated,
    Code(RCODE),
    Records(Vec<Record>),
    /// These bytes, one after the other.
    Datagrams(Vec<Vec<u8>>),
    /// These records after a pause, in which the server goes on with other queries.
    Late(Duration, Vec<Record>),
}

/// A record of the queried name, unless it has another owner.
pub(super) struct Record {
    owner: Option<String>,
    data: rdata::RData<'static>,
}

impl Record {
    pub(super) fn of(self, owner: &str) -> Self {
        Record { owner: Some(owner.to_owned()), ..self }
    }
}

impl From<rdata::RData<'static>> for Record {
    fn from(data: rdata::RData<'static>) -> Self {
        Record { owner: None, data }
    }
}

pub(super) fn a(ip: &str) -> Record {
    rdata::RData::A(ip.parse::<std::net::Ipv4Addr>().expect("an address").into()).into()
}

pub(super) fn aaaa(ip: &str) -> Record {
    rdata::RData::AAAA(ip.parse::<std::net::Ipv6Addr>().expect("an address").into()).into()
}

pub(super) fn txt(text: &str) -> Record {
    rdata::RData::TXT(rdata::TXT::try_from(text).expect("a text").into_owned()).into()
}

pub(super) fn cname(owner: &str, target: &str) -> Record {
    let target = Name::new(target).expect("a name").into_owned();
    Record::from(rdata::RData::CNAME(rdata::CNAME(target))).of(owner)
}

impl Query {
    fn read(bytes: &[u8], from: SocketAddr, by_tcp: bool) -> Self {
        let packet = Packet::parse(bytes).expect("a query");
        assert!(packet.has_flags(PacketFlag::RECURSION_DESIRED));
        let question = &packet.questions[0];
        let kind = match question.qtype {
            QTYPE::TYPE(TYPE::A) => "A",
            QTYPE::TYPE(TYPE::AAAA) => "AAAA",
            QTYPE::TYPE(TYPE::TXT) => "TXT",
            other => panic!("unexpected type {other:?}"),
        };
        let name = question.qname.to_string();
        let edns = packet.opt().map(|opt| opt.udp_packet_size);
        Query { id: packet.id(), name, kind, by_tcp, edns, from, bytes: bytes.to_vec() }
    }

    /// The bytes of a valid answer, modified by `spoil`.
    pub(super) fn reply(&self, records: Vec<Record>, spoil: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut bytes = self.packet(records, |_| ());
        spoil(&mut bytes);
        bytes
    }

    fn packet(&self, records: Vec<Record>, change: impl FnOnce(&mut Packet<'_>)) -> Vec<u8> {
        let mut packet = Packet::parse(&self.bytes).expect("a query").into_reply();
        packet.answers = records
            .into_iter()
            .map(|Record { owner, data }| {
                let owner = owner.unwrap_or_else(|| self.name.clone());
                let owner = Name::new(&owner).expect("a name").into_owned();
                ResourceRecord::new(owner, CLASS::IN, 60, data)
            })
            .collect();
        change(&mut packet);
        packet.build_bytes_vec_compressed().expect("a packet")
    }

    fn answered(&self, answer: Answer) -> Vec<Vec<u8>> {
        match answer {
            Answer::Silence => vec![],
            Answer::Truncated => {
                vec![self.packet(vec![], |packet| packet.set_flags(PacketFlag::TRUNCATION))]
            }
            Answer::Code(code) => vec![self.packet(vec![], |packet| *packet.rcode_mut() = code)],
            Answer::Records(records) | Answer::Late(_, records) => vec![self.packet(records, |_| ())],
            Answer::Datagrams(datagrams) => datagrams,
        }
    }
}

/// A running server; dropping it stops it.
pub(super) struct Server {
    pub(super) addr: SocketAddr,
    queries: Arc<Mutex<Vec<Query>>>,
    _tasks: [smol::Task<()>; 2],
}

impl Server {
    pub(super) fn start(answers: fn(&Query) -> Answer) -> Self {
        // The kernel assigns TCP and UDP ports separately, so it may take some tries to get the same one.
        let server = (0..100).find_map(|_| Server::bind(([127, 0, 0, 1], 0).into(), answers));
        server.expect("a port that is free for UDP and TCP")
    }

    /// Another server with the same port.
    pub(super) fn sibling(&self, answers: fn(&Query) -> Answer) -> Self {
        let addr = SocketAddr::from(([127, 0, 0, 2], self.addr.port()));
        Server::bind(addr, answers).expect("a free port")
    }

    /// The queries so far.
    pub(super) fn queries(&self) -> Vec<Query> {
        self.queries.lock().clone()
    }

    fn bind(addr: SocketAddr, answers: fn(&Query) -> Answer) -> Option<Self> {
        let udp = Async::<UdpSocket>::bind(addr).ok()?;
        let addr = udp.get_ref().local_addr().ok()?;
        let tcp = Async::<TcpListener>::bind(addr).ok()?;
        let queries = Arc::default();
        let tasks = [
            smol::spawn(serve_udp(udp, answers, Arc::clone(&queries))),
            smol::spawn(serve_tcp(tcp, answers, Arc::clone(&queries))),
        ];
        Some(Server { addr, queries, _tasks: tasks })
    }
}

async fn serve_udp(socket: Async<UdpSocket>, answers: fn(&Query) -> Answer, log: Arc<Mutex<Vec<Query>>>) {
    let (socket, mut buf) = (Arc::new(socket), [0; 512]);
    loop {
        // An error reports that a client has closed its socket.
        let Ok((length, from)) = socket.recv_from(&mut buf).await else { continue };
        let query = Query::read(&buf[..length], from, false);
        log.lock().push(query.clone());
        let (answer, socket) = (answers(&query), Arc::clone(&socket));
        let pause = if let Answer::Late(pause, _) = answer { pause } else { Duration::ZERO };
        let datagrams = query.answered(answer);
        smol::spawn(async move {
            async_io::Timer::after(pause).await;
            for datagram in datagrams {
                let _ = socket.send_to(&datagram, from).await; // the client may have closed its socket
            }
        })
        .detach();
    }
}

async fn serve_tcp(listener: Async<TcpListener>, answers: fn(&Query) -> Answer, log: Arc<Mutex<Vec<Query>>>) {
    loop {
        let (stream, from) = listener.accept().await.expect("a connection");
        let _ = serve_connection(stream, from, answers, &log).await; // the client may have closed its socket
    }
}

async fn serve_connection(
    mut stream: Async<TcpStream>,
    from: SocketAddr,
    answers: fn(&Query) -> Answer,
    log: &Mutex<Vec<Query>>,
) -> std::io::Result<()> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).await?;
    let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut query).await?;
    let query = Query::read(&query, from, true);
    log.lock().push(query.clone());
    for reply in query.answered(answers(&query)) {
        let length = u16::try_from(reply.len()).expect("a short answer");
        stream.write_all(&[&length.to_be_bytes(), &reply[..]].concat()).await?;
    }
    Ok(())
}
