//! exiftool finds no location in what a node or the member page attaches, and ffmpeg decodes the same from it.

use std::{collections::BTreeMap, fmt::Write as _, fs, path::Path};

use data_encoding::BASE64;

use super::{
    corpus::{Corpus, Fate},
    received,
};
use crate::net::Node;

const SEED: u64 = 1;

/// The latitude in degrees, also in UTF-16, as XMP and EXIF write it, and in the fixed-point number of 3GPP.
const LATITUDES: [&[u8]; 6] = [
    b"47.396",
    b"4\x007\0.\x003\x009\x006",
    b"47,23.78",
    b"\0\0\0\x2f\0\0\0\x01\0\0\0\x17",
    b"\x2f\0\0\0\x01\0\0\0\x17",
    b"\0\x2f\x65\x7b",
];

/// Copies the files that the member page accepts into the folder `page`. Its arguments are the module and the files.
const PAGE_SCRIPT: &str = r#"
import fs from "node:fs";
const [module, ...names] = process.argv.slice(2), { withoutLocation } = await import(module);
for (const name of names) {
  try {
    fs.writeFileSync("page/" + name, withoutLocation(new Uint8Array(fs.readFileSync(name)), name, ""));
  } catch (error) {
    if (!error.message.includes("--original")) throw error;
  }
}"#;

#[test]
#[ignore = "needs ffmpeg, exiftool and Node.js"]
fn no_location_arrives_and_what_arrives_looks_and_sounds_the_same() {
    let corpus = Corpus::new(SEED);
    let mut faults = Vec::new();
    let mut copies = attach_at_node(&corpus, &mut faults);
    copies.extend(attach_at_page(&corpus, &mut faults));

    let originals = corpus.files.iter().map(|(name, _)| name.as_str());
    let tags = tags_of(&corpus, originals.chain(copies.iter().map(String::as_str)));
    let is_located = |path: &str| {
        let bytes = with_decoded_cover(corpus.read(path));
        let has = |part: &&[u8]| bytes.windows(part.len()).any(|window| window == *part);
        LATITUDES.iter().any(has) || tags[path].contains("47.396") || tags[path].contains("GPSL")
    };
    let mut changed = Vec::new();
    for (name, fate) in &corpus.files {
        if is_located(name) == (*fate == Fate::Unchanged) {
            faults.push(format!("{name} was made wrongly"));
        }
        for copy in copies.iter().filter(|copy| original_of(copy) == name) {
            let keeps = |tag: &str| line_with(&tags[name], tag) == line_with(&tags[copy], tag);
            if is_located(copy) {
                faults.push(format!("{copy} has its location"));
            } else if !["Orientation:", "Rotation:", "Title: Velocity"].into_iter().all(keeps) {
                faults.push(format!("{copy} has lost its orientation or its title"));
            } else if *fate != Fate::Unchanged {
                changed.push(copy.as_str());
            } else if corpus.read(copy) != corpus.read(name) {
                faults.push(format!("{copy} was changed"));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert_decode_the_same(&corpus, &changed);
}

/// Attaches each file under its own name, under none or under a wrong one. Returns the paths of what arrives.
fn attach_at_node(corpus: &Corpus, faults: &mut Vec<String>) -> Vec<String> {
    let mut ada = Node::start("ada", &[]);
    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.meets(&bob);
    fs::create_dir(corpus.dir.path("node")).expect("a folder");
    let mut random = fastrand::Rng::with_seed(SEED);
    let mut accepted = Vec::new();
    for (index, (name, fate)) in corpus.files.iter().enumerate() {
        let labels = [name.clone(), index.to_string(), format!("{index}.txt"), format!("{index}.jpg")];
        // A file that is recognised only by what it lacks would be refused under the name of a picture.
        let label = labels[random.usize(..if *fate == Fate::Unchanged { 3 } else { 4 })].clone();
        let answer = ada.ask("attach", &[("path", &ada.dir.file(&label, corpus.read(name), 0o600))]);
        if answer.text("event") == "ok" {
            accepted.push((label, format!("node/{name}")));
        } else if *fate != Fate::MayBeRefused || !answer.text("message").contains("--original") {
            faults.push(format!("{name} is refused: {answer:?}"));
        }
    }
    let mut copies = Vec::new();
    for (label, copy) in accepted {
        corpus.dir.file(&copy, received(&mut bob, &label), 0o600);
        copies.push(copy);
    }
    copies
}

/// Passes the files through the member page's code, and returns the paths of those that it accepts.
fn attach_at_page(corpus: &Corpus, faults: &mut Vec<String>) -> Vec<String> {
    fs::create_dir(corpus.dir.path("page")).expect("a folder");
    corpus.dir.file("page.mjs", PAGE_SCRIPT, 0o600);
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("browser/src/bodies/location.js");
    std::os::unix::fs::symlink(module, corpus.dir.path("location.js")).expect("a link");
    // The page's interface draws such a photo anew, before this code gets it.
    let is_drawn = |name: &str| matches!(corpus.read(name)[..], [0xff, 0xd8, ..] | [0x89, b'P', ..]);
    let names: Vec<_> =
        corpus.files.iter().map(|(name, _)| name.as_str()).filter(|name| !is_drawn(name)).collect();
    corpus.run("node", &format!("page.mjs ./location.js {}", names.join(" ")));
    let mut copies = Vec::new();
    for name in names {
        let copy = format!("page/{name}");
        if Path::new(&corpus.dir.path(&copy)).exists() {
            copies.push(copy);
        } else if ["phone.mp4", "camera.mov", ".gif", "song.m4a", "song.mp3"]
            .iter()
            .any(|end| name.ends_with(end))
        {
            faults.push(format!("the page refuses {name}"));
        }
    }
    copies
}

/// Appends the cover that an Ogg file has in base64, where exiftool does not look for a location.
fn with_decoded_cover(mut bytes: Vec<u8>) -> Vec<u8> {
    const NAME: &[u8] = b"METADATA_BLOCK_PICTURE=";
    if let Some(at) = bytes.windows(NAME.len()).position(|window| window == NAME) {
        let length = u32::from_le_bytes(*bytes[..at].last_chunk().expect("a length")) as usize;
        bytes.extend(BASE64.decode(&bytes[at + NAME.len()..at + length]).expect("base64"));
    }
    bytes
}

fn original_of(copy: &str) -> &str {
    copy.split_once('/').expect("a folder").1
}

/// Returns all that exiftool can read in each file.
fn tags_of<'a>(corpus: &Corpus, paths: impl Iterator<Item = &'a str>) -> BTreeMap<String, String> {
    let paths: Vec<_> = paths.collect();
    // exiftool lists a file of a format that it does not know, but then fails.
    let output =
        corpus.output("exiftool", &format!("-ee -a -u -G -n -S -m --System:all {}", paths.join(" ")));
    let output = String::from_utf8_lossy(&output.stdout);
    let files = output.split("======== ").filter_map(|file| file.split_once('\n'));
    files.map(|(path, tags)| (path.into(), tags.into())).collect()
}

fn line_with<'a>(tags: &'a str, tag: &str) -> Option<&'a str> {
    tags.lines().find_map(|line| line.split_once("] ")?.1.strip_prefix(tag))
}

