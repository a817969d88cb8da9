use proptest::prelude::*;

use super::*;
use crate::tests::effort;

const PLACE: &[u8] = b"+48.1371+011.5754/";

/// Little-endian EXIF data with an orientation, and a pointer to GPS data.
fn exif(orientation: u8) -> Vec<u8> {
    let orientation = [0x12, 1, 3, 0, 1, 0, 0, 0, orientation, 0, 0, 0];
    let gps = [0x25, 0x88, 4, 0, 1, 0, 0, 0, 38, 0, 0, 0];
    [b"II*\0\x08\0\0\0\x02\0", &orientation[..], &gps, &[0; 4], PLACE].concat()
}

/// The data of `exif(6)` after cleaning.
const TURNED: &[u8] = b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";

fn cleaned(mut bytes: Vec<u8>) -> Result<Vec<u8>, Unclean> {
    remove_location(&mut bytes).map(|()| bytes)
}

fn segment(marker: u8, parts: &[&[u8]]) -> Vec<u8> {
    let data = parts.concat();
    [&[0xff, marker][..], &(data.len() as u16 + 2).to_be_bytes(), &data].concat()
}

fn jpeg(before: &[u8], between_scans: &[u8]) -> Vec<u8> {
    let scan = [&segment(0xda, &[b"scan"])[..], b"\x01\xff\0\x02\xff\xd0\x03"].concat();
    let profile = segment(0xe2, &[b"ICC_PROFILE\0colours"]);
    [b"\xff\xd8", before, &profile, &scan, between_scans, &scan, b"\xff\xd9"].concat()
}

fn located_jpeg(orientation: u8) -> Vec<u8> {
    let xmp = segment(0xe1, &[b"http://ns.adobe.com/xap/1.0/\0", PLACE]);
    let before = [segment(0xe1, &[EXIF_PREFIX, &exif(orientation)]), xmp, segment(0xed, &[PLACE])].concat();
    [&jpeg(&before, &segment(0xfe, &[PLACE])), PLACE].concat()
}

fn png(chunks: &[(&[u8], &[u8])]) -> Vec<u8> {
    let mut bytes = b"\x89PNG\r\n\x1a\n".to_vec();
    for (kind, data) in chunks {
        let typed = [*kind, data].concat();
        let sum = crc::Crc::<u32>::new(&crc::CRC_32_ISO_HDLC).checksum(&typed);
        bytes.extend([&(data.len() as u32).to_be_bytes()[..], &typed, &sum.to_be_bytes()].concat());
    }
    bytes
}

fn located_png() -> Vec<u8> {
    png(&[(b"IHDR", b"size"), (b"eXIf", &exif(6)), (b"IDAT", b"pixels"), (b"zTXt", PLACE), (b"IEND", b"")])
}

fn riff(kind: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    let data = parts.concat();
    [kind, &(data.len() as u32).to_le_bytes(), &data, &[0][..data.len() % 2]].concat()
}

fn webp(flags: u8, metadata: &[&[u8]]) -> Vec<u8> {
    riff(
        b"RIFF",
        &[b"WEBP", &riff(b"VP8X", &[&[flags], &[0; 9]]), &riff(b"VP8 ", &[b"odd"]), &metadata.concat()],
    )
}

fn located_webp(orientation: u8) -> Vec<u8> {
    webp(0x1c, &[&riff(b"EXIF", &[&exif(orientation)]), &riff(b"XMP ", &[PLACE])])
}

fn boxed(kind: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    let data = parts.concat();
    [&(data.len() as u32 + 8).to_be_bytes(), kind, &data].concat()
}

/// A photo whose EXIF item is in `mdat`, and whose XMP item is in `idat`.
fn heic(exif: &[u8], xmp: &[u8]) -> Vec<u8> {
    let entry = |id, kind| boxed(b"infe", &[&[2, 0, 0, 0, 0, id, 0, 0], kind, b"\0"]);
    let list =
        boxed(b"iinf", &[&[0, 0, 0, 0, 0, 3], &entry(1, b"hvc1"), &entry(2, b"Exif"), &entry(3, b"mime")]);
    let place = |id, method, offset, length: usize| {
        [0, id, 0, method, 0, 0, 0, 1, 0, 0, 0, offset, 0, 0, 0, length as u8]
    };
    let places = [place(1, 0, 20, 6), place(2, 0, 26, exif.len()), place(3, 1, 0, xmp.len())].concat();
    let table = boxed(b"iloc", &[&[1, 0, 0, 0, 0x44, 0, 0, 3], &places]);
    let meta =
        boxed(b"meta", &[&[0; 4], &list, &table, &boxed(b"iprp", &[b"irot"]), &boxed(b"idat", &[xmp])]);
    [boxed(b"ftyp", &[b"heic"]), boxed(b"mdat", &[b"pixels", exif]), meta].concat()
}

