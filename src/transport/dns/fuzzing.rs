//! What `bench/fuzz` answers the resolver.

use super::message::{ParsedResponse, Query, Record, RecordType};
use crate::net::dns::{self, Section, Writer, kind};

const NAME: &str = "host.example";

/// Reads the input as the answer to a query of each type.
///
/// # Panics
/// If a record is of another type than its query, or there is more in the records than in the answer.
pub(crate) fn answer(input: &[u8]) -> bool {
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
pub(crate) fn samples() -> Vec<Vec<u8>> {
    let sample = |(code, data): (u16, &[u8])| {
        let (mut message, alias) = (Writer::new(7, 0x8180), dns::name("alias.example"));
        message.question(&dns::name(NAME), code);
        message.record(Section::Answer, &[0xc0, 12], kind::CNAME, dns::IN, 60, &[&alias[..], &[0]].concat());
        message.record(Section::Answer, &alias, code, dns::IN, 60, data);
        message.0
    };
    [(kind::A, &[192, 0, 2, 1][..]), (kind::AAAA, &[1; 16]), (kind::TXT, b"\x03dns\x05addr=")]
        .map(sample)
        .into()
}
