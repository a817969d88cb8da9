//! Rooms, subscriptions and invitations.

use std::time::{Duration, UNIX_EPOCH};

use warren::{Error, ErrorKind, Event, Invitation, Start};

use crate::{builder, family, kind, next_text, run};

#[test]
fn subscriptions_select_by_room_kind_and_subject() {
    run(async {
        let [(ada, home), (bob, room)] = family().await?;
        let den = ada.join("den").await?;
        let elsewhere = bob.join("den").await?;
        let (mut temperatures, mut all) = (home.subscribe("+/temp").await?, home.subscribe("#").await?);
        let (mut chat, mut own, mut other) =
            (home.chat().await?, room.chat().await?, den.subscribe("#").await?);
        elsewhere.publish("attic/temp", "30").await?;
        room.publish("cellar/door", [0xff, 0]).await?;
        room.say("hello").await?;
        room.publish("cellar/temp", "4.5").await?;
        room.flush().await?;

        let message = temperatures.next().await.expect("a message")?;
        assert_eq!((message.author(), message.nick(), message.room()), (bob.id(), "bob", "home"));
        assert_eq!(
            (message.subject(), message.payload(), message.is_retained()),
            ("cellar/temp", &b"4.5"[..], false)
        );
        assert!(message.time().elapsed().unwrap_or_default() < Duration::from_secs(90));
        assert_eq!(all.next().await.expect("a message")?.payload(), [0xff, 0]);
        assert_eq!(all.next().await.expect("a message")?.id(), message.id());
        assert_eq!([next_text(&mut chat).await?, next_text(&mut own).await?], ["hello", "hello"]);
        assert_eq!(next_text(&mut other).await?, "30");
        let members = home.members().await?;
        assert_eq!(
            members.iter().map(|peer| (peer.id(), peer.nick())).collect::<Vec<_>>(),
            [(bob.id(), Some("bob"))]
        );
        Ok(())
    });
}

#[test]
fn a_late_member_gets_retained_values_and_earlier_messages() {
    run(async {
        let [(_ada, home), (_bob, _room)] = family().await?;
        home.publish_retained("valve", "closed").await?;
        home.publish_retained("valve", "open").await?;
        home.say("earlier").await?;
        let eve = builder("eve").spawn().await?;
        let room = eve.join(home.invite().await?.to_string()).await?;
        let mut valve = room.subscribe_from("valve", Start::Retained).await?;
        assert_eq!(next_text(&mut valve).await?, "open");
        assert_eq!(next_text(&mut room.chat_from(Start::Since(UNIX_EPOCH)).await?).await?, "earlier");
        let mut again = room.subscribe_from("valve", Start::Retained).await?;
        home.publish("valve", "stuck").await?;
        assert_eq!(next_text(&mut valve).await?, "stuck");
        assert_eq!([next_text(&mut again).await?, next_text(&mut again).await?], ["open", "stuck"]);
        Ok(())
    });
}

#[test]
fn a_cursor_resumes_among_the_retained_messages() {
    run(async {
        let [(_ada, home), _bob] = family().await?;
        for valve in ["a", "b", "c"] {
            home.publish_retained(valve, valve).await?;
        }
        let mut start = Start::Retained;
        for expected in ["a", "b", "c", "new"] {
            let mut valves = home.subscribe_from("#", start).await?;
            if expected == "new" {
                home.publish_retained("a", "new").await?;
            }
            assert_eq!(next_text(&mut valves).await?, expected);
            start = Start::Cursor(valves.cursor().to_string().parse()?);
        }
        Ok(())
    });
}

#[test]
fn a_cursor_resumes_at_another_member() {
    run(async {
        let [(_ada, home), (_bob, room)] = family().await?;
        let mut first = room.subscribe("n").await?;
        for number in ["1", "2", "3"] {
            home.publish("n", number).await?;
        }
        assert_eq!(next_text(&mut first).await?, "1");
        let mut second = home.subscribe_from("n", Start::Cursor(first.cursor().to_string().parse()?)).await?;
        assert_eq!([next_text(&mut second).await?, next_text(&mut second).await?], ["2", "3"]);
        Ok(())
    });
}