fn video(of_movie: &[u8], of_track: &[u8]) -> Vec<u8> {
    let title = boxed(b"udta", &[b"title"]);
    let movie = boxed(b"moov", &[of_movie, &boxed(b"trak", &[&title, of_track])]);
    [boxed(b"ftyp", &[b"isom"]), movie, boxed(b"mdat", &[b"frames"])].concat()
}

#[test]
fn only_the_orientation_remains_of_the_metadata() {
    assert_eq!(cleaned(located_jpeg(6)), Ok(jpeg(&segment(0xe1, &[EXIF_PREFIX, TURNED]), b"")));
    assert_eq!(cleaned(located_jpeg(1)), Ok(jpeg(b"", b"")));
    let clean_png = png(&[(b"IHDR", b"size"), (b"eXIf", TURNED), (b"IDAT", b"pixels"), (b"IEND", b"")]);
    assert_eq!(cleaned(located_png()), Ok(clean_png));
    assert_eq!(cleaned(located_webp(6)), Ok(webp(0x18, &[&riff(b"EXIF", &[TURNED])])));
    assert_eq!(cleaned(located_webp(1)), Ok(webp(0x10, &[])));
}

#[test]
fn nothing_moves_in_a_file_of_boxes() {
    let empty_exif = b"\0\0\0\0MM\0*\0\0\0\x08\0\0\0\0\0\0";
    assert_eq!(cleaned(heic(PLACE, PLACE)), Ok(heic(empty_exif, &[b' '; 18])));
    let android = boxed(b"udta", &[&boxed(b"\xa9xyz", &[PLACE])]);
    let apple = boxed(b"meta", &[b"com.apple.quicktime.location.ISO6709", PLACE]);
    let free = |length: usize| boxed(b"free", &[&vec![0; length - 8]]);
    assert_eq!(cleaned(video(&android, &apple)), Ok(video(&free(android.len()), &free(apple.len()))));
    let old = |notes: &[u8]| [boxed(b"moov", &[notes]), boxed(b"mdat", &[b"frames"])].concat();
    assert_eq!(cleaned(old(&android)), Ok(old(&free(android.len()))));
}

#[test]
fn what_cannot_be_cleaned_is_refused() {
    assert_eq!(cleaned(exif(1)), Err(Unclean::Unsupported));
    assert_eq!(cleaned(boxed(b"ftyp", &[b"crx "])), Err(Unclean::Unsupported));
    for located in [&b"\0\0\0\x0cjP  "[..], b"8BPS\0\x01", b"GIF89a <exif:GPSLatitude>"] {
        assert_eq!(cleaned(located.into()), Err(Unclean::Unsupported));
    }
    assert_eq!(cleaned(located_jpeg(1)[..60].into()), Err(Unclean::Damaged));
    for other in [
        b"a text",
        &b"GIF89a"[..],
        b"The free text",
        &b"\xff\xd8\xff\x07 is no picture"[..],
        b"II*\0\x08\0\0\0\0\0",
    ] {
        assert_eq!(cleaned(other.into()).as_deref(), Ok(other));
    }
}

fn samples() -> [Vec<u8>; 5] {
    let located_video = video(&boxed(b"udta", &[b"\xa9xyz", PLACE]), b"");
    [located_jpeg(6), located_png(), located_webp(6), heic(PLACE, PLACE), located_video]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(effort(1000, 5000)))]

    #[test]
    fn no_damage_causes_a_panic(
        sample in 0..5_usize,
        changes in proptest::collection::vec((0..250_usize, prop_oneof![0..10_u8, any::<u8>()]), 0..4),
        length in 0..500_usize,
    ) {
        let mut bytes = samples()[sample].clone();
        for (at, value) in changes {
            if let Some(byte) = bytes.get_mut(at) {
                *byte = value;
            }
        }
        bytes.truncate(length);
        let _ = cleaned(bytes);
    }
}
