//! Extracts values from the XML of UPnP device descriptions and SOAP responses, tolerating malformed
//! documents. quick-xml reads them without recursion, and expands no custom entities.

use quick_xml::{Reader, escape::unescape, events::Event};

use crate::nat::limits;

/// A start tag or an end tag.
struct Tag {
    /// In lower case, without its namespace prefix.
    name: String,
    is_start: bool,
    /// The text up to the next tag, without blanks around it.
    text: String,
}

/// Returns the tags up to the end of the document or the first syntax error. Self-closing elements are
/// skipped.
fn tags(document: &str) -> impl Iterator<Item = Tag> {
    let mut reader = Reader::from_str(document);
    let config = reader.config_mut();
    config.allow_dangling_amp = true;
    config.allow_unmatched_ends = true;
    config.check_end_names = false;
    // A tag's text follows it, so each tag waits in `last` until the next tag has been read.
    let mut last = None;
    let mut text = String::new();
    std::iter::from_fn(move || {
        loop {
            let next = match reader.read_event().unwrap_or(Event::Eof) {
                Event::Start(tag) => (tag.local_name().into_inner().to_ascii_lowercase(), true),
                Event::End(tag) => (tag.local_name().into_inner().to_ascii_lowercase(), false),
                // Text that no tag follows may be truncated, so it is dropped.
                Event::Eof => {
                    return last.take().map(|(name, is_start)| Tag { name, is_start, text: String::new() });
                }
                other => {
                    text += &text_of(&other);
                    continue;
                }
            };
            let text = std::mem::take(&mut text);
            if let Some((name, is_start)) = last.replace(next) {
                return Some(Tag { name, is_start, text: text.trim().into() });
            }
        }
    })
}

/// Returns the text that an event contributes. Predefined entities are unescaped, and unknown ones are kept
/// as written.
fn text_of(event: &Event<'_>) -> String {
    match event {
        Event::Text(_) | Event::CData(_) => event.to_string(),
        Event::GeneralRef(name) => {
            let written = format!("&{};", &**name);
            unescape(&written).map(String::from).unwrap_or(written)
        }
        _ => String::new(),
    }
}

/// Whether the text ends with the end tag of its first element.
pub(super) fn is_complete(text: &str) -> bool {
    if !text.trim_end().ends_with('>') {
        return false;
    }
    let Some(first) = tags(text).next() else { return false };
    let Some(last) = text.rfind('<').and_then(|at| tags(&text[at..]).next()) else { return false };
    first.is_start && !last.is_start && first.name == last.name
}

/// Returns the leading text of the first element with this name that has any.
pub(super) fn value(text: &str, name: &str) -> Option<String> {
    let named = tags(text).filter(|tag| tag.is_start && tag.name.eq_ignore_ascii_case(name));
    named.map(|tag| tag.text).find(|text| !text.is_empty())
}

/// The contents of a device description.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Services {
    /// The base of relative addresses (`URLBase`, only in version 1.0).
    pub(super) base: Option<String>,
    /// The types and addresses of the services (`serviceType`, `controlURL`).
    pub(super) services: Vec<(String, String)>,
}

