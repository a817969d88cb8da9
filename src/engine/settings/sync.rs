//! Reads `--sync`, and chooses its default by the file system of the history.

use std::path::Path;

use super::ConfigError;
use crate::base::{files, model::spelling};

/// From `--sync`.
pub(crate) fn is_lazy(value: &str) -> Result<bool, ConfigError> {
    match spelling::keyword(value).as_str() {
        "always" => Ok(false),
        "lazy" => Ok(true),
        _ => Err(ConfigError::Grant {
            option: "sync",
            why: format!("'{value}' is not known; use always or lazy"),
        }),
    }
}

/// Whether a directory, which need not exist yet, is on raw flash or on a router's overlay.
pub(crate) fn wears_flash(dir: &Path) -> bool {
    let real = Path::new(".").join(dir).ancestors().find_map(|dir| dir.canonicalize().ok());
    real.is_some_and(|dir| is_flash(&dir, &files::system_text("/proc/self/mounts")))
}

fn is_flash(dir: &Path, mounts: &str) -> bool {
    let above = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind, options) = (fields.next()?.replace("\\040", " "), fields.next()?, fields.next()?);
        // Containers have overlays, too, but only OpenWrt writes its own to /overlay.
        let is_overlay = point == "/overlay" || options.contains("upperdir=/overlay/");
        let is_raw = matches!(kind, "jffs2" | "ubifs" | "yaffs" | "yaffs2");
        dir.starts_with(&point).then_some((point.len(), is_overlay || is_raw))
    });
    // Of two mounts at one point, this takes the later one, which hides the other.
    above.max_by_key(|(length, _)| *length).is_some_and(|(_, is_flash)| is_flash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_routers_flash_is_spared_but_not_its_stick_or_a_container() {
        let router = "rootfs / rootfs rw 0 0\n/dev/loop0 /overlay f2fs rw 0 0\n\
            overlayfs:/overlay / overlay rw,lowerdir=/,upperdir=/overlay/upper 0 0\n\
            /dev/sda1 /mnt/my\\040stick vfat rw 0 0\n";
        let container = "overlay / overlay rw,upperdir=/var/lib/containers/storage/overlay/1/diff 0 0\n\
            ubi0:data /data ubifs rw 0 0\n";
        for (mounts, dir, expected) in [
            (router, "/etc/warren", true),
            (router, "/overlay/warren", true),
            (router, "/mnt/my stick/warren", false),
            (container, "/database", false),
            (container, "/data/warren", true),
            ("", "/etc/warren", false),
        ] {
            assert_eq!(is_flash(Path::new(dir), mounts), expected, "{dir}");
        }
    }
}
