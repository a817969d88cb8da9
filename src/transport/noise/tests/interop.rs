//! Connections over a socket pair, with upstream's Noise at the other end.

use std::os::unix::net::UnixStream;

use futures::{AsyncReadExt, AsyncWriteExt, future::join};
use libp2p::{
    core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade},
    identity::Keypair,
    noise::{Config, Error},
};
use smol::{Async, block_on};

use super::super::*;

type End = (PeerId, Unsecured);

async fn connect(
    ours: Arc<Identity>,
    theirs: Config,
    we_initiate: bool,
) -> (io::Result<End>, Result<End, Error>) {
    let (near, far) = Async::<UnixStream>::pair().expect("sockets");
    let theirs = if we_initiate { theirs.upgrade_inbound(far, "") } else { theirs.upgrade_outbound(far, "") };
    let (ours, theirs) = join(secure(Unsecured::new(near), ours, we_initiate), theirs).await;
    (ours, theirs.map(|(peer, stream)| (peer, Unsecured::new(stream))))
}

fn keys() -> Vec<Keypair> {
    #[cfg(feature = "foreign-keys")]
    let foreign = {
        let mut rsa = crate::base64::decode(RSA).expect("base64");
        [Keypair::generate_ecdsa(), Keypair::rsa_from_pkcs8(&mut rsa).expect("a key")]
    };
    #[cfg(not(feature = "foreign-keys"))]
    let foreign = [];
    [Keypair::generate_ed25519(), Keypair::generate_secp256k1()].into_iter().chain(foreign).collect()
}

async fn pass(from: &mut Unsecured, to: &mut Unsecured, length: usize) {
    let (mut sent, mut received) = (vec![0; length], vec![0; length]);
    fastrand::fill(&mut sent);
    let send = async {
        from.write_all(&sent).await?;
        from.flush().await
    };
    let (written, read) = join(send, to.read_exact(&mut received)).await;
    written.and(read).expect("it passes");
    assert!(sent == received, "{length} bytes");
}

#[test]
fn each_kind_of_key_is_proved_in_both_roles() {
    let other = Keypair::generate_ed25519();
    for key in &keys() {
        for (ours, theirs) in [(key, &other), (&other, key)] {
            for we_initiate in [true, false] {
                let (identity, config) = (Identity::new(ours, &[]), Config::new(theirs));
                let (near, far) =
                    block_on(connect(identity.expect("ours"), config.expect("theirs"), we_initiate));
                assert_eq!(near.expect("our end").0, theirs.public().to_peer_id());
                assert_eq!(far.expect("their end").0, ours.public().to_peer_id());
            }
        }
    }
}

#[test]
fn messages_of_each_size_pass_both_ways_until_the_end() {
    for we_initiate in [true, false] {
        block_on(async {
            let config = Config::new(&Keypair::generate_ed25519()).expect("theirs");
            let (ours, theirs) = connect(super::identity(), config, we_initiate).await;
            let (mut ours, mut theirs) = (ours.expect("our end").1, theirs.expect("their end").1);
            for length in [1, 2030, 2031, 16_396, PLAIN_BYTES, PLAIN_BYTES + 1, 5, 400_000] {
                pass(&mut ours, &mut theirs, length).await;
                pass(&mut theirs, &mut ours, length).await;
            }
            ours.write_all(b"last").await.expect("written");
            ours.close().await.expect("closed");
            theirs.read_exact(&mut [0; 4]).await.expect("closing has flushed");
            drop(theirs);
            assert_eq!(ours.read(&mut [0]).await.ok(), Some(0));
        });
    }
}

#[cfg(feature = "quic")]
#[test]
fn a_client_of_webtransport_learns_the_hashes_of_the_certificates() {
    let [first, second, other] =
        [1, 2, 3].map(|byte| libp2p::multihash::Multihash::wrap(0x12, &[byte; 32]).expect("a hash"));
    let key = Keypair::generate_ed25519();
    for (expected, is_confirmed) in [([first, second], true), ([first, other], false)] {
        let client = Config::new(&key).expect("theirs").with_webtransport_certhashes(expected.into());
        let (_, client) =
            block_on(connect(Identity::new(&key, &[first, second]).expect("ours"), client, false));
        assert_eq!(client.is_ok(), is_confirmed);
    }
}

