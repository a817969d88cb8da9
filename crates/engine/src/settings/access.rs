//! Parses `--allow` and `--deny`, the lists of peers that may or may not connect.

use libp2p::PeerId;
use warren_model::{features, limits::PEER_ID_CHARS, redaction::excerpt, spelling};

use super::{ConfigError, at_most};

/// Maximum number of peers in each of `--allow` and `--deny`. A configuration file has room for some more.
const LISTED_PEERS: usize = 1024;

/// Returns the allowed and the denied peers. Fails if a peer is in both lists.
pub fn lists(allow: &[String], deny: &[String]) -> Result<(Vec<PeerId>, Vec<PeerId>), ConfigError> {
    // A build without the feature has already rejected these options.
    if !features::MODERATION.is_built {
        return Ok((Vec::new(), Vec::new()));
    }
    let allow = peers("allow", allow)?;
    let deny = peers("deny", deny)?;
    match deny.iter().find(|peer| allow.contains(peer)) {
        Some(peer) => Err(ConfigError::AllowedAndDenied(*peer)),
        None => Ok((allow, deny)),
    }
}

/// Parses the values of an option as peer IDs.
pub fn peers(option: &'static str, values: &[String]) -> Result<Vec<PeerId>, ConfigError> {
    at_most(option, values.len(), LISTED_PEERS)?;
    let peer = |value: &String| {
        spelling::peer(value)
            .ok_or_else(|| ConfigError::Peer { option, value: excerpt(value, PEER_ID_CHARS) })
    };
    values.iter().map(peer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_quote_the_peer() {
        let [ada, eve] = [(); 2].map(|()| PeerId::random());
        let of = |peers: &[PeerId]| peers.iter().map(PeerId::to_string).collect::<Vec<_>>();
        assert_eq!(lists(&of(&[ada]), &of(&[eve, eve])).expect("valid"), (vec![ada], vec![eve, eve]));
        let error = |allow: &[String], deny: &[String]| lists(allow, deny).expect_err("wrong").to_string();
        assert!(error(&of(&[ada, eve]), &of(&[eve])).contains(&eve.to_string()));
        assert!(error(&[], &["mallory".into()]).starts_with("--deny 'mallory' is not"));
        assert!(error(&["1".repeat(9000)], &[]).len() < 200);
        let many = vec![ada.to_string(); LISTED_PEERS + 1];
        assert!(error(&many, &[]).starts_with("--allow was given more than"));
    }
}
