//! Invitations that were written as URLs, and pairing codes with punctuation, mean what the clean forms do.

use warren::Invitation;

use crate::{
    home::RUN,
    net::{Dir, Node, Program, pair},
};

const ADDRESS: &str = "BMCoTQIGuAWlAycAJQgCEiED610aDgfSHFIUjTCXb8o6i9swuFKyubl1fpsJuI9VTVo";

fn encoded(text: &str) -> String {
    text.chars().map(|c| if ":/?&=#%".contains(c) { format!("%{:02X}", c as u8) } else { c.into() }).collect()
}

fn urls(line: &str) -> Vec<String> {
    let url = line.replace(':', "://");
    vec![
        url.replace('?', "/?"),
        url.replace("warren:", "WARREN:/"),
        url.replace("?p", "?p="),
        format!("<{url}>"),
        format!("\"{url}\"."),
        format!("http://pi:8080/peer#{url}"),
        line.replace(':', "%3a"),
        encoded(line).replace("%3A", ":"),
        encoded(&url),
        url,
    ]
}

#[test]
fn an_invitation_as_a_url_leads_to_its_room() {
    let mut ada = Node::start("ada", &[]);
    let private = ada.invitation("family");
    for url in urls(&private) {
        assert_eq!(
            Node::start("bob", &["--room", &url]).done("whoami", &[]).texts("privateRooms"),
            ["family"],
            "{url}"
        );
        let dir = Dir::new();
        let mut chat = Program::start("chat", &dir, &[&RUN[..], &["--piped-commands"]].concat());
        chat.write(url + "\n");
        chat.line_with("the private room family now");
    }
    let with_address = private.replacen("?p", &format!("?p&a={ADDRESS}"), 1);
    for line in [with_address, format!("warren:gr%C3%B6%C3%9Fe?a={ADDRESS}"), "warren:den".into()] {
        for url in urls(&line) {
            assert_eq!(url.parse::<Invitation>().expect(&url).to_string(), line, "{url}");
        }
    }
    // A node with a private room would refuse these invitations, which have only a name.
    let mut cy = Node::start("cy", &[]);
    for url in urls("warren:den") {
        assert_eq!(cy.done("join", &[("room", &url)]).text("room"), "den", "{url}");
    }
    for (line, room) in [("warren:%2F%2Fden%2F", "//den/"), ("warren:why%3F", "why?"), ("warren:a/b", "a/b")]
    {
        assert_eq!(cy.done("join", &[("room", line)]).text("room"), room);
    }
}

#[test]
fn a_pairing_code_may_have_punctuation_and_words_around_it() {
    let (mut ada, mut bob) = pair();
    for form in ["@.", "'@'", "„@“,", "(@)!", "**`@`**", "\u{200b}@\u{feff}", "Code: @", "warren pair @"]
    {
        bob.done("pair", &[("code", &form.replace('@', "K7QD-M2XW-9HTF-4BNR"))]);
        bob.done("pair", &[]);
    }
    bob.done("pair", &[("code", &format!("\"{}\".", ada.done("pair", &[]).text("code")))]);
    bob.event_of("paired", &ada.peer);
}