#[test]
fn a_peer_with_another_prologue_is_refused() {
    for we_initiate in [true, false] {
        let config = Config::new(&Keypair::generate_ed25519()).expect("theirs").with_prologue(vec![1]);
        let (ours, theirs) = block_on(connect(super::identity(), config, we_initiate));
        assert!(ours.is_err() && theirs.is_err());
    }
}

/// A key of 2,048 bits that was made for this test, in PKCS #8.
#[cfg(feature = "foreign-keys")]
const RSA: &str = "\
MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQCiblUDUl3QPkGfEJOi3u1TaZ/22M5orUaX1UHJNgaryjezBQQhBj5MSi1r\
q/SL96b44K02HPR/54aIZRXRokaE+GP3UpwWySolY0KPqzsYzeiUxTa+NjxfbqN/kPhqqh6cZ5Kv4ixspOESddyXlK9SGg/CwVw7xBb7gSHM\
LFWYe9qo7ZGVj0gubkC5UqukJbkId/3p/MKwETI91MKa+mhd0eT+Zg8iv7uKFW8Feximvxk/oYHxA5TJinn/yq5MoMkgzcUDzSOHDPaQ0Nnf\
JB9kMRcSf39qSbaS2nUd+FLnGja5+qugELNZjHRrsObWxBaK7XzAZWzTphO/v1gWXP55AgMBAAECggEAEs1syoalVMQaz9vuYHh9G8kVUFDG\
i/ggPNaIgqSItH14Ycu0hPzLsgRq1OpB06tQ88GmVfuXaJrsyCsovGyUId5S9r/kUQBBAF+eG91kE49PsLD85kXcSpEXHLQzsr017+r5YEzG\
fF5rA2ULVQH2zYKLd9hEN1LlSisni2fyZ0UiL1y1meK2d6pfbQM3BXpO552EWr/aa0SatWswAo77f2LowUmxJdIZVhDanVcUlTierlI20cO7\
Yga1H2gMdNkUP2VDM0zGSvUvd+5/my2o6/Cjf6FRov9ialOdgrAm5ULCeLKzhkQQtgWniF1lpRFomWwszuRyuB5iUTebJAPAVQKBgQDkoFpe\
gbV0ZDUHm9+NtM23UqstpZozyrt7S2bCbJ3a8X/y2j7P9rXY5fwXbS4AY9GqeYAxeuc5W2XeX0JO7NIMueJdtDYqHy2cLfwghDCOErO0TylW\
qyLqf/VOMvpqs+zJXVGS7a+K4fwQ9fBVMDRvlhkN71Q1RuToB1dPpoavswKBgQC14QSvUUGJM3IL4kX0MQ5z0MJdabvL5ws06ngqe7dhayi3\
UTXMcdCR6Asld0lURa0sq3ED1rQrohWnZnOz64Es+0GRYg9vTARM857CUeBXR4Qhl7MHAJrMVL3bIL9ha43m0R6cdeClpXp96lIZXj55IvG3\
NVwThl+Q2yHpBZyjIwKBgEvTgyVlD7GSqqPjZrmxBamPmYaCLiqPSq8Ryvsg2xoKjs0U5VBEGvvdC0cZxvAKKzfHJGVExfuX/KlMHsnecawW\
2qUJaA2AWbg66CxAq3nzafabarJ8ABCWb92HutY45ofCk5OPkXEWkmttplAatMltltGwVtV0tebeyG56ZKFRAoGAFcCJrOYM7nnGpAE12JSd\
Y+CNvlpM6YACaRu5r2sIbZBBWFtQEdly1mBoJNz1WizTH0qJw6nD9ov2BwVLxTLfSh/qoZaWvfrbcNCaJidgq0+UT+gysx2xZcqkwjZSbTZN\
zFMqVBANBAKceb6yfvI0ioxRWFX7YyJo/4wVrCbNqv0CgYEAg0ZuafEcJ0X07ru86qPXMpHQnMFf95L3euo8Km2ul1GUJFM5gKW/qmrK03uw\
+yc/m6WMAQUw1ByLzcKuDC+Bog0+xxyVn/Bb0dQwv97X8hlSx95tbMI3tSO6gpftJe/Z1GUN2I2HbDNwr4BG9TgsoETyJjkyMzdfV/Q+HiEr\
Ubc=";