/// Compares the checksums of all decoded frames and sound of each copy with those of its original.
fn assert_decode_the_same(corpus: &Corpus, copies: &[&str]) {
    let mut paths: Vec<_> = copies.iter().flat_map(|copy| [*copy, original_of(copy)]).collect();
    paths.sort_unstable();
    paths.dedup();
    // ffmpeg has several threads for each file.
    for paths in paths.chunks(40) {
        let mut inputs = String::new();
        let mut outputs = String::new();
        for (index, path) in paths.iter().enumerate() {
            // A video loses an attached picture, whereas a song keeps its cover.
            let pictures = if path.ends_with("attached.mkv") { "V" } else { "v" };
            write!(inputs, " -threads 1 -i {path}").expect("a text");
            write!(outputs, " -map {index}:{pictures}? -map {index}:a? -threads 1 -f framemd5 {path}.md5")
                .expect("a text");
        }
        corpus.ffmpeg(&format!("-filter_threads 1 {inputs} {outputs}"));
    }
    for copy in copies {
        let [frames, expected] = [*copy, original_of(copy)].map(|path| {
            let sums = String::from_utf8(corpus.read(&format!("{path}.md5"))).expect("a text");
            sums.lines().filter(|line| !line.starts_with('#')).map(String::from).collect::<Vec<_>>()
        });
        assert!(!frames.is_empty() && frames == expected, "{copy}: {frames:#?} instead of {expected:#?}");
    }
}
