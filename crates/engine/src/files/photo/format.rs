//! Tells pictures and videos from other files.

use super::{cursor::Cursor, find_word};

/// What a file is, according to its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Jpeg,
    Png,
    WebP,
    Gif,
    Tiff,
    /// A BMP file, which has no place for metadata.
    Bitmap,
    /// MP4, QuickTime, HEIC and AVIF.
    Boxes,
    /// Matroska and WebM.
    Matroska,
    /// Sound, which may have a cover.
    Song,
    /// A picture or video that warren cannot clean.
    Unsupported,
    /// A text, a document, an archive or a program. Pictures within it are not examined.
    Ordinary,
    Unknown,
}

/// How much of a file is searched for a signature that has no fixed place. The prologue of an SVG file is shorter.
const HEAD_BYTES: usize = 1024;

/// Bytes that a format has at an offset.
type Signature = (usize, &'static [u8]);

const ORDINARY: &[Signature] = &[
    // Archives, and the documents that are ZIP files.
    (0, b"PK\x03\x04"),
    (0, b"\x1f\x8b\x08"),
    (0, b"BZh"),
    (0, b"\xfd7zXZ\0"),
    (0, b"\x28\xb5\x2f\xfd"),
    (0, b"\x04\x22\x4d\x18"),
    (0, b"7z\xbc\xaf\x27\x1c"),
    (0, b"Rar!\x1a\x07"),
    (0, b"MSCF\0"),
    (0, b"!<arch>\n"),
    (0, b"07070"),
    (0, b"\xed\xab\xee\xdb"),
    (0, b"hsqs"),
    (257, b"ustar"),
    (0x8001, b"CD001"),
    // Programs.
    (0, b"\x7fELF"),
    (0, b"MZ"),
    (0, b"\xcf\xfa\xed\xfe"),
    (0, b"\xca\xfe\xba\xbe"),
    (0, b"\0asm"),
    (0, b"#!"),
    // Documents and databases.
    (0, b"%PDF-"),
    (0, b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"),
    (0, b"\x06\x06\xed\xf5\xd8\x1d\x46\xe5"),
    (60, b"BOOKMOBI"),
    (0, b"SQLite format 3\0"),
];

/// Unsupported formats that can look like a text: PostScript, Netpbm, Radiance, MIFF, FITS and YUV4MPEG.
const UNSUPPORTED_AS_TEXT: &[Signature] = &[
    (14, b" EPSF-"),
    (0, b"P5\n#"),
    (0, b"P6\n#"),
    (0, b"P7\nWIDTH"),
    (0, b"#?RADIANCE"),
    (0, b"id=ImageMagick"),
    (0, b"SIMPLE  =  "),
    (0, b"YUV4MPEG2 "),
];

const UNSUPPORTED: &[Signature] = &[
    // Raw photos that are no plain TIFF: Olympus, Panasonic, Canon, Fujifilm, Sigma, Minolta, Kyocera.
    (0, b"IIRO"),
    (0, b"IIRS"),
    (0, b"MMOR"),
    (0, b"IIU\0"),
    (6, b"HEAPCCDR"),
    (0, b"FUJIFILM"),
    (0, b"FOVb"),
    (0, b"\0MRM"),
    (25, b"ARECOYK"),
    // BigTIFF, JPEG XR, JPEG XL, JPEG 2000, and the relatives of PNG.
    (0, b"II+\0"),
    (0, b"MM\0+"),
    (0, b"II\xbc"),
    (4, b"JXL \r\n"),
    (4, b"jP  \r\n"),
    (0, b"\xff\x4f\xff\x51"),
    (1, b"MNG\r\n"),
    (1, b"JNG\r\n"),
    // Photoshop, GIMP, Paint Shop Pro, PostScript, OpenEXR, DPX, BPG, FLIF, DICOM and QuickTime's pictures.
    (0, b"8BPS"),
    (0, b"gimp xcf"),
    (0, b"Paint Shop Pro"),
    (0, b"\xc5\xd0\xd3\xc6"),
    (0, b"\x76\x2f\x31\x01"),
    (0, b"SDPX"),
    (0, b"XPDS"),
    (0, b"BPG\xfb"),
    (0, b"FLIF"),
    (128, b"DICM"),
    (4, b"idsc"),
    // Pictures of thermal cameras, light-field cameras, telescopes and microscopes, and ExifTool's container.
    (0, b"FPF Public Image"),
    (0, b"FFF\0"),
    (1, b"LFP\r\n"),
    (0, b"XISF0100"),
    (0, b"ZISRAWFILE"),
    (4, b"0MIE"),
    // Videos: AVI, FLV, Flash, MXF, GXF, RealMedia, NUT, IVF, DV, WTV, SMJPEG and RED.
    (8, b"AVI "),
    (8, b"AMV "),
    (0, b"FLV\x01"),
    (0, b"FWS"),
    (0, b"\x06\x0e\x2b\x34\x02\x05\x01\x01"),
    (0, b"\0\0\0\0\x01\xbc"),
    (0, b".RMF"),
    (0, b"nut/multimedia"),
    (0, b"DKIF"),
    (0, b"\x1f\x07\0"),
    (0, b"\xb7\xd8\0\x20\x37\x49\xda\x11"),
    (0, b"\0\nSMJPEG"),
    (4, b"RED1"),
    (4, b"RED2"),
    // MPEG program streams, and the bare streams of MPEG, H.264, H.265 and AV1.
    (0, b"\0\0\x01\xba"),
    (0, b"\0\0\x01\xb3"),
    (0, b"\0\0\x01\xb0"),
    (0, b"\0\0\0\x01\x67"),
    (0, b"\0\0\0\x01\x27"),
    (0, b"\0\0\0\x01\x09\x10"),
    (0, b"\0\0\0\x01\x09\xf0"),
    (0, b"\0\0\0\x01\x06\x05"),
    (0, b"\0\0\0\x01\x40\x01"),
    (0, b"\0\0\0\x01\x46\x01"),
    (0, b"\x12\0\x0a"),
];

/// The beginning of a Windows Media file.
pub(super) const ASF: &[u8] = b"\x30\x26\xb2\x75\x8e\x66\xcf\x11";

const SONGS: &[Signature] = &[(0, b"ID3"), (0, b"fLaC"), (0, b"OggS"), (8, b"WAVE"), (8, b"AIF"), (0, ASF)];

/// The endings of the names of pictures and videos.
const EXTENSIONS: &str = "264 265 3fr 3g2 3gp amv apng ari arw asf avi avif bay bmp bpg braw cin cr2 cr3 crw dav dcm \
    dcr dds divx dng dpx dv eps erf exr f4v fff fits flif flv gif gpr gxf h261 h263 h264 h265 h266 hdr heic heif hevc \
    hif ico iiq insp insv ivf j2c j2k jfif jls jng jp2 jpe jpeg jpf jpg jps jpx jxl jxr k25 kdc lrv m1v m2t m2ts m2v m4v \
    mef mj2 mjpeg mjpg mkv mng mod mos mov mp4 mpeg mpg mpo mrw mts mxf nef nrw nut obu ogv orf pam pcd pcx pef pgf pgm \
    pict pmp png pnm ppm psb psd qt r3d raf raw rm rmvb rw2 rwl sgi sr2 srf srw swf tga thm tif tiff tod ts vob vvc wdp \
    webm webp wmv wtv x3f xcf y4m";

impl Format {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let is_in = |signatures: &[Signature]| {
            signatures.iter().any(|(at, part)| bytes.get(*at..).is_some_and(|rest| rest.starts_with(part)))
        };
        match bytes {
            [0xff, 0xd8, 0xff, ..] => Format::Jpeg,
            [0x89, b'P', b'N', b'G', ..] => Format::Png,
            _ if is_in(UNSUPPORTED_AS_TEXT) || is_drawing_with_photo(bytes) => Format::Unsupported,
            // A text can begin like any of the formats below, but has no zero bytes.
            _ if !bytes.contains(&0) => Format::Ordinary,
            [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => Format::WebP,
            [b'G', b'I', b'F', b'8', _, b'a', ..] => Format::Gif,
            // Phase One hides a raw photo in the notes of a small TIFF picture.
            [b'I', b'I', b'*', 0, _, _, _, _, b'I', b'I', b'I', b'I', ..] => Format::Unsupported,
            [b'I', b'I', b'*', 0, ..] | [b'M', b'M', 0, b'*', ..] => Format::Tiff,
            [0x1a, 0x45, 0xdf, 0xa3, ..] => Format::Matroska,
            _ if begins_with_box(bytes) => Format::Boxes,
            _ if is_in(ORDINARY) => Format::Ordinary,
            _ if is_in(SONGS) => Format::Song,
            _ if is_in(UNSUPPORTED) || is_transport_stream(bytes) || is_multipart(bytes) => {
                Format::Unsupported
            }
            // The size of the second header follows the size of the file and the offset of the pixels.
            [b'B', b'M', _, _, _, _, _, _, _, _, _, _, _, _, 12..=124, 0, 0, 0, ..] => {
                if is_plain_bitmap(bytes) == Some(true) { Format::Bitmap } else { Format::Unsupported }
            }
            _ => Format::Unknown,
        }
    }
}

/// Whether a file's name or media type says that it is a picture or a video.
pub(super) fn is_labelled_as_picture(name: &str, media_type: &str) -> bool {
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    media_type.starts_with("image/")
        || media_type.starts_with("video/")
        || EXTENSIONS.split(' ').any(|known| known.eq_ignore_ascii_case(extension))
}

/// Older QuickTime files have no `ftyp`, and a piece of a stream has no `moov`.
fn begins_with_box(bytes: &[u8]) -> bool {
    const FIRST: [&[u8]; 11] =
        [b"ftyp", b"styp", b"moov", b"moof", b"mdat", b"sidx", b"wide", b"free", b"skip", b"pnot", b"junk"];
    // No name in an archive begins like the size of a box.
    matches!(bytes, [0..=0x1f, ..]) && bytes.get(4..8).is_some_and(|kind| FIRST.contains(&kind))
}

/// Whether a file is an SVG drawing that embeds a photo, or has a photo's metadata.
fn is_drawing_with_photo(bytes: &[u8]) -> bool {
    let head = head(bytes);
    let has = |bytes, word: &[u8]| find_word(bytes, word).is_some();
    head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head).trim_ascii_start().starts_with(b"<")
        && has(head, b"<svg")
        && !has(head, b"<html")
        && (has(bytes, b"data:image/") || has(bytes, b"GPSLatitude"))
}

/// Whether a file has the packets of an MPEG transport stream. It may begin within a packet.
fn is_transport_stream(bytes: &[u8]) -> bool {
    const SYNC_BYTE: u8 = 0x47;
    const PACKET_SIZES: [usize; 3] = [188, 192, 204];
    let has_packets = |start, size| (0..4).all(|number| bytes.get(start + number * size) == Some(&SYNC_BYTE));
    PACKET_SIZES.iter().any(|size| (0..*size).any(|start| has_packets(start, *size)))
}

/// Whether a file is the stream of pictures that a network camera serves.
fn is_multipart(bytes: &[u8]) -> bool {
    bytes.starts_with(b"--") && find_word(head(bytes), b"content-type: image/").is_some()
}

/// Whether a BMP file has nothing behind its end, and holds pixels rather than a JPEG or PNG file.
fn is_plain_bitmap(bytes: &[u8]) -> Option<bool> {
    let field = |at| Cursor::new(at..bytes.len()).little(bytes, 4);
    let size = field(2)?;
    let compression = field(30)?;
    Some(size == bytes.len() && compression <= 3)
}

fn head(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(HEAD_BYTES)]
}
