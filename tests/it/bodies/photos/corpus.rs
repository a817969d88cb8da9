//! Has ffmpeg and exiftool make pictures, videos and songs, with a location in each place that they can write.

use std::{
    fs,
    process::{Command, Output},
};

use data_encoding::BASE64;
use warren_base::testing::effort;

use crate::net::Dir;

/// The location, as videos state it.
const POSITION: &str = "+47.39642+008.54169/";

/// The options of exiftool that write the location into a picture.
const PICTURE_PLACES: [(&str, &str); 4] = [
    ("exif", "-EXIF:GPSLatitude=47.39642 -EXIF:GPSLatitudeRef=N -EXIF:Orientation#=6"),
    ("xmp", "-XMP:GPSLatitude=47.39642"),
    ("comment", "-Comment=47.39642"),
    ("thumbnail", "-ThumbnailImage<=exif.jpg"),
];

/// The options of exiftool that write the location into an MP4 or QuickTime file.
const MOVIE_PLACES: [(&str, &str); 4] = [
    ("keys", "-Keys:GPSCoordinates=47.39642,8.54169"),
    ("list", "-ItemList:GPSCoordinates=47.39642,8.54169"),
    ("user", "-UserData:GPSCoordinates=47.39642,8.54169"),
    ("xmp", "-XMP:GPSLatitude=47.39642"),
];

/// The name and the encoder of each plain picture, and the places in which exiftool can put a location.
const PICTURES: [(&str, &str, &str); 7] = [
    ("jpg", "mjpeg", "exif xmp comment thumbnail"),
    ("png", "png", "exif xmp comment"),
    ("webp", "libwebp", "exif xmp"),
    ("gif", "gif", "xmp comment"),
    ("tif", "tiff", "exif xmp"),
    ("avif", "libaom-av1 -cpu-used 8", "exif xmp"),
    ("jp2", "jpeg2000", "exif xmp"),
];

/// The name and the encoder of each plain video, the containers in which it is cleaned, and other containers.
const VIDEOS: [(&str, &str, &str, &str); 9] = [
    ("h264", "libx264", "mp4 mov mkv 3gp", "flv ts m2ts nut asf"),
    ("hevc", "libx265 -x265-params log-level=none:pools=none", "mp4 mov mkv", "ts"),
    ("vp9", "libvpx-vp9", "mp4 mkv", "avi"),
    ("av1", "libaom-av1 -cpu-used 8", "mp4 mkv", ""),
    ("mpeg4", "mpeg4", "mp4 mov mkv 3gp", "avi asf"),
    ("mpeg2", "mpeg2video", "mkv", "ts"),
    ("mjpeg", "mjpeg", "mp4 mov mkv", "avi"),
    ("prores", "prores", "mov mkv", ""),
    ("ffv1", "ffv1", "", "mkv mov nut"),
];

/// The options of ffmpeg that write the location into a video.
const VIDEO_PLACES: [(&str, &str); 5] = [
    ("tag", "-metadata location=@"),
    ("comment", "-metadata comment=@"),
    ("fragments", "-metadata location=@ -movflags frag_every_frame+empty_moov"),
    ("own", "-metadata somewhere=@ -movflags use_metadata_tags+faststart"),
    ("track", "-metadata:s:v handler_name=@"),
];

/// What has to happen to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Unchanged,
    Cleaned,
    /// The file may also be cleaned, but must not arrive with its location.
    MayBeRefused,
}

/// The files in a folder, each with its fate.
pub(super) struct Corpus {
    pub(super) dir: Dir,
    pub(super) files: Vec<(String, Fate)>,
    random: fastrand::Rng,
}

impl Corpus {
    pub(super) fn new(seed: u64) -> Self {
        let mut corpus =
            Corpus { dir: Dir::new(), files: Vec::new(), random: fastrand::Rng::with_seed(seed) };
        corpus.encode();
        corpus.add_with_exiftool();
        corpus.add_videos();
        corpus.add_embedded_photos();
        corpus.add_joined();
        corpus
    }

    /// Runs a program in the folder. No word has a space.
    pub(super) fn output(&self, program: &str, words: &str) -> Output {
        let mut command = Command::new(program);
        command.args(words.split_whitespace()).current_dir(self.dir.path(""));
        command.output().unwrap_or_else(|error| panic!("{program}: {error}"))
    }

    /// Runs a program that must succeed.
    pub(super) fn run(&self, program: &str, words: &str) {
        let output = self.output(program, words);
        assert!(output.status.success(), "{program} {words}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// ffmpeg is slow to start, so each run makes many files.
    pub(super) fn ffmpeg(&self, words: &str) {
        self.run("ffmpeg", &format!("-nostdin -v error -y {}", words.replace('@', POSITION)));
    }

    pub(super) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.dir.path(name)).expect(name)
    }

