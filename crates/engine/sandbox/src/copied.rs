//! Uses marker files to detect metadata lost when the data directory was copied.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use prism_runtime::Capability;
use rustix::fs::{XattrFlags, getxattr, setxattr};

/// Owners, which only root may keep.
pub fn owners_lost(home: &Path) -> Option<Capability> {
    let file = home.join("owners");
    let found = witness(&file, || std::os::unix::fs::chown(&file, Some(1), None))?;
    let what = "in existing sandboxes, files of other users are now owned by root or missing";
    (found.uid() == 0).then(|| lost("owners", what, &file))
}

/// Extended attributes, by which an overlay knows a directory that was removed and made anew. Root's are of another class.
pub fn attributes_lost(home: &Path, is_root: bool) -> Option<Capability> {
    let class = if is_root { "trusted" } else { "user" };
    let file = home.join(format!("{class}-attributes"));
    let name = format!("{class}.prism");
    witness(&file, || {
        Ok(setxattr(&file, &name, b"1", XattrFlags::empty())?)
    })?;
    let what = "in existing sandboxes, files in deleted image directories may reappear";
    getxattr(&file, &name, &mut [0; 1])
        .is_err()
        .then(|| lost("attributes", what, &file))
}

/// The same where they are there, but of the class that this supervisor's overlays do not read.
pub fn powers_changed(home: &Path, is_root: bool) -> Option<Capability> {
    let (class, had) = if is_root {
        ("user", "lacked")
    } else {
        ("trusted", "had")
    };
    let file = home.join(format!("{class}-attributes"));
    file.exists().then(|| Capability {
        name: "same-powers".into(),
        works: false,
        found: format!("a previous server using this data directory {had} mount privileges (SYS_ADMIN and NET_ADMIN)"),
        lost: format!(
            "in that server's sandboxes, files in deleted image directories reappear: \
             start the server with its previous privileges and snapshot them, or remove \
             {} if you do not need them",
            file.display()
        ),
        required: false,
    })
}

/// The file, if it is there from before. Else it is made and marked, where that can be done.
fn witness(file: &Path, mark: impl FnOnce() -> io::Result<()>) -> Option<fs::Metadata> {
    let found = fs::metadata(file).ok();
    if found.is_none() {
        let made = fs::write(file, "")
            .and_then(|()| fs::set_permissions(file, fs::Permissions::from_mode(0o644)))
            .and_then(|()| mark());
        if made.is_err() {
            let _it_would_mislead = fs::remove_file(file);
        }
    }
    found
}

fn lost(kind: &str, what: &str, file: &Path) -> Capability {
    Capability {
        name: format!("same-{kind}"),
        works: false,
        found: format!("the data directory was copied or transferred without its {kind}"),
        lost: format!(
            "{what}: copy the data again as root (cp -a, or rsync -aHX), or remove {} if you do not need these sandboxes",
            file.display()
        ),
        required: false,
    }
}
