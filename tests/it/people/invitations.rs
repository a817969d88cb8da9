//! Invitations for one use or for a chosen time, and revoking a single one.

use super::*;

fn open(node: &mut Node) -> Vec<String> {
    let all = node.done("members", &[FAMILY]).list("invitations");
    all.iter().map(|one| one.text("invitationId").into()).collect()
}

fn until_none_is_open(node: &mut Node) {
    until("that no invitation is open", || open(node).is_empty().then_some(()));
}

fn until_shut_out(node: &Node) {
    until("the refusal", || run(node, "status").stdout.contains("ask for a new").then_some(()));
}

#[test]
fn a_pairing_leaves_no_invitation_whether_it_is_withdrawn_admits_or_meets_a_member() {
    let mut pi = Node::called("pi", &[]);
    let mut laptop = pi.joined_by(Node::called, "laptop", &[]);
    assert_eq!(run(&pi, "pair --room family --wait 1").code, Some(1));
    assert!(open(&mut pi).is_empty());
    for round in ["new", "again"] {
        let opened = pi.done("pair", &[FAMILY]);
        laptop.done("pair", &[("code", opened.text("code"))]);
        until_none_is_open(&mut pi);
        tell(&mut laptop, &mut pi, round);
    }
}

#[test]
fn of_two_guests_that_race_for_one_use_one_becomes_a_member() {
    let mut pi = Node::called("pi", &[]);
    let mut guests = ["ada", "eve"].map(|nick| Node::called(nick, &[]));
    let line = output(&pi, "invite --private --once family");
    assert!(output(&pi, "members").contains(", once, ID "));
    guests.iter_mut().for_each(|guest| drop(guest.done("join", &[("room", &line)])));
    until_none_is_open(&mut pi);
    let devices = pi.done("members", &[FAMILY]).list("devices");
    assert_eq!(devices.len(), 2);
    guests.sort_by_key(|guest| devices.iter().any(|device| device.text("peerId") == guest.peer));
    until_shut_out(&guests[0]);
    tell(&mut pi, &mut guests[1], "welcome");
}

#[test]
fn an_invitation_ends_after_its_time_whatever_its_text_says() {
    let mut pi = Node::called("pi", &[]);
    let line = output(&pi, "invite --private --for 1s family");
    until_none_is_open(&mut pi);
    let mut guest = Node::called("ada", &[]);
    assert!(guest.ask("join", &[("room", &line)]).text("message").contains("expired"));
    guest.done("join", &[("room", &line.replace("&t=1", ""))]);
    until_shut_out(&guest);
    output(&pi, "invite --for 1y family");
    assert!(output(&pi, "members").contains("until 20"), "the date has its year");
    assert!(typed(&mut pi, "/invite --once --for 1y --as bob").contains("an owner has to be online"));
}

#[test]
fn one_invitation_is_revoked_by_its_id_or_its_text() {
    let mut pi = Node::called("pi", &[]);
    let made = [(); 4].map(|()| pi.done("invite", &[FAMILY, ("role", "member")]));
    let [ids, lines] = ["invitationId", "invitation"].map(|field| made.each_ref().map(|one| one.text(field)));
    output(&pi, &format!("revoke {}", ids[0]));
    assert!(output(&pi, &format!("revoke {}", lines[1])).contains(ids[1]));
    assert!(typed(&mut pi, &format!("/revoke {}", ids[2])).starts_with("revoked"));
    assert!(typed(&mut pi, "/revoke 12ab").contains("'12ab'"));
    for (line, code, part) in [
        (&*format!("revoke {}", ids[0]), 1, ids[0]),
        ("revoke family", 2, "'family'"),
        ("invite --for 7 family", 2, "'7'"),
        ("invite --for 0s family", 2, "'0s'"),
        ("invite --for 99y family", 2, "'99y'"),
        ("invite --keeper --once family", 2, "keeper"),
        ("invite --revoke --once family", 2, "--revoke"),
        ("invite --once lobby", 1, "not a private room"),
    ] {
        let ended = run(&pi, line);
        assert!(ended.code == Some(code) && ended.stderr.contains(part), "{line}: {ended:?}");
    }
    assert_eq!(open(&mut pi), [ids[3]]);
    until_shut_out(&Node::called("eve", &["--room", lines[0]]));
    listed(&mut pi, "devices", &Node::called("ada", &["--room", lines[3]]).peer);
    let mut chat = terminal(&pi.dir, &["run"]);
    chat.shows("lobby");
    chat.press("/join family\r");
    chat.shows("family (private)");
    chat.press(&format!("/revoke {}\r", lines[3]));
    chat.shows("revoked the invitation");
}

