//! The secret token that gives a client access to the web page's WebSocket. It is random, and can be kept in
//! a file so that the page's URL stays valid across restarts.

use std::{
    fmt, fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use subtle::ConstantTimeEq;
use warren_base::{faults::FaultList, logs, random, store::StateFile, text_input};
use warren_engine::limits::WEB_TOKEN_FILE_BYTES;

use crate::app::frontend::{json::hex, limits};

pub(super) struct Token {
    /// Random bytes in hexadecimal.
    secret: String,
    /// The token file. A failed write is retried for as long as this value exists.
    file: StateFile,
    path: Option<PathBuf>,
    /// The token from a file that became readable only after the start. It is accepted as well.
    recovered: OnceLock<String>,
}

impl Token {
    /// Loads the token from a file, which is created if it is missing. Without a path, each start has a new
    /// token.
    pub(super) fn load(path: Option<&Path>, faults: &FaultList) -> io::Result<Self> {
        // `WEB_TOKEN_FILE_BYTES` limits what is read, since a longer file cannot be a token file.
        let (file, bytes) = StateFile::open_cache(path, WEB_TOKEN_FILE_BYTES, faults);
        let stored = path.zip(bytes).and_then(|(path, bytes)| read(path, &bytes, &file));
        let mut token = Self { file, path: path.map(Into::into), ..Self::new()? };
        match stored {
            Some(stored_secret) => token.secret = stored_secret,
            None => token.file.write_now(format!("{token}\n").into_bytes()),
        }
        Ok(token)
    }

    /// Generates a token.
    fn new() -> io::Result<Self> {
        let bytes: [u8; limits::WEB_TOKEN_BYTES] = random::bytes()?;
        Ok(Self { secret: hex(&bytes), file: StateFile::default(), path: None, recovered: OnceLock::new() })
    }

    /// Whether `candidate` is the token. Compares in constant time, so that the duration reveals only the
    /// length.
    pub(super) fn is(&self, candidate: &str) -> bool {
        // If the file was unreadable at the start and has just become readable, accept its token too.
        if let Some((path, bytes)) = self.path.as_deref().zip(self.file.take_recovered()) {
            match bytes.and_then(|bytes| read(path, &bytes, &self.file)) {
                Some(stored) => _ = self.recovered.set(stored),
                None => self.file.write(format!("{self}\n").into_bytes()),
            }
        }
        self.recovered
            .get()
            .into_iter()
            .chain([&self.secret])
            .any(|secret| secret.as_bytes().ct_eq(candidate.as_bytes()).into())
    }
}

/// Parses the token file. Returns `None` if the token is invalid or other users have access to the file.
fn read(path: &Path, bytes: &[u8], file: &StateFile) -> Option<String> {
    let text = text_input::decode(bytes);
    let word = text_input::entries(&text).next().map_or("", |(_, line)| text_input::without_comment(line));
    let is_token = word.len() == 2 * limits::WEB_TOKEN_BYTES && word.bytes().all(|b| b.is_ascii_hexdigit());
    let is_only_for_owner = |metadata: fs::Metadata| metadata.mode() & 0o077 == 0;
    if is_token && fs::metadata(path).is_ok_and(is_only_for_owner) {
        return Some(word.into());
    }
    let name = path.display();
    logs::warn!("a new token replaces the one in '{name}', which is invalid or open to other users");
    if !is_token && !word.is_empty() {
        file.set_damaged();
    }
    None
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.secret)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use warren_base::testing::TestDir;

    use super::*;

    #[test]
    fn the_file_keeps_the_token_while_it_is_private_and_whole() {
        let dir = TestDir::new();
        let path = dir.0.join("web-token");
        let load = || Token::load(Some(&path), &FaultList::default()).expect("a token").to_string();
        let first = load();
        assert_eq!(fs::metadata(&path).expect("there").mode() & 0o777, 0o600);
        assert_eq!(load(), first);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).expect("chmod");
        let second = load();
        assert_ne!(second, first, "others could read it");
        assert_eq!(load(), second);
        for broken in ["", "x", &second[1..], &format!("{second}{second}")] {
            fs::write(&path, broken).expect("writes");
            assert_ne!(load(), second, "{broken}");
        }
        assert_ne!(Token::load(None, &FaultList::default()).expect("random").to_string(), load());
        let nowhere = path.join("web-token");
        assert!(
            Token::load(Some(&nowhere), &FaultList::default()).is_ok(),
            "a page without a file is better than none"
        );
    }

    #[test]
    fn tokens_differ_and_only_the_whole_token_is_valid() {
        let (one, other) = (Token::new().expect("random"), Token::new().expect("random"));
        let word = one.to_string();
        assert_eq!(word.len(), 2 * limits::WEB_TOKEN_BYTES);
        assert!(one.is(&word) && !other.is(&word) && one.secret != other.secret);
        for wrong in
            ["", &word[1..], &word.to_ascii_uppercase().replace(char::is_numeric, "A"), &format!("{word}0")]
        {
            assert!(!one.is(wrong), "{wrong}");
        }
    }
}