    /// Adds a file that `options` make to the corpus, and returns the words for that.
    fn add(&mut self, options: &str, name: &str, fate: Fate) -> String {
        self.files.push((name.into(), fate));
        format!(" {options} {name}")
    }

    /// Makes the files without a location, from which the others are made.
    fn encode(&mut self) {
        let mut words =
            "-f lavfi -i testsrc=s=64x48:r=25:d=0.12,format=yuv420p -f lavfi -i sine=d=0.2".to_owned();
        for (extension, encoder, _) in PICTURES {
            words += &format!(" -map 0 -frames:v 1 -c:v {encoder} plain.{extension}");
        }
        for (name, encoder, ..) in VIDEOS {
            words += &format!(" -map 0 -map 1 -threads 1 -c:v {encoder} -c:a aac {name}.mkv");
        }
        words += " -map 0 -map 1 -c:v libx264 -c:a pcm_s16le -timecode 01:00:00:00 camera.mov";
        words += " -map 0 -map 1 -c:v libx264 -c:a aac phone.mp4";
        words += &self.add("-map 0 -frames:v 1", "plain.bmp", Fate::Unchanged);
        words += &self.add("-map 0", "moving.gif", Fate::Unchanged);
        words += &self.add("-map 0", "moving.apng", Fate::Unchanged);
        words += &self.add("-map 0 -map 1 -c:v libvpx -metadata location=@", "tag.webm", Fate::Cleaned);
        for extension in ["ogv", "wmv", "rm"] {
            words += &self.add("-map 0 -metadata comment=@", &format!("tag.{extension}"), Fate::MayBeRefused);
        }
        words += &self.add("-map 0 -metadata comment_place=@", "tag.mxf", Fate::MayBeRefused);
        for extension in ["m4a", "mp3", "flac", "ogg", "opus", "wav", "aiff", "mka", "wma"] {
            let tags = "-map 1 -metadata title=Velocity -metadata artist=Exif -metadata genre=Relocation";
            words += &self.add(tags, &format!("song.{extension}"), Fate::Unchanged);
        }
        for extension in ["m4a", "mp3", "flac", "ogg", "opus"] {
            words += &self.add("-map 1 -metadata location=@", &format!("memo.{extension}"), Fate::Cleaned);
        }
        self.ffmpeg(&words);
    }

    fn add_with_exiftool(&mut self) {
        let mut runs = Vec::new();
        for (extension, _, places) in PICTURES {
            let fate = if extension == "jp2" { Fate::MayBeRefused } else { Fate::Cleaned };
            for (place, options) in PICTURE_PLACES.iter().filter(|(place, _)| places.contains(place)) {
                let name = format!("{place}.{extension}");
                self.dir.file(&name, self.read(&format!("plain.{extension}")), 0o600);
                runs.push(self.add(&format!("{options} -overwrite_original"), &name, fate));
            }
        }
        for source in ["phone.mp4", "camera.mov"] {
            for (place, options) in MOVIE_PLACES {
                let options = format!("{options} -Rotation=90 {source} -o");
                runs.push(self.add(&options, &format!("{place}-{source}"), Fate::Cleaned));
            }
        }
        self.run("exiftool", &runs.join(" -execute"));
    }

    /// Combines codecs, containers and places. Outside the gate, the seed chooses one place for each of the pairs.
    fn add_videos(&mut self) {
        let mut words = String::new();
        for (name, ..) in VIDEOS {
            words += &format!(" -i {name}.mkv");
        }
        for (input, (name, _, cleaned, others)) in VIDEOS.into_iter().enumerate() {
            for (containers, fate) in [(cleaned, Fate::Cleaned), (others, Fate::MayBeRefused)] {
                for container in containers.split_whitespace() {
                    let mut places = VIDEO_PLACES.to_vec();
                    self.random.shuffle(&mut places);
                    for (place, options) in places.into_iter().take(effort(1, VIDEO_PLACES.len())) {
                        // These containers store only some tags.
                        let always = match container {
                            "ts" | "m2ts" => "-metadata service_name=@",
                            "mp4" | "mov" | "mkv" => "",
                            _ => "-metadata comment=@ -metadata location=@",
                        };
                        let options = format!("-map {input} -c copy {options} {always}");
                        words += &self.add(&options, &format!("{name}-{place}.{container}"), fate);
                    }
                }
            }
        }
        // The notes of a camcorder within the frames.
        let notes = "-map 0:v -c copy -bsf:v h264_metadata=sei_user_data=17ee8c60f84d11d98cd60800200c9a66+@";
        for name in ["notes.mp4", "notes.mkv"] {
            words += &self.add(notes, name, Fate::Cleaned);
        }
        for name in ["notes.h264", "notes.mpg", "notes.m2ts", "notes.avi"] {
            words += &self.add(&format!("{notes},h264_mp4toannexb"), name, Fate::MayBeRefused);
        }
        self.ffmpeg(&words);
    }

