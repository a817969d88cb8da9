//! What `tests/fuzz` answers the resolver.

use simple_dns::{
    CLASS, Name, Packet, Question, ResourceRecord,
    rdata::{A, AAAA, CNAME, RData, TXT},
};

use super::{
    message::{ParsedResponse, Query, Record, RecordType},
    system::{ResolvConf, hosts},
};

const NAME: &str = "host.example";

/// Reads the input as the answer to a query of each type.
///
/// # Panics
/// If a record is of another type than its query, or there is more in the records than in the answer.
pub fn answer(input: &[u8]) -> bool {
    let mut is_taken = false;
    for kind in [RecordType::A, RecordType::Aaaa, RecordType::Txt] {
        let Some(query) = Query::new(7, NAME, kind) else { unreachable!("the name is valid") };
        let ParsedResponse::Records(records) = query.read(input) else { continue };
        let sizes = records.iter().map(|record| match (record, kind) {
            (Record::Ip(ip), RecordType::A) if ip.is_ipv4() => 4,
            (Record::Ip(ip), RecordType::Aaaa) if ip.is_ipv6() => 16,
            (Record::Text(text), RecordType::Txt) => text.len(),
            _ => panic!("{record:?} for {kind:?}"),
        });
        assert!(sizes.sum::<usize>() < input.len());
        is_taken |= !records.is_empty();
    }
    is_taken
}

/// Each has an alias, and a pointer to the question.
pub fn samples() -> Vec<Vec<u8>> {
    let sample = |data: RData<'static>| {
        let (mut packet, [name, alias]) =
            (Packet::new_reply(7), [NAME, "alias.example"].map(Name::new_unchecked));
        packet.questions.push(Question::new(name.clone(), data.type_code().into(), CLASS::IN.into(), false));
        packet.answers.push(ResourceRecord::new(name, CLASS::IN, 60, RData::CNAME(CNAME(alias.clone()))));
        packet.answers.push(ResourceRecord::new(alias, CLASS::IN, 60, data));
        packet.build_bytes_vec_compressed().unwrap_or_default()
    };
    let text = ["dns", "addr="].into_iter().try_fold(TXT::new(), TXT::with_string).unwrap_or_default();
    [RData::A(A { address: 0xc000_0201 }), RData::AAAA(AAAA { address: 1 }), RData::TXT(text)]
        .map(sample)
        .into()
}

/// Reads the input as `resolv.conf` and as the hosts file. Whatever they say, the name is tried at some server.
pub fn settings(input: &[u8]) -> bool {
    let conf = ResolvConf::parse(&String::from_utf8_lossy(input));
    assert!(!conf.servers.is_empty() && conf.tries > 0 && conf.names(NAME).contains(&NAME.into()));
    hosts(input, NAME).is_ok_and(|addresses| !addresses.is_empty()) || conf != ResolvConf::parse("")
}

pub fn files() -> Vec<Vec<u8>> {
    crate::fuzzing::texts(&[
        "nameserver fe80::1%eth0\nsearch lan home\noptions ndots:2 timeout:1 attempts:3\n",
        "192.0.2.1 host host.example # at home\n",
    ])
}
