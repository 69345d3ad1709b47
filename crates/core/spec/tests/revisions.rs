//! Which differences between specs need a new revision.

use prism_spec::{ImageRef, InstanceSpec, Manifest, ManifestEntry};
use prism_types::TimeMs;

use crate::workload_images::database;

fn changes(old: &InstanceSpec, new: &InstanceSpec) -> Vec<String> {
    let changes = old.changed_fields(new);
    assert_eq!(old.same_meaning(new), changes.is_empty());
    changes.into_iter().map(|change| change.field).collect()
}

#[test]
fn order_sizes_and_policy_do_not_count() {
    for (old, new) in [
        ("publish: [1, 2]", "publish: [2, 1]"),
        ("secrets: [a, b]", "secrets: [b, a]"),
        ("volumes: [/a, /b]", "volumes: [/b, /a]"),
        (
            "volumes: [{name: a, size: 1Gi, keep: true}]",
            "volumes: [{name: a, size: 2Gi, keep: true}]",
        ),
        ("", "replicas: 5\npriority: 1\nupdate: {max_surge: 3}"),
    ] {
        assert!(changes(&database(old), &database(new)).is_empty(), "{new}");
    }
}

/// Revisions store these values, so changing one would restart unchanged workloads.
#[test]
fn the_stored_defaults_are_stable() {
    let stated = database("pids: 4096\nresources: {memory: 256Mi, disk: 0}\nrestart: always");
    assert!(changes(&database(""), &stated).is_empty());
    assert_eq!(stated.resources.cpu.0, 1_000);
}

#[test]
fn a_change_has_the_old_and_the_new_value() {
    let found = database("env: {A: 1}").changed_fields(&database("env: {A: 2, B: 3}"));
    let found: Vec<_> = found
        .iter()
        .map(|c| (c.field.as_str(), c.from.as_deref(), c.to.as_deref()))
        .collect();
    assert_eq!(
        found,
        [("env.A", Some("1"), Some("2")), ("env.B", None, Some("3"))]
    );
}

#[test]
fn another_digest_for_the_same_tag_counts() {
    let mut new = database("");
    new.resolved.image = Some(ImageRef::Named(format!("db@sha256:{}", "b".repeat(64))));
    assert_eq!(changes(&database(""), &new), ["image.digest"]);
}

#[test]
fn another_secret_version_counts() {
    let at = |time: u64| {
        let mut spec = database("secrets: [key]");
        spec.resolved.secret_versions = [("key".to_owned(), TimeMs(time))].into();
        spec
    };
    assert_eq!(changes(&at(1), &at(2)), ["secrets.key"]);
}

#[test]
fn file_contents_count_but_file_times_do_not() {
    let with_file = |digit: &str, time: u64| {
        let mut manifest = Manifest::default();
        manifest.entries.push(ManifestEntry {
            path: "a.conf".to_owned(),
            sha256: Some(digit.repeat(64)),
            modified: TimeMs(time),
            ..ManifestEntry::default()
        });
        let mut spec = database("");
        spec.project.trees.push(manifest.tree_at("/work"));
        spec
    };
    let old = with_file("a", 1);
    assert!(changes(&old, &with_file("a", 2)).is_empty());
    assert_eq!(changes(&old, &with_file("b", 1)), ["files./work"]);
}