#[test]
fn revoking_all_invitations_names_those_that_stay() {
    let mut pi = Node::called("pi", &[]);
    let [member, keeper] = ["member", "keeper"].map(|role| pi.done("invite", &[FAMILY, ("role", role)]));
    let [member, keeper] = [&member, &keeper].map(|answer| answer.text("invitationId"));
    let ended = run(&pi, "invite --revoke family");
    assert!(ended.stdout.contains("stay open") && ended.stderr.contains(keeper), "{ended:?}");
    assert!(!ended.stderr.contains(member));
    assert_eq!(open(&mut pi), [keeper]);
    assert_eq!(pi.done("revoke", &[FAMILY]).list("invitations")[0].text("invitationId"), keeper);

    let later = pi.done("invite", &[FAMILY]);
    assert!(run(&pi, "invite --revoke --keeper family").stderr.contains(later.text("invitationId")));
    assert_eq!(run(&pi, "invite --revoke family").stderr, "");
}

#[test]
fn an_invitation_for_one_device_says_what_it_needs() {
    let pi = Node::called("pi", &[]);
    for terms in ["--private --once", "--owner", "--owner --once", "--as ada/phone"] {
        let ended = run(&pi, &format!("invite {terms} family"));
        assert!(
            ended.stdout.contains("needs-warren-0-7") && ended.stderr.contains("an owner has to be online"),
            "{ended:?}"
        );
    }
    assert!(!output(&pi, "invite --as ada family").contains("needs-warren"));
}

#[test]
fn an_invitation_for_an_owner_admits_one_of_any_number_of_devices() {
    for seed in 0..warren_base::testing::effort(2, 20) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut pi = Node::called("pi", &[]);
        let mut terms = vec![("as", "as", "ada"), ("for", "validFor", "1y")];
        terms.retain(|_| rng.bool());
        let invitation = if seed.is_multiple_of(2) {
            let options: String =
                terms.iter().map(|(option, _, value)| format!("--{option} {value} ")).collect();
            output(&pi, &format!("invite --owner {options}family"))
        } else {
            let mut fields = vec![FAMILY, ("role", "owner")];
            fields.extend(terms.iter().map(|(_, field, value)| (*field, *value)));
            pi.done("invite", &fields).text("invitation").into()
        };
        let guests: Vec<_> =
            (0..rng.u8(2..5)).map(|_| Node::called("guest", &["--room", &invitation])).collect();
        let admitted = until("a decision on each guest", || {
            let devices = pi.done("members", &[FAMILY]).list("devices");
            let is_listed = |guest: &&Node| devices.iter().any(|device| device.text("peerId") == guest.peer);
            let (admitted, others): (Vec<_>, Vec<_>) = guests.iter().partition(is_listed);
            others
                .iter()
                .all(|guest| run(guest, "status").stdout.contains("ask for a new"))
                .then_some(admitted)
        });
        assert_eq!(admitted.len(), 1, "seed {seed}");
        assert_eq!(listed(&mut pi, "devices", &admitted[0].peer).text("role"), "owner");
        assert!(open(&mut pi).is_empty());
    }
}

#[test]
fn a_room_that_a_script_creates_has_a_recovery_code() {
    let mut pi = Node::called("pi", &[]);
    for (options, room) in
        [("--private", "a"), ("--private --json", "b"), ("--keeper", "c"), ("--ephemeral", "d")]
    {
        let ended = run(&pi, &format!("invite {options} {room}"));
        assert_eq!(ended.stdout.lines().count(), 1);
        let restart = |pi| Node::at_home(&stop(pi), "pi", &["--room", room]);
        pi = restart(pi);
        assert!(output(&pi, &format!("members --json {room}")).contains(r#""hasRecoveryCode":true"#));
        let advice = format!("'warren recovery-code {room}'");
        assert!(ended.stderr.contains(&advice), "{ended:?}");
        assert!(output(&pi, &format!("members {room}")).contains(&advice));
        let code = output(&pi, &format!("recovery-code {room}"));
        assert!(!ended.stderr.contains(code.trim()) && !ended.stdout.contains(code.trim()), "{ended:?}");
        pi = restart(pi);
        assert_eq!(run(&pi, &format!("recovery-code {room}")).code, Some(1));
        assert!(!output(&pi, &format!("members {room}")).contains(&advice));
        pi.done("recover", &[("room", room), ("code", code.trim())]);
    }
    output(&pi, "invite --private --no-recovery-code e");
    assert!(output(&pi, "members --json e").contains(r#""hasRecoveryCode":false"#));
}
