//! Tests that malicious and corrupt images are rejected with a reason and leave no files behind.

#![expect(
    clippy::too_many_lines,
    reason = "a table of cases reads best in one piece"
)]

mod archives;
mod documents;
mod layers;

use crate::kit;

use std::fs;
use std::path::Path;

use kit::{Tar, TestLayer, names};
use prism_image::{ImageStore, Limits};

const LIMITS: Limits = Limits {
    entries_max: 300,
    bytes_max: 8 << 20,
    ratio_max: 100,
    ratio_floor_bytes: 1 << 20,
};

/// Asserts that loading fails with the `expected` message and changes neither the store nor its parent directory.
fn assert_rejected(case: &str, path: &Path, name: Option<&str>, expected: &str) {
    let dir = kit::scratch();
    let sentinel = dir.path().join("sentinel");
    fs::write(&sentinel, "same").unwrap();
    let store = ImageStore::open_with(dir.path().join("store"), LIMITS).unwrap();
    let error = match store.load(path, name) {
        Ok(_) => panic!("{case}: was loaded"),
        Err(error) => error.to_string(),
    };
    assert!(
        error.contains(expected),
        "{case}: said {error:?}, not {expected:?}"
    );
    assert!(
        error.len() < 1500 && !error.contains('\0'),
        "{case}: {error}"
    );
    for part in ["layers", "incoming", "tmp", "images"] {
        let left = names(&dir.path().join("store").join(part));
        assert!(left.is_empty(), "{case}: left {left:?} in {part}");
    }
    assert_eq!(names(dir.path()), ["sentinel", "store"], "{case}");
    assert_eq!(fs::read(&sentinel).unwrap(), b"same", "{case}");
}

fn good_layer() -> TestLayer {
    TestLayer::uncompressed(Tar::new().file("a", b"x").end())
}
