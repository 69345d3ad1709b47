//! Tests of the `outputs::walk` module.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use prism_objects::sha256_of;
use prism_spec::Manifest;
use prism_worker::internals::{InputMount, TaskDirs, collect_outputs, files_digest};
use tempfile::TempDir;

/// A task's directory with an empty `out`, an input with the file `w`, uploads, and a file of the host.
fn node() -> TempDir {
    let node = tempfile::tempdir().unwrap();
    for dir in [
        "work/out",
        "work/data",
        "input",
        "upload/code",
        "upload/rejects",
    ] {
        fs::create_dir_all(node.path().join(dir)).unwrap();
    }
    for file in ["input/w", "upload/code/config", "private"] {
        fs::write(node.path().join(file), file).unwrap();
    }
    node
}

fn collect(node: &Path) -> Manifest {
    collect_entry(node, "out")
}

fn collect_entry(node: &Path, wanted: &str) -> Manifest {
    let inputs = [InputMount {
        at: "/work/data".to_owned(),
        dir: node.join("input"),
    }];
    let store = |file: &Path| sha256_of(fs::File::open(file)?);
    let dirs = TaskDirs {
        root: &node.join("work"),
        inputs: &inputs,
        layers: &[node.join("upload")],
    };
    collect_outputs(dirs, &[wanted.to_owned()], 1 << 20, &store).unwrap()
}

fn paths(manifest: &Manifest) -> Vec<&str> {
    Vec::from_iter(manifest.entries.iter().map(|entry| entry.path.as_str()))
}

#[test]
fn an_empty_directory_is_an_output() {
    let node = node();
    let manifest = collect(node.path());
    assert_eq!(paths(&manifest), ["out"]);
    assert!(manifest.missing.is_empty());
    assert_eq!(files_digest(&manifest).unwrap(), None);

    fs::create_dir(node.path().join("work/out/logs")).unwrap();
    fs::write(node.path().join("work/out/a"), "a").unwrap();
    assert_eq!(paths(&collect(node.path())), ["out/a", "out/logs"]);
}

#[test]
fn a_link_into_an_input_is_saved_as_its_target() {
    let node = node();
    for (name, target) in [
        ("all", "/work/data"),
        ("one", "../data/w"),
        ("via", "all/w"),
    ] {
        symlink(target, node.path().join("work/out").join(name)).unwrap();
    }
    let manifest = collect(node.path());
    assert_eq!(paths(&manifest), ["out/all/w", "out/one", "out/via"]);
    assert_eq!(manifest.files().count(), 3);
}

#[test]
fn a_link_cannot_reach_the_host_through_an_input() {
    let node = node();
    symlink(node.path(), node.path().join("input/up")).unwrap();
    for (name, target) in [
        ("all", "../data"),
        ("a", "all/../private"),
        ("b", "../data/../../private"),
        ("c", "../data/up/private"),
        ("d", "all/up/private"),
    ] {
        symlink(target, node.path().join("work/out").join(name)).unwrap();
    }
    assert_eq!(paths(&collect(node.path())), ["out/all/w"]);
}

#[test]
fn a_link_to_an_uploaded_file_is_saved_unless_the_task_removed_the_file() {
    let node = node();
    symlink("../code/config", node.path().join("work/out/used")).unwrap();
    assert_eq!(paths(&collect(node.path())), ["out/used"]);

    fs::write(node.path().join("work/code"), "replaces the directory").unwrap();
    assert_eq!(collect(node.path()).files().count(), 0);
}

#[test]
fn a_link_cannot_reach_the_host_through_an_upload() {
    let node = node();
    symlink(node.path(), node.path().join("upload/up")).unwrap();
    symlink(node.path().join("private"), node.path().join("upload/file")).unwrap();
    for (name, target) in [
        ("a", "../up/private"),
        ("b", "../file"),
        ("c", "../../private"),
    ] {
        symlink(target, node.path().join("work/out").join(name)).unwrap();
    }
    assert_eq!(collect(node.path()).files().count(), 0);
}

#[test]
fn an_uploaded_directory_is_an_output_only_if_it_is_empty() {
    let node = node();
    let empty = collect_entry(node.path(), "rejects");
    assert_eq!(paths(&empty), ["rejects"]);
    assert!(empty.missing.is_empty());
    assert_eq!(collect_entry(node.path(), "code").missing, ["code"]);
}

#[test]
fn a_skipped_link_is_missing_only_if_it_is_a_listed_output() {
    let node = node();
    symlink("pruned", node.path().join("work/out/model")).unwrap();
    for (wanted, is_missing) in [("out/model", true), ("out", false), ("out/*", false)] {
        let missing = collect_entry(node.path(), wanted).missing;
        assert_eq!(missing.contains(&wanted.to_owned()), is_missing, "{wanted}");
    }
}
