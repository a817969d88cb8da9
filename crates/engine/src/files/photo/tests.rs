use std::ops::Range;

use proptest::prelude::*;
use warren_base::testing::effort;

use super::*;

const PLACE: &[u8] = b"+48.1371+011.5754/";

/// Little-endian EXIF data with an orientation, and a pointer to GPS data.
fn exif(orientation: u8) -> Vec<u8> {
    let orientation = [0x12, 1, 3, 0, 1, 0, 0, 0, orientation, 0, 0, 0];
    let gps = [0x25, 0x88, 4, 0, 1, 0, 0, 0, 38, 0, 0, 0];
    [b"II*\0\x08\0\0\0\x02\0", &orientation[..], &gps, &[0; 4], PLACE].concat()
}

/// The data of `exif(6)` after cleaning.
const TURNED: &[u8] = b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";

fn cleaned(bytes: Vec<u8>) -> Result<Vec<u8>, Unclean> {
    remove_location(bytes, "", "")
}

fn has(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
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
    let before = [segment(0xe1, &[exif::PREFIX, &exif(orientation)]), xmp, segment(0xed, &[PLACE])].concat();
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

fn free(length: usize) -> Vec<u8> {
    boxed(b"free", &[&vec![0; length - 8]])
}

/// A unit of H.264 or H.265 behind its length.
fn unit(parts: &[&[u8]]) -> Vec<u8> {
    let data = parts.concat();
    [&(data.len() as u32).to_be_bytes()[..], &data].concat()
}

/// A photo whose EXIF item is in `mdat`, and whose XMP item is in `idat`.
fn heic(exif: &[u8], xmp: &[u8], property: &[u8]) -> Vec<u8> {
    let entry = |id, kind| boxed(b"infe", &[&[2, 0, 0, 0, 0, id, 0, 0], kind, b"\0"]);
    let list =
        boxed(b"iinf", &[&[0, 0, 0, 0, 0, 3], &entry(1, b"hvc1"), &entry(2, b"Exif"), &entry(3, b"mime")]);
    let place = |id, method, offset, length: usize| {
        [0, id, 0, method, 0, 0, 0, 1, 0, 0, 0, offset, 0, 0, 0, length as u8]
    };
    let places = [place(1, 0, 20, 6), place(2, 0, 26, exif.len()), place(3, 1, 0, xmp.len())].concat();
    let table = boxed(b"iloc", &[&[1, 0, 0, 0, 0x44, 0, 0, 3], &places]);
    let configuration = boxed(b"hvcC", &[&[0; 21], &[3, 0]]);
    let properties =
        boxed(b"iprp", &[&boxed(b"ipco", &[&configuration, &boxed(b"irot", &[&[3]]), property])]);
    let meta = boxed(b"meta", &[&[0; 4], &list, &table, &properties, &boxed(b"idat", &[xmp])]);
    [boxed(b"ftyp", &[b"heic"]), boxed(b"mdat", &[&unit(&[b"\x26\x01"]), exif]), meta].concat()
}

fn located_heic() -> Vec<u8> {
    heic(&[&[0; 4][..], &exif(6)].concat(), PLACE, &boxed(b"udes", &[PLACE]))
}

/// Where the data of [`video`] begins.
const DATA_OFFSET: usize = 20;

/// A track with one sample. `more` has further boxes for its description, its tables, its media and itself.
fn track(kind: &[u8], codec: &[u8], sample: Range<usize>, more: [&[u8]; 4]) -> Vec<u8> {
    let table = |kind: &[u8], numbers: &[usize]| {
        let numbers: Vec<_> = numbers.iter().flat_map(|number| (*number as u32).to_be_bytes()).collect();
        boxed(kind, &[&[0; 4], &numbers])
    };
    let description = boxed(codec, &[&[0; 78], &boxed(b"avcC", &[b"\x01\0\0\0\xff"]), more[0]]);
    let tables = [
        boxed(b"stsd", &[&[0; 8], &description]),
        table(b"stsz", &[0, 1, sample.len()]),
        table(b"stsc", &[1, 1, 1, 1]),
        table(b"stco", &[1, DATA_OFFSET + sample.start]),
    ];
    let information = boxed(b"minf", &[&boxed(b"stbl", &[&tables.concat(), more[1]])]);
    let media = boxed(b"mdia", &[&boxed(b"hdlr", &[&[0; 8], kind]), &information, more[2]]);
    boxed(b"trak", &[&table(b"tkhd", &[0, 0, 1]), &media, more[3]])
}

fn movie(data: &[u8], children: &[&[u8]]) -> Vec<u8> {
    [boxed(b"ftyp", &[b"isom"]), boxed(b"mdat", &[data]), boxed(b"moov", children)].concat()
}

/// A video with one frame, which `data` follows. `more` has further boxes for the movie.
fn video(codec: &[u8], frame: &[u8], data: &[u8], more: &[u8]) -> Vec<u8> {
    movie(&[frame, data].concat(), &[&track(b"vide", codec, 0..frame.len(), [b""; 4]), more])
}

/// An element of Matroska, with a size of two bytes.
fn element(id: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    let data = parts.concat();
    [id, &(data.len() as u16 | 0x4000).to_be_bytes(), &data].concat()
}

/// A live recording, whose segment and cluster have no size.
fn matroska(codec: &[u8], frame: &[u8], more: &[u8]) -> Vec<u8> {
    let track = element(b"\xae", &[b"\xd7\x81\x01\x83\x81\x01", &element(b"\x86", &[codec])]);
    let tracks = element(b"\x16\x54\xae\x6b", &[&track]);
    let block = element(b"\xa3", &[b"\x81\0\0\x80", frame]);
    [&b"\x1a\x45\xdf\xa3\x80\x18\x53\x80\x67\xff"[..], &tracks, b"\x1f\x43\xb6\x75\xff", &block, more]
        .concat()
}

fn mp3(cover: &[u8]) -> Vec<u8> {
    let frame = |name: &[u8], data: &[u8]| [name, &(data.len() as u32).to_be_bytes(), &[0; 2], data].concat();
    let picture = [b"\x01image/jpeg\0\x03\xff\xfea\0\0\0", cover].concat();
    let frames = [frame(b"TIT2", b"\0Velocity"), frame(b"APIC", &picture)].concat();
    let size = [(frames.len() >> 7) as u8, frames.len() as u8 & 0x7f];
    [&b"ID3\x03\0\0\0\0"[..], &size, &frames, b"\xff\xfbsound"].concat()
}

/// Returns `located_jpeg(1)` as it is after cleaning within another file.
fn padded_jpeg() -> Vec<u8> {
    let mut picture = jpeg(b"", b"");
    picture.resize(located_jpeg(1).len(), 0);
    picture
}

#[test]
fn only_the_orientation_remains_of_the_metadata() {
    assert_eq!(cleaned(located_jpeg(6)), Ok(jpeg(&segment(0xe1, &[exif::PREFIX, TURNED]), b"")));
    assert_eq!(cleaned(located_jpeg(1)), Ok(jpeg(b"", b"")));
    let clean_png = png(&[(b"IHDR", b"size"), (b"eXIf", TURNED), (b"IDAT", b"pixels"), (b"IEND", b"")]);
    assert_eq!(cleaned(located_png()), Ok(clean_png));
    assert_eq!(cleaned(located_webp(6)), Ok(webp(0x18, &[&riff(b"EXIF", &[TURNED])])));
    assert_eq!(cleaned(located_webp(1)), Ok(webp(0x10, &[])));
    let turned = [&[0; 4], TURNED, &[0; 30]].concat();
    assert_eq!(cleaned(located_heic()), Ok(heic(&turned, &[b' '; 18], &free(8 + PLACE.len()))));
}

#[test]
fn a_series_of_photos_keeps_its_frames_and_a_photo_loses_its_previews() {
    let frame = jpeg(&segment(0xfe, &[PLACE]), b"");
    assert_eq!(cleaned(frame.repeat(3)), Ok(jpeg(b"", b"").repeat(3)));
    assert_eq!(cleaned([jpeg(&segment(0xe2, &[b"MPF\0"]), b""), frame].concat()), Ok(jpeg(b"", b"")));
}

#[test]
fn photos_within_videos_and_songs_are_cleaned() {
    let photo = located_jpeg(1);
    assert_eq!(cleaned(video(b"jpeg", &photo, b"", b"")), Ok(video(b"jpeg", &padded_jpeg(), b"", b"")));
    assert_eq!(cleaned(matroska(b"V_MJPEG", &photo, b"")), Ok(matroska(b"V_MJPEG", &padded_jpeg(), b"")));
    assert_eq!(cleaned(mp3(&photo)), Ok(mp3(&padded_jpeg())));
}

#[test]
fn a_video_loses_its_route_and_the_data_of_no_track() {
    let route = track(b"meta", b"gpmd", 5..10, [b""; 4]);
    let erased = video(b"vp09", b"frame", &[0; 18], &free(route.len()));
    assert_eq!(cleaned([&video(b"vp09", b"frame", PLACE, &route), PLACE].concat()), Ok(erased));
}

#[test]
fn a_song_keeps_its_tags_but_not_its_position() {
    let song = |position: &[u8]| {
        let title = boxed(b"\xa9nam", &[&boxed(b"data", &[&[0, 0, 0, 1, 0, 0, 0, 0], b"Velocity"])]);
        let list = boxed(b"meta", &[&[0; 4], &boxed(b"ilst", &[&title, &boxed(b"tmpo", &[])])]);
        movie(b"sound", &[&track(b"soun", b"mp4a", 0..5, [b""; 4]), &boxed(b"udta", &[&list, position])])
    };
    assert_eq!(cleaned(song(&boxed(b"loci", &[PLACE]))), Ok(song(&free(8 + PLACE.len()))));
}

#[test]
fn what_cannot_be_shown_to_be_clean_is_refused() {
    let with_track = |kind, sample| video(b"vp09", b"frame", PLACE, &track(kind, b"tx3g", sample, [b""; 4]));
    for (what, bytes) in [
        ("a raw photo", exif(1)),
        ("a photo that was cut short", located_jpeg(1)[..60].into()),
        ("a recording that was cut short", video(b"vp09", b"frame", PLACE, b"")[..43].into()),
        ("an unknown codec", video(b"CRAW", b"frame", b"", b"")),
        ("an unknown codec in Matroska", matroska(b"V_QUICKTIME", b"frame", b"")),
        ("an unknown unit", video(b"avc1", &unit(&[b"\x1e", PLACE]), b"", b"")),
        ("a photo under another codec's name", video(b"vp09", &located_jpeg(1), b"", b"")),
        ("subtitles", with_track(b"sbtl", 5..10)),
        ("sound outside the data", with_track(b"soun", 30..40)),
        ("a cover of an unknown format", mp3(b"\0\0\0\x0cjP  \r\n")),
        ("a video behind the tag of a song", [b"ID3\x03\0\0\0\0\0\0FLV\x01\0", PLACE].concat()),
        ("a photo in an unknown file", [b"new format\0", &located_jpeg(1)[..]].concat()),
        ("a photo in a drawing", b"<?xml?><svg><image href='data:image/jpeg;base64,'/></svg>".into()),
        ("a transport stream", [&b"..G"[..], &[0; 185]].concat().repeat(4)),
    ] {
        assert_eq!(cleaned(bytes), Err(Unclean), "{what}");
    }
}

#[test]
fn ordinary_files_stay_unchanged_whatever_they_contain() {
    let photo = located_jpeg(1);
    let containers = [&b"PK\x03\x04"[..], b"%PDF-1.7", b"\x7fELF"].map(|start| [start, &photo].concat());
    let texts = ["GIF89a", "The free text", "ID3 tags", "<svg/>", "xmlns='http://ns.adobe.com/exif/1.0/'"];
    for bytes in containers.into_iter().chain(texts.map(Vec::from)) {
        assert_eq!(remove_location(bytes.clone(), "a.jpg", "image/jpeg"), Ok(bytes));
    }
}

/// Returns a supplemental message of H.264, with a size of any length.
fn message(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&[kind][..], &vec![0xff; payload.len() / 255], &[(payload.len() % 255) as u8], payload].concat()
}