#[test]
fn a_reader_that_is_slower_than_the_history_gets_a_gap_and_goes_on() {
    const COUNT: u64 = 200;
    run(async {
        let ada = builder("ada").spawn().await?;
        let bob = builder("bob").history(Duration::from_secs(3600), 256 * 1024).spawn().await?;
        let den = ada.join("den").await?;
        let room = bob.join(den.invite().await?).await?;
        let (mut slow, mut quick) = (room.subscribe("n").await?, room.subscribe("n").await?);
        for number in 0..COUNT {
            den.publish("n", format!("{number:16000}")).await?;
            assert_eq!(next_text(&mut quick).await?.trim(), number.to_string());
        }
        let (mut expected, mut lost) = (0, 0);
        while expected < COUNT {
            match slow.next().await.expect("bob runs") {
                Ok(message) => {
                    assert_eq!(message.text().trim(), expected.to_string());
                    expected += 1;
                }
                Err(gap) => {
                    assert_eq!(gap.author(), Some(ada.id()));
                    (expected, lost) = (expected + gap.count(), lost + gap.count());
                    assert_eq!(Error::from(gap).kind(), ErrorKind::Gap);
                }
            }
        }
        assert!(expected == COUNT && (1..COUNT).contains(&lost), "{lost} are lost");
        den.publish("n", "next").await?;
        assert_eq!(next_text(&mut slow).await?, "next");
        Ok(())
    });
}

#[test]
fn only_an_owner_invites_and_a_removed_member_is_told() {
    run(async {
        let [(_ada, home), (bob, room)] = family().await?;
        let (mut events, mut chat) = (bob.events(), home.chat().await?);
        room.say("hello").await?;
        assert_eq!(next_text(&mut chat).await?, "hello");
        assert_eq!(kind(room.invite().await), Some(ErrorKind::Denied));
        assert_eq!(kind(room.revoke_invitations().await), Some(ErrorKind::Denied));

        let eve = builder("eve").spawn().await?;
        let as_owner = eve.join(home.invite_owner().await?).await?;
        as_owner.say("me too").await?;
        assert!(as_owner.invite().await?.is_private());
        while !matches!(events.next().await.expect("bob runs"), Event::OwnersChanged { room, .. } if room == "home")
        {
        }

        home.remove(bob.id()).await?;
        while !matches!(events.next().await.expect("bob runs"), Event::Warning { text, .. } if text.contains("'home'"))
        {
        }
        assert_eq!(kind(room.say("still here").await), Some(ErrorKind::Denied));
        Ok(())
    });
}

#[test]
fn an_owner_lists_names_and_removes_people() {
    run(async {
        let (pi, pc) = (builder("pi").spawn().await?, builder("pc").spawn().await?);
        let home = pi.create_private("home").await?;
        assert_eq!(kind(home.invite_as("a b", warren::Role::Member).await), Some(ErrorKind::Invalid));
        let mut chat = home.chat().await?;
        pc.join(home.invite_as("ada", warren::Role::Owner).await?).await?.say("hello").await?;
        next_text(&mut chat).await?;
        home.rename(pi.id(), "home/pi").await?;
        assert!(home.make_recovery_code().await.is_ok() && home.make_recovery_code().await.is_err());
        assert!(home.roster().await?.invitations().is_empty(), "an owner's invitation admits one device");
        home.invite_as("ada", warren::Role::Member).await?;
        let roster = home.roster().await?;
        let names: Vec<_> = roster.devices().iter().map(warren::Device::name).collect();
        assert_eq!(names, [Some("ada/pc"), Some("home/pi")]);
        assert!(roster.has_recovery_code() && roster.invitations()[0].name() == Some("ada"));
        home.remove_named("ada", false).await?;
        assert_eq!(home.roster().await?.removed()[0].id(), pc.id());
        Ok(())
    });
}

