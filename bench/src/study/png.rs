//! Turns a plot into a PNG file, with a font of its own so that every machine draws the same.

use anyhow::{Context, Result};
use epaint_default_fonts::UBUNTU_LIGHT;
use resvg::tiny_skia::{Pixmap, Transform};
use resvg::usvg::{Font, FontData, FontKey, FontResolver, Options, Resolvers, Tree};

/// Returns the bytes of a PNG file with the size that `svg` states.
pub(super) fn from_svg(svg: &str) -> Result<Vec<u8>> {
    let resolvers = Resolvers { font: &BuiltInFont, ..Resolvers::default() };
    let tree = Tree::from_str(svg, &Options::default(), &resolvers)?;
    let size = tree.size().to_int_size();
    let mut pixels = Pixmap::new(size.width(), size.height()).context("the plot is too large")?;
    resvg::render(&tree, Transform::identity(), &mut pixels.as_mut());
    Ok(pixels.encode_png()?)
}

/// Answers every request for a font with the same one.
struct BuiltInFont;

impl FontResolver for BuiltInFont {
    fn select_font(&self, _: &Font) -> Option<FontKey> {
        Some(FontKey(0))
    }

    fn select_fallback(&self, _: char, _: &Font, _: &[FontKey]) -> Option<FontKey> {
        None
    }

    fn load(&self, _: FontKey) -> Option<FontData> {
        Some(FontData::new(UBUNTU_LIGHT, 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// resvg leaves text out without an error if it finds no font.
    #[test]
    fn text_is_drawn() {
        let svg = r#"<svg xmlns="http://www.w3.org/2000/svg" width="90" height="30">
            <text y="20" font-family="sans-serif" font-size="20">warren</text>
        </svg>"#;
        let pixels = Pixmap::decode_png(&from_svg(svg).expect("it renders")).expect("a PNG file");
        assert_eq!((pixels.width(), pixels.height()), (90, 30));
        assert!(pixels.pixels().iter().any(|pixel| pixel.alpha() > 0));
    }
}
