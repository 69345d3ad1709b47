use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use prism_worker::internals::last_install;

const PACKAGES: &str = "usr/local/lib/python3.13/site-packages";

fn write(root: &Path, path: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "new").unwrap();
}

/// Waits until the file system's coarse clock has passed `time`.
fn pass(root: &Path, time: SystemTime) {
    let has_passed = (0..5_000).any(|_| {
        std::thread::sleep(Duration::from_millis(2));
        write(root, "clock");
        root.join("clock").metadata().unwrap().modified().unwrap() > time
    });
    assert!(has_passed);
}

/// Whether writing a file counts as an installation on a host that already has some programs.
fn counts(path: &str) -> bool {
    is_noticed(|root| write(root, path))
}

fn is_noticed(change: impl Fn(&Path)) -> bool {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    for old in ["var/lib/dpkg/status", "usr/local/bin/tool", "backup"] {
        write(root, old);
    }
    write(root, &format!("{PACKAGES}/__pycache__/a.pyc"));
    let before = last_install(root);
    pass(root, before);
    change(root);
    last_install(root) > before
}

#[test]
fn packages_and_overwritten_programs_count_as_installations() {
    assert!(counts("var/lib/dpkg/status"));
    assert!(counts("usr/local/bin/tool"));
    assert!(counts(&format!("{PACKAGES}/numpy-3.dist-info/RECORD")));
}

#[test]
fn compiled_python_is_no_installation() {
    assert!(!counts(&format!("{PACKAGES}/__pycache__/b.pyc")));
}

#[test]
fn a_restored_or_removed_program_counts_as_an_installation() {
    let tool = |root: &Path| root.join("usr/local/bin/tool");
    assert!(is_noticed(|root| fs::rename(
        root.join("backup"),
        tool(root)
    )
    .unwrap()));
    assert!(is_noticed(|root| fs::remove_file(tool(root)).unwrap()));
    assert!(is_noticed(|root| {
        let file = fs::File::create(tool(root)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }));
}
