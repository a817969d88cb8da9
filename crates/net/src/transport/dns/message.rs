//! Builds a DNS query, and checks and parses what may be its answer.
//!
//! It does no I/O. `resolver.rs` sends the query and passes every reply to [`Query::read`].

use std::net::IpAddr;

use simple_dns::{
    CLASS, Name, Packet, PacketFlag, Question, TYPE,
    rdata::{OPT, RData},
};

use crate::{
    dns::{self, COUNTS, HEADER},
    transport::limits,
};

/// The record types that we query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordType {
    A,
    Aaaa,
    Txt,
}

impl RecordType {
    pub(super) fn name(self) -> &'static str {
        match self {
            RecordType::A => "A",
            RecordType::Aaaa => "AAAA",
            RecordType::Txt => "TXT",
        }
    }

    fn code(self) -> TYPE {
        match self {
            RecordType::A => TYPE::A,
            RecordType::Aaaa => TYPE::AAAA,
            RecordType::Txt => TYPE::TXT,
        }
    }
}

/// The data of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Ip(IpAddr),
    /// The strings of a TXT record, concatenated.
    Text(String),
}

/// The result of parsing a datagram or a TCP answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ParsedResponse {
    /// Not the answer to this query, perhaps an attempt to forge one. The right one may still arrive.
    Stray,
    /// The answer does not fit a datagram: repeat the query over TCP.
    Truncated,
    /// The records of the requested type. Empty if the name has only records of other types.
    Records(Vec<Record>),
    /// The name does not exist (NXDOMAIN).
    NoSuchName,
    /// The server failed with this response code. Another server may still answer.
    Failed(u8),
    /// The answer is malformed.
    Malformed,
}

