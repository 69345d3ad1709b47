//! Protects Prism's keys, tokens and data under directories that are shared or visible to
//! sandboxes, such as `/usr/local/var`.

use std::io;
use std::path::{Path, PathBuf};

use prism_sys::mounts;

/// Keeps what is made in a data directory from inheriting the ACL of a team's folder: it would give the files of sandboxes other modes than
/// their programs ask for, and ids that these do not have.
pub fn drop_default_acl(data: &Path) {
    let _mostly_there_is_none = rustix::fs::removexattr(data, "system.posix_acl_default");
}

/// Covers them in the template at `template`, which has the host's `shown` directories and an `empty` one.
pub fn hide(supervised: &Path, shown: &[&str], template: &Path) -> io::Result<()> {
    for place in places(supervised) {
        let Ok(place) = place.canonicalize() else {
            continue;
        };
        let place = place.strip_prefix("/").unwrap_or(&place);
        let is_shown = |dir: &&str| place.starts_with(dir) && place != Path::new(dir);
        // It may be beneath one that is covered already.
        if shown.iter().any(is_shown) && template.join(place).is_dir() {
            mounts::clone_tree(&template.join("empty"), false)?.attach(&template.join(place))?;
        }
    }
    Ok(())
}

/// The data directory of this supervisor, and where its account has contexts and other data.
fn places(supervised: &Path) -> impl Iterator<Item = PathBuf> {
    let usual = [
        ("XDG_CONFIG_HOME", "prism"),
        ("XDG_STATE_HOME", "prism"),
        ("HOME", ".config/prism"),
        ("HOME", ".local/state/prism"),
    ];
    let named = |(name, beneath)| Some(Path::new(&std::env::var_os(name)?).join(beneath));
    let data = supervised.parent().map(Path::to_owned);
    usual.into_iter().filter_map(named).chain(data)
}
