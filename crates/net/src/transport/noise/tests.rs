use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::join, io::Cursor};
use libp2p::identity::Keypair;
use smol::block_on;

use super::*;
use crate::tests::duplex;

fn config(key: &Keypair) -> Config {
    Config::new(key).expect("a key that signs")
}

/// Both ends of a handshake over a socket pair.
fn connect(initiator: &Config, responder: &Config) -> [io::Result<(PeerId, Unsecured)>; 2] {
    let (near, far) = duplex();
    block_on(join(
        secure(Unsecured::new(near), initiator, true, Inflow::default()),
        secure(Unsecured::new(far), responder, false, Inflow::default()),
    ))
    .into()
}

#[test]
fn each_kind_of_key_is_proved_in_both_roles() {
    let other = Keypair::generate_ed25519();
    for key in &[
        Keypair::generate_ed25519(),
        Keypair::generate_secp256k1(),
        #[cfg(feature = "web")]
        Keypair::generate_ecdsa(),
        #[cfg(feature = "web")]
        Keypair::rsa_from_pkcs8(&mut warren_base::base64::decode(RSA).expect("base64")).expect("a key"),
    ] {
        for (initiator, responder) in [(key, &other), (&other, key)] {
            let peers = connect(&config(initiator), &config(responder)).map(|end| end.expect("secured").0);
            assert_eq!(peers, [responder, initiator].map(|key| key.public().to_peer_id()));
        }
    }
}

#[test]
fn a_long_stream_passes_whole() {
    let config = config(&Keypair::generate_ed25519());
    let [mut from, mut to] = connect(&config, &config).map(|end| end.expect("secured").1);
    let (sent, mut received): (Vec<u8>, _) = ((0..251).cycle().take(400_000).collect(), Vec::new());
    let send = async {
        from.write_all(&sent).await.expect("written");
        from.close().await.expect("closed");
        drop(from);
    };
    block_on(join(send, to.read_to_end(&mut received))).1.expect("read");
    assert!(sent == received);
}

#[test]
fn a_peer_with_another_prologue_is_refused() {
    let config = config(&Keypair::generate_ed25519());
    let errors =
        connect(&config, &config.clone().with_prologue(vec![1])).map(|end| end.err().map(|e| e.kind()));
    assert_eq!(errors, [Some(io::ErrorKind::InvalidData), Some(io::ErrorKind::UnexpectedEof)]);
}

#[test]
fn a_peer_that_never_pauses_lets_other_tasks_run() {
    let mut stream = Yielding {
        inflow: Inflow::default(),
        io: Unsecured::new(Cursor::new(vec![0; 3 * NOISE_READS])),
        reads: 0,
        growth: Default::default(),
    };
    for _ in 0..2 {
        let reads = std::iter::from_fn(|| stream.read(&mut [0]).now_or_never());
        assert_eq!(reads.take(2 * NOISE_READS).count(), NOISE_READS);
    }
}

/// A key of 2,048 bits that was made for this test, in PKCS #8.
#[cfg(feature = "web")]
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