/// Returns the services of a description whose type is `wanted`.
pub(super) fn services(description: &str, wanted: impl Fn(&str) -> bool) -> Services {
    let mut found = Services::default();
    // The fields of the `<service>` element that is being read.
    let mut service_type = String::new();
    let mut control_url = String::new();
    for Tag { name, is_start, text } in tags(description) {
        match (name.as_str(), is_start) {
            ("service", true) => {
                service_type = String::new();
                control_url = String::new();
            }
            ("service", false) if wanted(&service_type) => {
                found.services.push((std::mem::take(&mut service_type), std::mem::take(&mut control_url)));
            }
            _ if text.is_empty() || text.len() > limits::UPNP_URL_BYTES => {}
            ("servicetype", true) => service_type = text,
            ("controlurl", true) => control_url = text,
            ("urlbase", true) => found.base = Some(text),
            _ => {}
        }
        if found.services.len() == limits::UPNP_SERVICES {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DESCRIPTION: &str = r#"<?xml version="1.0"?>
<!-- <service> -->
<root xmlns="urn:schemas-upnp-org:device-1-0" odd="a > b">
  <URLBase>http://192.168.1.1:5000/</URLBase>
  <device><serviceList>
    <service><serviceType>urn:x:Layer3Forwarding:1</serviceType><SCPDURL/><controlURL>/l3f?a=1&amp;b=2</controlURL></service>
    <v:service a='1'><v:controlURL> /ctl/IP </v:controlURL><v:serviceType>urn:x:WANIPConnection:1</v:serviceType></v:service>
  </serviceList></device>
</root>"#;

    #[test]
    fn the_services_of_a_description_are_found() {
        let found = services(DESCRIPTION, |_| true);
        assert_eq!(found.base.as_deref(), Some("http://192.168.1.1:5000/"));
        let pairs = [("urn:x:Layer3Forwarding:1", "/l3f?a=1&b=2"), ("urn:x:WANIPConnection:1", "/ctl/IP")];
        assert_eq!(found.services, pairs.map(|(kind, url)| (kind.to_owned(), url.to_owned())));
    }

    #[test]
    fn a_value_is_found_by_its_name() {
        let fault = "<s:Fault><detail><u:errorCode x='1'>\n718 </u:errorCode></detail></s:Fault>";
        assert_eq!(value(fault, "errorCode").as_deref(), Some("718"));
        assert_eq!(value("<a></a><b>1</b>", "a"), None);
        assert_eq!(value("<a>&amp;lt;</a>", "a").as_deref(), Some("&lt;"));
    }

    #[test]
    fn documents_of_sloppy_gateways_are_read() {
        for text in [
            "\u{feff}<?xml version='1.0'?><!DOCTYPE root SYSTEM \"a>b.dtd\"><root><a>&#x2f;b&#38;c</a></root>",
            "<!DOCTYPE root [<!ELEMENT a (b)><!ELEMENT b (c)>] ><root><A><![CDATA[ /b&c ]]></A></root>",
            "<n:root><!-- <a>1</a> --><n:a x='<'>/b&c</n:a></n:root>",
            "\r\n<?xml version='1.0'?></x><root><b c=d>AT&T<br></B><a>/b&amp;c</a>",
        ] {
            assert_eq!(value(text, "a").as_deref(), Some("/b&c"), "{text}");
        }
    }

    #[test]
    fn a_document_is_complete_when_its_first_element_is() {
        for (text, expected) in [
            ("<?xml version='1.0'?><s:a b='c'><d/></s:a>\r\n", true),
            ("<a><b></b>", false),
            ("<a></a", false),
            ("<a>", false),
            ("", false),
        ] {
            assert_eq!(is_complete(text), expected, "{text}");
        }
    }

    #[test]
    fn entities_are_not_expanded() {
        let bomb = r#"<!DOCTYPE a [<!ENTITY a "aaaa"><!ENTITY b "&a;&a;">]><errorCode>&b;</errorCode>"#;
        assert_eq!(value(bomb, "errorCode").as_deref(), Some("&b;"));
        let deep = "<a>".repeat(1_000_000);
        assert_eq!(value(&deep, "errorCode"), None, "no recursion");
    }

    #[test]
    fn the_number_of_services_is_limited() {
        let service = |kind| format!("<service><serviceType>{kind}</serviceType></service>");
        let many = service("a").repeat(2 * limits::UPNP_SERVICES);
        assert_eq!(services(&many, |_| true).services.len(), limits::UPNP_SERVICES);
        let last = services(&(many + &service("b")), |kind| kind == "b");
        assert_eq!(last.services.len(), 1, "others do not count");
    }

    proptest! {
        #[test]
        fn any_text_is_parsed(text: String, tags in "[<>/!?:\"'a&; -]{0,60}", cut: prop::sample::Index) {
            let _ = (services(&text, |_| true), value(&text, "a"), is_complete(&text));
            let _ = (services(&tags, |_| true), value(&tags, "a"), is_complete(&tags));
            let _ = services(&DESCRIPTION[..cut.index(DESCRIPTION.len())], |_| true);
        }
    }
}