#[test]
fn leaving_ends_subscriptions_and_no_handle_leads_to_a_public_room_of_the_same_name() {
    run(async {
        let ada = builder("ada").spawn().await?;
        let public = ada.join("home").await?;
        assert_eq!(kind(ada.create_private("home").await), Some(ErrorKind::InUse));
        assert_eq!(kind(public.invite_owner().await), Some(ErrorKind::Invalid));
        let mut chat = public.chat().await?;
        public.clone().leave().await?;
        assert!(chat.next().await.is_none());
        assert_eq!(kind(public.chat().await), Some(ErrorKind::NotInRoom));

        let private = ada.create_private("home").await?;
        assert_eq!(kind(public.publish_retained("a", "b").await), Some(ErrorKind::NotInRoom));
        private.clone().leave().await?;
        assert_eq!(kind(private.invite_owner().await), Some(ErrorKind::NotInRoom));
        assert!(ada.join("home").await?.is_private());
        Ok(())
    });
}

#[test]
fn wrong_input_has_a_kind_and_no_error_shows_a_secret() {
    run(async {
        let ada = builder("ada").spawn().await?;
        let home = ada.create_private("home").await?.with_patience(Duration::ZERO);
        assert_eq!(kind(home.say("anybody?").await), Some(ErrorKind::NoMembers));
        assert_eq!(kind(home.say(&"a".repeat(16 * 1024 + 1)).await), Some(ErrorKind::TooLarge));
        assert_eq!(kind(home.publish("a", vec![0; (16 << 20) + 1]).await), Some(ErrorKind::TooLarge));
        let invitation = home.invite().await?;
        let text = invitation.to_string();
        assert_eq!(text.parse::<Invitation>()?, invitation);
        let secret = &text.split_once('#').expect("a secret").1[..20];
        assert!(!format!("{invitation:?}").contains(secret));
        let errors = [
            ada.join("two words").await.err(),
            ada.join(&text[..text.len() - 5]).await.err(),
            ada.create_private(&text).await.err(),
            ada.dial(&text).await.err(),
            ada.send_direct(ada.id(), "hello").await.err(),
            home.publish("a/+", "").await.err(),
            home.publish(&text, "").await.err(),
            home.subscribe("#/a").await.err(),
            home.say("").await.err(),
            "no cursor".parse::<warren::Cursor>().err(),
        ];
        for error in errors.map(|error| error.expect("an error")) {
            assert!(error.kind() == ErrorKind::Invalid && !error.to_string().contains(secret), "{error:?}");
        }
        Ok(())
    });
}

#[test]
fn lines_that_are_ready_together_share_envelopes_and_keep_their_order() {
    run(async {
        let [(_ada, home), (_bob, room)] = family().await?;
        let (mut data, mut chat) = (home.subscribe("#").await?, home.chat().await?);
        let texts = |count: usize| {
            (0..count).map(|number| "x".repeat(if number == 7 { 2000 } else { 1 }) + &number.to_string())
        };
        room.publish_all("log", texts(1200)).await?;
        futures::future::try_join_all(texts(30).map(|text| room.publish("each", text))).await?;
        assert_eq!(kind(room.say_all(["1", "2", "", "4"]).await), Some(ErrorKind::Invalid));
        room.say("5").await?;
        room.flush().await?;

        let mut envelopes = Vec::new();
        for text in texts(1200).chain(texts(30)) {
            let message = data.next().await.expect("a message")?;
            assert_eq!(message.text(), text);
            envelopes.push(message.id()[..30].to_vec());
        }
        envelopes.dedup();
        assert!(envelopes.len() < 400, "{}", envelopes.len());
        for text in ["1", "2", "5"] {
            assert_eq!(next_text(&mut chat).await?, text);
        }
        Ok(())
    });
}

#[test]
fn a_created_room_says_whether_it_is_new() {
    run(async {
        let ada = builder("ada").spawn().await?;
        let home = ada.create_private("home").await?;
        assert!(home.is_new());
        home.leave().await?;
        assert!(!ada.create_private("home").await?.is_new());
        Ok(())
    });
}

#[test]
fn an_empty_name_or_a_cut_invitation_joins_no_room() {
    run(async {
        let ada = builder("ada").spawn().await?;
        for text in ["", "\n", "warren:den?", "warren://den/?p=", "warren:den%3Fp"] {
            assert_eq!(kind(ada.join(text).await), Some(ErrorKind::Invalid), "{text}");
        }
        Ok(())
    });
}