    /// Makes time-lapses and covers of photos, and the tracks of drones and action cameras.
    fn add_embedded_photos(&mut self) {
        self.dir.file("route.srt", format!("1\n00:00:00,000 --> 00:00:00,100\nGPS({POSITION})\n"), 0o600);
        self.dir.file("route.bin", POSITION, 0o600);
        let photo = self.read("exif.jpg");
        let sizes = [0, 64, 48, 24, 0, photo.len() as u32].map(u32::to_be_bytes).concat();
        let block = BASE64.encode(&[b"\0\0\0\x03\0\0\0\x0aimage/jpeg", &sizes[..], &photo].concat());
        let mut words = "-i phone.mp4 -i route.srt -f data -i route.bin -i song.mp3 -i song.flac".to_owned();
        let photos = ["exif.jpg", "xmp.jpg", "comment.jpg", "exif.png", "plain.jpg"];
        for photo in photos {
            words += &format!(" -loop 1 -t 0.12 -i {photo}");
        }
        for (index, photo) in photos.into_iter().enumerate() {
            let input = 5 + index;
            let is_plain = photo == "plain.jpg";
            let fate = if is_plain { Fate::Unchanged } else { Fate::Cleaned };
            for (song, extension) in [("0:a", "m4a"), ("3", "mp3"), ("4", "flac")] {
                let options = format!(
                    "-map {song} -map {input} -c copy -disposition:v attached_pic -metadata title=Velocity"
                );
                words += &self.add(&options, &format!("cover-{photo}.{extension}"), fate);
            }
            if is_plain {
                continue;
            }
            for extension in ["mp4", "mov", "mkv", "avi", "nut"] {
                let is_cleaned = extension.starts_with('m') && (extension != "mkv" || photo.ends_with("jpg"));
                let fate = if is_cleaned { Fate::Cleaned } else { Fate::MayBeRefused };
                words +=
                    &self.add(&format!("-map {input} -c copy"), &format!("lapse-{photo}.{extension}"), fate);
            }
        }
        let attachment = "-c copy -attach exif.jpg -metadata:s:t mimetype=image/jpeg";
        for (options, name, fate) in [
            (&*format!("-map 0 {attachment}"), "attached.mkv", Fate::Cleaned),
            (&format!("-map 4 {attachment}"), "cover.mka", Fate::Cleaned),
            (&format!("-map 4 -metadata METADATA_BLOCK_PICTURE={block}"), "cover.opus", Fate::Cleaned),
            ("-map 4 -map 5 -c:v copy -write_id3v2 1", "cover.aiff", Fate::Cleaned),
            ("-map 0 -map 2 -c copy -tag:d gpmd", "route.mov", Fate::Cleaned),
            ("-map 0 -map 2 -c copy", "route.ts", Fate::MayBeRefused),
            ("-map 0 -map 1 -c copy -c:s mov_text", "subtitles.mp4", Fate::MayBeRefused),
            ("-map 0 -map 1 -c copy", "subtitles.mkv", Fate::MayBeRefused),
            ("-map 5 -c copy -f mpjpeg", "stream.cgi", Fate::MayBeRefused),
        ] {
            words += &self.add(options, name, fate);
        }
        self.ffmpeg(&words);
    }

    /// Appends files to others, as phones do for motion photos.
    fn add_joined(&mut self) {
        for (name, parts, fate) in [
            ("series.mjpeg", ["exif.jpg", "xmp.jpg"], Fate::Cleaned),
            ("motion.jpg", ["plain.jpg", "keys-phone.mp4"], Fate::Cleaned),
            ("motion.avif", ["plain.avif", "exif.jpg"], Fate::Cleaned),
            ("trailer.png", ["plain.png", "route.bin"], Fate::Cleaned),
            ("trailer.gif", ["plain.gif", "route.bin"], Fate::Cleaned),
            ("trailer.mp4", ["phone.mp4", "route.bin"], Fate::Cleaned),
            ("trailer.bmp", ["plain.bmp", "route.bin"], Fate::MayBeRefused),
            ("unlisted.dat", ["route.bin", "exif.jpg"], Fate::MayBeRefused),
        ] {
            self.dir.file(name, parts.map(|part| self.read(part)).concat(), 0o600);
            self.files.push((name.into(), fate));
        }
    }
}
