//! What `tests/fuzz` puts into the broker's files.

use warren_base::{base64, files::os_text};
use warren_engine::settings::{MqttFiles, mqtt::MqttPaths};
use warren_model::{Timestamp, cursor::Cursor};
use warren_net::internal::fuzzing::{key, parsed, texts, with_file};

use super::{play, samples, start};
use crate::{
    journal::frames::{self, Frames},
    limits,
};

/// Reads the input as the record in `mqtt-sessions` and as a commit in `mqtt-journal`, both behind their encryption.
/// What a broker has read, it can store and read again.
pub fn sessions(input: &[u8]) -> bool {
    let (room, cursor, key) = (parsed("den"), Cursor::new(Timestamp::default()), key(1));
    let file =
        Frames::new(&key, [1; 32]).and_then(|mut frames| frames.seal(input.into())).unwrap_or_default();
    let (commits, _) = frames::read(&key, &[&file, input].concat());
    assert_eq!(commits, [input], "what follows a commit neither spoils it nor counts as one");
    let (mut stopped, mut crashed) = (start().0, start().0);
    let results = [stopped.restore(&room, input), crashed.recover(&room, &commits)];
    for mut broker in [stopped, crashed] {
        broker.commits.is_enabled = true;
        assert!(start().0.recover(&room, &[broker.commit(&room, &cursor, true)]).is_ok());
        let record = broker.sessions_record(&room, &cursor, limits::MQTT_STORED_BYTES[0]);
        assert!(record.is_none_or(|record| start().0.restore(&room, &record).is_ok()));
    }
    results.iter().any(|result| matches!(result, Ok(Some(_))))
}

pub fn stored_sessions() -> Vec<Vec<u8>> {
    let (room, cursor, mut stored) = (parsed("den"), Cursor::new(Timestamp::default()), Vec::new());
    for script in samples() {
        let (mut broker, _) = play(&script);
        broker.commits.is_enabled = true;
        stored.push(broker.commit(&room, &cursor, true));
        stored.extend(broker.sessions_record(&room, &cursor, limits::MQTT_STORED_BYTES[0]));
    }
    stored
}

/// Reads the input as the files of `--mqtt-users`, `--mqtt-acl` and `--mqtt-cert`, and as the DER of a certificate and a key.
pub fn access(input: &[u8]) -> bool {
    let pem =
        |label, der| format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", base64::encode(der));
    let (certificate, key) =
        input.split_at(input.get(1).map_or(0, |length| input.len().min(2 + usize::from(*length))));
    read(input) | read((pem("CERTIFICATE", certificate) + &pem("PRIVATE KEY", key)).as_bytes())
}

fn read(bytes: &[u8]) -> bool {
    with_file("file", bytes, |dir| {
        let path = os_text::encode(dir.join("file"));
        let is_valid = |users, acl, cert| {
            MqttFiles::read(&MqttPaths { users, acl, cert, key: cert })
                .is_ok_and(|(files, _)| files.obstacle().is_none())
        };
        let file = Some(path.as_str());
        is_valid(file, None, None) | is_valid(None, file, None) | is_valid(None, None, file)
    })
}

pub fn access_files() -> Vec<Vec<u8>> {
    let hash = base64::encode(&[7; 64]);
    let mut files = texts(&[
        &format!("ada:$7$101$c2FsdA==${hash}\nbob:$6$c2FsdA==${hash}\n"),
        "topic read $SYS/#\nuser ada\ntopic deny a/+/b\npattern readwrite home/%u/%c\n",
    ]);
    // The smallest certificate for the secret key 1, whose public key is the generator of P-256.
    let der = |tag: u8, parts: &[&[u8]]| [vec![tag, parts.concat().len() as u8], parts.concat()].concat();
    let public = base64::decode(
        "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEaxfR8uEsQkf4vOblY6RA8ncDfYEt\
         6zOg9KE5RdiYwpZP40Li/hp/m47n60p8D54WK84zV2sxXs7LtkBoN79R9Q==",
    );
    let certificate =
        der(0x30, &[&der(0x30, &[&[2, 1, 1], &[0x30, 0].repeat(4), &public.unwrap_or_default()])]);
    files.push([certificate, der(0x30, &[&[2, 1, 1], &der(4, &[&[0; 31], &[1]])])].concat());
    files
}