fn escaped(bytes: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::new();
    for byte in bytes {
        if escaped.ends_with(&[0, 0]) && *byte <= 3 {
            escaped.push(3);
        }
        escaped.push(*byte);
    }
    escaped
}

fn samples() -> Vec<Vec<u8>> {
    let notes = unit(&[b"\x06", &message(5, PLACE), b"\x80"]);
    let keys = boxed(b"keys", &[&[0; 8], &boxed(b"mdta", &[b"title"])]);
    let tags =
        boxed(b"meta", &[&keys, &boxed(b"ilst", &[&boxed(&[0, 0, 0, 1], &[&boxed(b"data", &[PLACE])])])]);
    vec![
        located_jpeg(6),
        located_png(),
        located_webp(6),
        located_heic(),
        exif(6),
        video(b"avc1", &notes, PLACE, &tags),
        matroska(
            b"V_AV1",
            b"\x2a\x03\x06ab\x32\x01c",
            &element(b"\x67\xc8", &[&element(b"\x45\xa3", &[PLACE])]),
        ),
        mp3(&located_png()),
        b"GIF89a\0\0\0\0\0\0\0!\xfe\x01a\0,\0\0\0\0\0\0\0\0\0\x02\x01b\0;".into(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(effort(1000, 20_000)))]

    /// No needed part has a `q` in its name.
    #[test]
    fn a_part_of_any_unknown_kind_is_removed(kind in "q[a-zA-Z]{3}", depth in 0..6_usize, marker in 0xe0..=0xef_u8) {
        let kind = kind.as_bytes();
        let unknown = boxed(kind, &[PLACE]);
        let mut more: [&[u8]; 6] = [b""; 6];
        more[depth] = &unknown;
        let track = track(b"vide", b"vp09", 0..5, [more[0], more[1], more[2], more[3]]);
        for located in [
            [&movie(b"pixel", &[&track, more[4]]), more[5]].concat(),
            video(b"vp09", b"pixel", b"", &boxed(b"udta", &[&unknown])),
            matroska(b"V_VP9", b"pixel", &element(&kind[..2], &[PLACE])),
            png(&[(b"IDAT", b"pixel"), (kind, PLACE), (b"IEND", b"")]),
            webp(0, &[&riff(kind, &[PLACE]), &riff(b"ALPH", &[b"pixel"])]),
            jpeg(&segment(marker, &[kind, PLACE]), &segment(0xc4, &[b"pixel"])),
        ] {
            let clean = cleaned(located).expect("a clean file");
            prop_assert!(has(&clean, b"pixel") && !has(&clean, PLACE), "{clean:?}");
        }
    }

    #[test]
    fn a_frame_loses_the_notes_of_the_camera_and_keeps_its_colours(
        colours in proptest::collection::vec(0..5_u8, 1..30),
        note in proptest::collection::vec(0..5_u8, 0..600),
    ) {
        let colours = message(137, &colours);
        let messages = [&colours[..], &message(5, &[&note, PLACE].concat()), &colours, &[0x80]].concat();
        let frame = unit(&[b"\x06", &escaped(&messages)]);
        let clean = cleaned(video(b"avc1", &frame, b"", b"")).expect("a clean file");

        let mut rest = &clean[DATA_OFFSET + 5..DATA_OFFSET + frame.len()];
        let mut plain = Vec::new();
        while let [byte, following @ ..] = rest {
            plain.push(*byte);
            rest = following;
            if *byte == 0 && let [0, 3, following @ ..] = rest {
                plain.push(0);
                rest = following;
            }
        }
        let end = [&colours[..], &[0x80]].concat();
        let mut padding = plain.strip_prefix(&colours[..]).and_then(|rest| rest.strip_suffix(&end[..])).expect("colours");
        while let [3, size, rest @ ..] = padding {
            padding = rest.strip_prefix(&vec![0xff; usize::from(*size)][..]).expect("padding");
        }
        prop_assert!(padding.is_empty());
    }

    #[test]
    fn no_damage_causes_a_panic(
        mut bytes in proptest::sample::select(samples()),
        changes in proptest::collection::vec((0..450_usize, prop_oneof![0..10_u8, any::<u8>()]), 0..4),
        length in 0..1000_usize,
    ) {
        for (at, value) in changes {
            if let Some(byte) = bytes.get_mut(at) {
                *byte = value;
            }
        }
        bytes.truncate(length);
        let _ = cleaned(bytes);
    }
}