/// Whether a name can be queried: letters, digits, hyphens and underscores, in labels of 1 to 63 bytes, 253 bytes in
/// all (RFC 1035, section 2.3.4). A dot at the end is allowed. Names in other scripts must be in their `xn--` form.
pub(super) fn is_name(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Whether a response code is FORMERR or NOTIMP, with which a server refuses EDNS (RFC 6891, section 7).
pub(super) fn is_not_understood(code: u8) -> bool {
    matches!(code, 1 | 4)
}

/// Offset of the flags in the message header (RFC 1035, section 4.1.1).
const FLAGS: usize = 2;

/// A query for one type of records of one name.
pub(super) struct Query {
    kind: RecordType,
    /// The encoded query without EDNS.
    bytes: Vec<u8>,
    with_edns: Vec<u8>,
}

impl Query {
    /// Builds a query. Returns `None` if the name is invalid.
    pub(super) fn new(id: u16, name: &str, kind: RecordType) -> Option<Self> {
        if !is_name(name) {
            return None;
        }
        let name = name.to_ascii_lowercase();
        let mut packet = Packet::new_query(id);
        packet.set_flags(PacketFlag::RECURSION_DESIRED);
        // `false` leaves out mDNS's flag that asks for a unicast response.
        packet.questions.push(Question::new(
            Name::new_unchecked(&name),
            kind.code().into(),
            CLASS::IN.into(),
            false,
        ));
        let bytes = packet.build_bytes_vec_compressed().ok()?;
        *packet.opt_mut() = Some(OPT {
            opt_codes: Vec::new(),
            udp_packet_size: limits::DNS_UDP_BYTES as u16,
            version: 0,
            flags: 0,
        });
        Some(Query { kind, bytes, with_edns: packet.build_bytes_vec_compressed().ok()? })
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the query with an EDNS record, which announces the maximum size of a UDP answer (RFC 6891,
    /// section 6.1.2).
    pub(super) fn with_edns(&self) -> Vec<u8> {
        self.with_edns.clone()
    }

    /// Parses a reply to this query, with or without EDNS.
    pub(super) fn read(&self, reply: &[u8]) -> ParsedResponse {
        const RESPONSE_AND_OPCODE: u8 = 0xf8;
        const RESPONSE: u8 = 0x80;
        const TRUNCATED: u8 = 0x02;
        const CODE: u8 = 0x0f;
        const NO_ERROR: u8 = 0;
        const NXDOMAIN: u8 = 3;

        // A reply repeats the query's ID and its question, which an attacker has to guess. Servers may change
        // the case of the name, so case is ignored. That is safe for the whole question, since its length,
        // type and class bytes never have the value of a letter.
        let Some((head, rest)) = reply.split_first_chunk::<HEADER>() else { return ParsedResponse::Stray };
        let question = &self.bytes[HEADER..];
        let code = head[FLAGS + 1] & CODE;
        // The first count in the header is the number of questions.
        let has_our_question = match head[COUNTS..COUNTS + 2] {
            [0, 1] => {
                rest.get(..question.len()).is_some_and(|repeated| repeated.eq_ignore_ascii_case(question))
            }
            // A server that does not understand a query need not repeat it.
            [0, 0] => is_not_understood(code),
            _ => false,
        };
        // The ID is all that precedes the flags.
        let has_our_id = head[..FLAGS] == self.bytes[..FLAGS];
        let is_response = head[FLAGS] & RESPONSE_AND_OPCODE == RESPONSE;
        if !(has_our_question && has_our_id && is_response) {
            return ParsedResponse::Stray;
        }
        if head[FLAGS] & TRUNCATED != 0 {
            return ParsedResponse::Truncated;
        }
        match code {
            NO_ERROR => self.records(reply).map_or(ParsedResponse::Malformed, ParsedResponse::Records),
            NXDOMAIN => ParsedResponse::NoSuchName,
            code => ParsedResponse::Failed(code),
        }
    }

    /// Returns the requested records of the name, following aliases. Returns `None` if the reply is malformed
    /// or the aliases form a cycle.
    fn records(&self, reply: &[u8]) -> Option<Vec<Record>> {
        // Work on a copy whose header announces only a limited number of entries.
        let mut reply = dns::bounded(reply)?;
        // The sections after the answers are not needed. Zeroing their counts, which follow the two-byte
        // counts of questions and answers, makes the parser skip them and any errors in them.
        reply[COUNTS + 4..HEADER].fill(0);
        let Packet { questions, answers, .. } = Packet::parse(&reply).ok()?;
        let mut owner = &questions.first()?.qname;
        // Each alias is a record of its own, so a chain with more steps than there are answers is a cycle.
        for _ in 0..=answers.len() {
            let mut records = Vec::new();
            let mut alias = None;
            for answer in answers.iter().filter(|answer| answer.class == CLASS::IN && answer.name == *owner) {
                match (&answer.rdata, self.kind) {
                    (RData::A(data), RecordType::A) => {
                        records.push(Record::Ip(data.address.to_be_bytes().into()))
                    }
                    (RData::AAAA(data), RecordType::Aaaa) => {
                        records.push(Record::Ip(data.address.to_be_bytes().into()))
                    }
                    (RData::TXT(data), RecordType::Txt) => {
                        records.extend(String::try_from(data.clone()).map(Record::Text))
                    }
                    (RData::CNAME(target), _) => alias = alias.or(Some(&target.0)),
                    _ => {}
                }
            }
            match alias {
                Some(target) if records.is_empty() => owner = target,
                _ => return Some(records),
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use simple_dns::{
        RCODE, ResourceRecord,
        rdata::{A, CNAME, TXT},
    };

    use super::*;

    const ID: u16 = 0x1234;

    fn query(kind: RecordType) -> Query {
        Query::new(ID, "www.example.org", kind).expect("a good name")
    }

    fn record(owner: &'static str, data: RData<'static>) -> ResourceRecord<'static> {
        ResourceRecord::new(Name::new_unchecked(owner), CLASS::IN, 60, data)
    }

    fn a(owner: &'static str, last: u8) -> ResourceRecord<'static> {
        record(owner, RData::A(A { address: u32::from_be_bytes([192, 0, 2, last]) }))
    }

    fn cname(owner: &'static str, target: &'static str) -> ResourceRecord<'static> {
        record(owner, RData::CNAME(CNAME(Name::new_unchecked(target))))
    }

    fn ip(last: u8) -> Record {
        Record::Ip([192, 0, 2, last].into())
    }

    /// An answer to `query`, modified by `change`.
    fn answer(
        query: &Query,
        records: Vec<ResourceRecord<'static>>,
        change: impl FnOnce(&mut Packet<'_>),
    ) -> Vec<u8> {
        let mut packet = Packet::parse(query.as_bytes()).expect("our own bytes").into_reply();
        packet.answers = records;
        change(&mut packet);
        packet.build_bytes_vec_compressed().expect("a packet")
    }

    #[test]
    fn a_query_looks_like_this() {
        let bytes = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x03www\x07example\x03org\0\0\x1c\0\x01";
        assert_eq!(query(RecordType::Aaaa).as_bytes(), bytes);
        let absolute = Query::new(ID, "WWW.example.org.", RecordType::Aaaa).expect("a good name");
        let extended =
            [&bytes[..HEADER - 1], &[1], &bytes[HEADER..], b"\0\0\x29\x04\xd0\0\0\0\0\0\0"].concat();
        assert_eq!(absolute.with_edns(), extended);
    }

    #[test]
    fn names_are_checked() {
        for name in
            ["a", "example.org", "example.org.", "_dnsaddr.xn--bcher-kva.example", &["a"; 127].join(".")]
        {
            assert!(is_name(name) && Query::new(ID, name, RecordType::A).is_some(), "{name}");
        }
        let (label, long) = ("a".repeat(64), ["a"; 128].join("."));
        for name in ["", ".", "a..b", "bücher.example", "a b", "a\\.b", &label, &long] {
            assert!(!is_name(name) && Query::new(ID, name, RecordType::A).is_none(), "{name}");
        }
    }

    #[test]
    fn records_of_the_name_and_kind_are_taken() {
        let query = query(RecordType::A);
        let txt = RData::TXT(TXT::new().with_string("no").expect("short"));
        let records = vec![
            a("www.example.org", 1),
            a("other.example.org", 2),
            record("www.example.org", txt),
            a("WWW.example.ORG", 3),
        ];
        let reply = answer(&query, records, |_| ());
        assert_eq!(query.read(&reply), ParsedResponse::Records(vec![ip(1), ip(3)]));
        assert_eq!(query.read(&answer(&query, vec![], |_| ())), ParsedResponse::Records(vec![]));
    }

    #[test]
    fn the_strings_of_a_txt_record_are_concatenated() {
        let query = query(RecordType::Txt);
        let txt =
            TXT::new().with_string("dnsaddr=/ip4/").expect("short").with_string("192.0.2.1").expect("short");
        let reply = answer(&query, vec![record("www.example.org", RData::TXT(txt))], |_| ());
        assert_eq!(
            query.read(&reply),
            ParsedResponse::Records(vec![Record::Text("dnsaddr=/ip4/192.0.2.1".into())])
        );
    }

    #[test]
    fn aliases_are_followed_in_any_order() {
        let query = query(RecordType::A);
        let records = vec![
            a("host.example.net", 1),
            cname("cdn.example.com", "HOST.example.net"),
            cname("www.example.org", "cdn.example.com"),
        ];
        assert_eq!(query.read(&answer(&query, records, |_| ())), ParsedResponse::Records(vec![ip(1)]));
        let lost = vec![cname("www.example.org", "elsewhere.example.com"), a("host.example.net", 1)];
        assert_eq!(query.read(&answer(&query, lost, |_| ())), ParsedResponse::Records(vec![]));
        let circle = vec![cname("www.example.org", "b.example"), cname("b.example", "www.example.org")];
        assert_eq!(query.read(&answer(&query, circle, |_| ())), ParsedResponse::Malformed);
    }

    #[test]
    fn answers_to_something_else_are_strays() {
        let query = query(RecordType::A);
        let good = answer(&query, vec![a("www.example.org", 1)], |_| ());
        let stray = |at: usize, byte: u8| {
            let mut bytes = good.clone();
            bytes[at] = byte;
            assert_eq!(query.read(&bytes), ParsedResponse::Stray, "byte {at}");
        };
        stray(0, 0xff); // the id
        stray(FLAGS, 0x01); // a query, not a reply
        stray(FLAGS, 0x88); // another kind of operation
        stray(COUNTS + 1, 0); // no question
        stray(HEADER + 1, b'x'); // another name
        stray(query.as_bytes().len() - 3, 28); // another kind of record
        assert_eq!(query.read(&good[..query.as_bytes().len() - 1]), ParsedResponse::Stray);
        assert_eq!(query.read(query.as_bytes()), ParsedResponse::Stray, "our own question sent back");
    }

    #[test]
    fn servers_may_change_the_case_of_the_question() {
        let query = query(RecordType::A);
        let mut reply = answer(&query, vec![a("www.example.org", 1)], |_| ());
        reply[HEADER..query.as_bytes().len()].make_ascii_uppercase();
        assert_eq!(query.read(&reply), ParsedResponse::Records(vec![ip(1)]));
    }

    #[test]
    fn response_codes_are_distinguished() {
        let query = query(RecordType::A);
        let coded = |code| query.read(&answer(&query, vec![], |packet| *packet.rcode_mut() = code));
        assert_eq!(coded(RCODE::NameError), ParsedResponse::NoSuchName);
        assert_eq!(coded(RCODE::ServerFailure), ParsedResponse::Failed(2));
        assert_eq!(coded(RCODE::Refused), ParsedResponse::Failed(5));
    }

    #[test]
    fn truncation_is_detected_in_the_middle_of_a_record() {
        let query = query(RecordType::A);
        let cut = |packet: &mut Packet<'_>| packet.set_flags(PacketFlag::TRUNCATION);
        let mut reply = answer(&query, vec![a("www.example.org", 1)], cut);
        reply.truncate(reply.len() - 3);
        assert_eq!(query.read(&reply), ParsedResponse::Truncated);
    }

    #[test]
    fn a_record_count_beyond_the_length_is_malformed() {
        let query = query(RecordType::A);
        let mut reply = answer(&query, vec![a("www.example.org", 1)], |_| ());
        reply[COUNTS + 2..COUNTS + 4].copy_from_slice(&[0xff, 0xff]);
        assert_eq!(query.read(&reply), ParsedResponse::Malformed);
        // The other sections are ignored.
        let mut reply = answer(&query, vec![a("www.example.org", 1)], |_| ());
        reply[COUNTS + 4..HEADER].fill(0xff);
        assert_eq!(query.read(&reply), ParsedResponse::Records(vec![ip(1)]));
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed(bytes: Vec<u8>) {
            query(RecordType::A).read(&bytes);
        }

        /// Past the first checks, where the parser works: the header of a valid reply, then anything.
        #[test]
        fn any_answer_section_is_parsed(count: [u8; 2], tail: Vec<u8>, kind in 0usize..3) {
            let query = query([RecordType::A, RecordType::Aaaa, RecordType::Txt][kind]);
            let mut reply = query.as_bytes().to_vec();
            reply[FLAGS] |= 0x80;
            reply[COUNTS + 2..COUNTS + 4].copy_from_slice(&count);
            reply.extend(tail);
            prop_assert_ne!(query.read(&reply), ParsedResponse::Stray);
        }

        #[test]
        fn a_changed_byte_is_survived(at: proptest::sample::Index, byte: u8) {
            let query = query(RecordType::A);
            let records = vec![cname("www.example.org", "a.example"), a("a.example", 1), a("a.example", 2)];
            let mut reply = answer(&query, records, |_| ());
            let at = at.index(reply.len());
            reply[at] = byte;
            query.read(&reply);
        }

        #[test]
        fn any_text_is_a_name_or_not(name: String) {
            prop_assert_eq!(Query::new(ID, &name, RecordType::A).is_some(), is_name(&name));
        }

        #[test]
        fn a_name_that_looks_like_one_is_one(name in "[a-zA-Z0-9_-]{1,63}(\\.[a-zA-Z0-9_-]{1,20}){0,8}\\.?") {
            prop_assert!(Query::new(ID, &name, RecordType::A).is_some());
        }
    }
}
