//! The compiled copy of a directory, built from an untrusted compiler's output.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use prism_worker::internals::{build_copies, list_sources};

/// Returns a directory in which `upload` has these files.
fn upload(files: &[&str]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for file in files {
        let path = dir.path().join("upload").join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "uploaded").unwrap();
    }
    dir
}

fn output(tag: &str, indexes: &[u32]) -> Vec<u8> {
    let record = |index: &u32| [&index.to_le_bytes()[..], &3_u32.to_le_bytes(), b"new"].concat();
    let records = indexes.iter().flat_map(record);
    format!("{tag}\n").bytes().chain(records).collect()
}

fn build(dir: &Path, output: &[u8]) -> io::Result<PathBuf> {
    let (root, layer) = (dir.join("upload"), dir.join("layer"));
    let mut sources = list_sources(&root, 0)?;
    sources.sort_by(|a, b| a.path.cmp(&b.path));
    build_copies(&[&root], &sources, output, &layer).map(|()| layer.join("0"))
}

#[test]
fn test_suites_and_links_are_not_compiled() {
    let library = "lib/python3.12/site-packages/django/test/client.py";
    let dir = upload(&[library, "lib/python3.12/test/a.py", "lib/tests/b.py"]);
    let root = dir.path().join("upload");
    symlink(root.join(library), root.join("link.py")).unwrap();
    let sources = list_sources(&root, 0).unwrap();
    let paths = Vec::from_iter(sources.iter().map(|source| source.path.as_path()));
    assert_eq!(paths, [Path::new(library)]);
}

#[test]
fn an_outdated_cache_is_replaced_only_in_the_copy() {
    let cache = "__pycache__/a.cpython-312.pyc";
    let dir = upload(&["a.py", cache]);
    let (root, copy) = (
        dir.path().join("upload"),
        build(dir.path(), &output("cpython-312", &[0])).unwrap(),
    );
    assert_eq!(fs::read(copy.join(cache)).unwrap(), b"new");
    assert_eq!(fs::read(root.join(cache)).unwrap(), b"uploaded");
    let inode = |dir: &Path| dir.join("a.py").metadata().unwrap().ino();
    assert_eq!(inode(&copy), inode(&root));
}

#[test]
fn a_linked_cache_directory_is_not_followed() {
    let (dir, outside) = (upload(&["a.py"]), tempfile::tempdir().unwrap());
    symlink(outside.path(), dir.path().join("upload/__pycache__")).unwrap();
    build(dir.path(), &output("cpython-312", &[0])).unwrap();
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
}

#[test]
fn a_truncated_output_keeps_its_complete_records() {
    let (dir, whole) = (upload(&["a.py", "b.py"]), output("t", &[0, 1]));
    let copy = build(dir.path(), &whole[..whole.len() - 1]).unwrap();
    assert!(copy.join("__pycache__/a.t.pyc").exists());
    assert!(!copy.join("__pycache__/b.t.pyc").exists());
}

#[test]
fn a_compiled_directory_gets_no_copy() {
    let dir = upload(&["a.py"]);
    assert!(!build(dir.path(), &output("t", &[])).unwrap().exists());
}

#[test]
fn a_malformed_output_is_refused() {
    for output in [
        output("../t", &[0]),
        output("t", &[1]),
        output("t", &[0, 0]),
    ] {
        let error = build(upload(&["a.py"]).path(), &output).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
    }
}
