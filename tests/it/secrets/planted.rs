//! Generates inputs with a secret in them, and searches output for that secret.

use data_encoding::{BASE32HEX_NOPAD, BASE64, BASE64URL_NOPAD, HEXLOWER};
use fastrand::Rng;
use sha2::{Digest, Sha256};

/// Length of the shortest piece of a secret that counts as a leak.
const PIECE_CHARS: usize = 8;

const CODE_ALPHABET: &[u8] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// An input, and the secret that it has or had before its damage.
#[derive(Debug)]
pub(crate) struct Planted {
    pub(crate) input: String,
    secret: String,
}

/// Returns each kind of secret, with a damage that the seed chooses.
pub(crate) fn planted(seed: u64) -> Vec<Planted> {
    let rng = &mut Rng::with_seed(seed);
    let secret = BASE64URL_NOPAD.encode(&checked([&[1, 0x6b][..], &bytes(rng, 49)].concat()));
    let recovery_code = BASE32HEX_NOPAD.encode(&checked(bytes(rng, 32)));
    let keys = [
        (format!("warren:family?p&t=600#{secret}"), secret.clone()),
        (format!("http://pi.invalid/peer#warren:family?p#{secret}"), secret.clone()),
        (secret.clone(), secret),
        alone(grouped(recovery_code.chars().map(|digit| digit.to_digit(32).expect("a digit") as u8))),
        alone(pairing_code(rng)),
        alone(HEXLOWER.encode(&bytes(rng, 20))),
        // Like a line of a key file, but never an absolute path.
        alone(BASE64.encode(&bytes(rng, 48)).replace('/', "+")),
    ];
    let mut all = Vec::from(keys.map(|(input, secret)| Planted { input: damaged(rng, input), secret }));
    for form in [
        "https://ada:{}@nas.invalid:81/",
        "socks5://ada:{}/{}@{}@nas.invalid",
        "https://ada:{} {}@nas.invalid",
        "https://ada:{}",
        "ada:{}@nas.invalid",
        "https://hub.invalid/api/webhook/{}?key={}",
        "API_KEY={}",
    ] {
        let Planted { secret, .. } = Planted::password(rng);
        all.push(Planted { input: form.replace("{}", &secret), secret });
    }
    all
}

impl Planted {
    /// Returns a password that looks like a word.
    pub(crate) fn password(rng: &mut Rng) -> Self {
        let letter = |at: usize| char::from(*rng.choice([b"bdgkm", b"aeiou"][at % 2]).expect("a letter"));
        let secret: String = (0..12).map(letter).collect();
        Planted { input: secret.clone(), secret }
    }

    /// Returns the input without white space, for a place that would take a short piece of it for a word of its own.
    pub(super) fn as_word(&self) -> String {
        self.input.replace(char::is_whitespace, "")
    }

    /// Asserts that an output has no piece of the secret.
    #[track_caller]
    pub(crate) fn assert_absent(&self, output: &str) {
        Self::assert_all_absent(std::slice::from_ref(self), output);
    }

    /// Asserts that an output has no piece of any of the secrets.
    #[track_caller]
    pub(crate) fn assert_all_absent(all: &[Self], output: &str) {
        let squeezed = squeeze(output);
        for planted in all {
            if let Some(piece) = planted.pieces().into_iter().find(|piece| squeezed.contains(piece)) {
                let line = output.lines().find(|line| squeeze(line).contains(&piece)).unwrap_or(output);
                panic!("'{piece}' of {planted:?} is in: {line}");
            }
        }
    }

    /// Returns the squeezed pieces of the secret: as text, in hexadecimal, as a list of bytes, and in base64.
    fn pieces(&self) -> Vec<String> {
        let mut pieces = Vec::new();
        for piece in squeeze(&self.secret).as_bytes().windows(PIECE_CHARS) {
            pieces.push(String::from_utf8_lossy(piece).into());
        }
        // Nine bytes are a whole number of base64's groups.
        for piece in self.secret.as_bytes().windows(9) {
            pieces.extend(
                [HEXLOWER.encode(piece), format!("{piece:?}"), BASE64.encode(piece)]
                    .map(|form| squeeze(&form)),
            );
        }
        pieces
    }
}

/// Returns the letters and digits of a text, in lower case.
fn squeeze(text: &str) -> String {
    text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "")
}

fn alone(secret: String) -> (String, String) {
    (secret.clone(), secret)
}

fn bytes(rng: &mut Rng, count: usize) -> Vec<u8> {
    std::iter::repeat_with(|| rng.u8(..)).take(count).collect()
}

/// Appends the checksum of invitations and recovery codes.
fn checked(bytes: Vec<u8>) -> Vec<u8> {
    [&bytes[..], &Sha256::digest(&bytes)[..3]].concat()
}

fn pairing_code(rng: &mut Rng) -> String {
    let mut values: Vec<u8> = bytes(rng, 15).iter().map(|byte| byte % 32).chain([0]).collect();
    values[15] = 26 ^ values.iter().fold(0, |sum, value| (sum << 1) ^ ((sum >> 4) * 0b10_0101) ^ value);
    grouped(values.into_iter())
}

fn grouped(values: impl Iterator<Item = u8>) -> String {
    let digits: Vec<u8> = values.map(|value| CODE_ALPHABET[usize::from(value)]).collect();
    Vec::from_iter(digits.chunks(4).map(String::from_utf8_lossy)).join("-")
}

fn damaged(rng: &mut Rng, text: String) -> String {
    let at = rng.usize(..text.len());
    let cut = rng.usize(1..text.len() / 4);
    match rng.u8(..10) {
        0 => text,
        1 => text[..text.len() - cut].into(),
        2 => text[cut..].into(),
        3 => [&text[..at], &text[at + 1..]].concat(),
        4 => [&text[..at], "X", &text[at + 1..]].concat(),
        5 => [&text[..at], "\u{200b}", &text[at..]].concat(),
        // People write the groups of a code with spaces.
        6 if text.split('-').all(|group| group.len() == 4) => text.replace('-', " "),
        7 => text.replace(':', "%3A").replace('?', "%3F").replace('#', "%23"),
        8 => format!("<{text}>."),
        _ => {
            let lines = text.as_bytes().chunks(rng.usize(20..60)).map(String::from_utf8_lossy);
            Vec::from_iter(lines).join(["\n", "\r\n> ", " "][rng.usize(..3)])
        }
    }
}
