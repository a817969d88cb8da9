//! Reads `--sync`, and chooses its default by the file system of the history.

use std::path::Path;

use super::ConfigError;
use crate::base::{files::mounts::Mount, model::spelling};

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
    Mount::of(dir).is_some_and(is_flash)
}

fn is_flash(Mount { point, kind, options }: Mount) -> bool {
    // Containers have overlays, too, but only OpenWrt writes its own to /overlay.
    let is_overlay = point == "/overlay" || options.contains("upperdir=/overlay/");
    is_overlay || matches!(kind.as_str(), "jffs2" | "ubifs" | "yaffs" | "yaffs2")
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
            assert_eq!(Mount::find(Path::new(dir), mounts).is_some_and(is_flash), expected, "{dir}");
        }
    }
}
