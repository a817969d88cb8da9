//! What `tests/fuzz` answers in place of a gateway.

use std::net::SocketAddr;

use super::{
    head,
    http::{self, Url},
    services_of,
    ssdp::LastNotifications,
    xml,
};
use crate::nat::{
    limits,
    portmap::{natpmp, pcp},
};

const GATEWAY: ([u8; 4], u16) = ([192, 168, 1, 1], 1900);

/// Reads the input as a reply of PCP and of NAT-PMP, as a datagram of SSDP, and as a response with a description or a result.
///
/// # Panics
/// If a description leads to too many services, or the same notification is news twice.
pub fn answer(input: &[u8]) -> bool {
    let is_reply = pcp::decode(input).is_some() | natpmp::decode(input).is_some();
    let mut last_notifications = LastNotifications::default();
    let suggests_restart = last_notifications.suggests_restart(input);
    let is_goodbye = head::field(input, "NTS").is_none_or(|kind| kind != "ssdp:alive");
    assert!(is_goodbye || !last_notifications.suggests_restart(input));
    let location = head::field(input, "Location").unwrap_or_else(|| "http://gateway/a/b.xml".into());
    let location = Url::on([192, 168, 1, 2].into(), SocketAddr::from(GATEWAY), &location);
    let (Some(location), Some((response, _))) = (location, http::parse(input)) else {
        return is_reply || suggests_restart;
    };
    let services = [false, true].map(|is_ipv6| services_of(&response.body, &location, is_ipv6).len());
    assert!(services.iter().all(|count| *count <= limits::UPNP_CONNECTIONS));
    services != [0, 0] || xml::value(&response.body, "NewExternalIPAddress").is_some()
}

pub fn samples() -> Vec<Vec<u8>> {
    let service = "urn:schemas-upnp-org:service:WANIPConnection:2";
    let description = format!(
        "<?xml version=\"1.0\"?><!DOCTYPE root [ ]><root><URLBase>http://gateway:5000/</URLBase><!-- a --><service>\
         <serviceType>{service}</serviceType><controlURL><![CDATA[../c]]>?a&amp;b&#x41;</controlURL></service></root>"
    );
    let result = "<s:Envelope><NewExternalIPAddress a='>'>192.0.2.1</NewExternalIPAddress></s:Envelope>";
    let texts = [
        format!(
            "NOTIFY * HTTP/1.1\r\nNT: {service}\r\nNTS: ssdp:alive\r\nLocation: http://[::1]:5/d\r\n\r\n"
        ),
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{description}", description.len()),
        format!(
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{result}\r\n0\r\n",
            result.len()
        ),
    ];
    let replies = [[&[2, 0x81, 0, 0][..], &[1; 56]].concat(), [&[0, 0x81, 0, 0][..], &[1; 12]].concat()];
    texts.map(String::into_bytes).into_iter().chain(replies).collect()
}
