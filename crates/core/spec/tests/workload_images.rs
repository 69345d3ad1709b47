//! How a workload's fields combine with the settings of its image.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{
    InstanceSpec, Manifest, WorkloadSpec, image_volume_name, is_image_volume_of,
    parse_workload_file,
};
use prism_types::{ImageConfig, ImageHealthCheck, Name, ResolvedImage, Resources, named};

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

fn database_image() -> ImageConfig {
    ImageConfig {
        entrypoint: words("entry"),
        cmd: words("serve"),
        user: Some("db".to_owned()),
        workdir: Some("/srv".to_owned()),
        stop_signal: Some("SIGINT".to_owned()),
        health: ImageHealthCheck::from_docker(&words("CMD ping"), 0, 0, 0, 0),
        volumes: words("/var/db/ /tmp /run/db /a/../proc /"),
    }
}

fn workload(extra: &str, config: ImageConfig) -> WorkloadSpec {
    let text = format!("workload: db\nimage: db\n{extra}\n");
    let mut spec = parse_workload_file("db.yaml", text.as_bytes()).unwrap();
    Arc::make_mut(&mut spec.instance).set_resolved_image(ResolvedImage {
        reference: format!("db@sha256:{}", "a".repeat(64)),
        local: false,
        config,
    });
    spec
}

pub(crate) fn database(extra: &str) -> InstanceSpec {
    Arc::unwrap_or_clone(workload(extra, database_image()).instance)
}

#[test]
fn the_command_follows_dockers_rules() {
    for (extra, expected) in [
        ("", "entry serve"),
        ("command: [a]", "entry a"),
        ("command: []", "entry"),
        ("args: [b]", "entry b"),
        ("command: [a]\nargs: [b]", "entry a b"),
        ("entrypoint: e", "e"),
        ("entrypoint: []\ncommand: [a]", "a"),
    ] {
        assert_eq!(database(extra).main_command(), words(expected), "{extra}");
    }
}

#[test]
fn the_image_supplies_unset_settings() {
    let spec = database("");
    assert_eq!((spec.user(), spec.workdir()), (Some("db"), Some("/srv")));
    assert_eq!(spec.stop_signal(), 2);
    assert!(spec.health_check().is_some());
}

#[test]
fn stated_settings_override_the_image() {
    let spec = database("user: 0\nworkdir: /a\nstop_signal: QUIT\nhealth: none");
    assert_eq!((spec.user(), spec.workdir()), (Some("0"), Some("/a")));
    assert_eq!((spec.stop_signal(), spec.health_check()), (3, None));
}

#[test]
fn uploaded_files_set_the_working_directory() {
    let mut spec = database("");
    spec.project
        .trees
        .push(Manifest::default().tree_at("/work"));
    assert_eq!(spec.workdir(), Some("/work"));
}

#[test]
fn an_init_is_added_unless_the_program_is_one() {
    for (extra, expected) in [
        ("", true),
        ("init: false", false),
        ("entrypoint: /init", false),
        ("entrypoint: /usr/bin/tini", false),
        ("entrypoint: /app/init", true),
        ("entrypoint: tini\ninit: true", true),
    ] {
        assert_eq!(database(extra).wants_init(), expected, "{extra}");
    }
}

#[test]
fn a_container_with_a_program_is_not_a_sandbox() {
    let spec = database("");
    assert_eq!((spec.to_sandbox(), spec.required_kind()), (None, "process"));
}

#[test]
fn only_uncovered_data_paths_get_image_volumes() {
    assert_eq!(
        database("volumes: ['/a:/var/d']").image_volumes(),
        ["/var/db"]
    );
    for extra in ["volumes: ['/a:/var']", "image_volumes: false"] {
        assert!(database(extra).image_volumes().is_empty(), "{extra}");
    }
}

#[test]
fn an_image_volume_rules_out_an_update_without_a_gap() {
    let spec = workload("update: {max_unavailable: 0}", database_image());
    assert!(spec.check_resolved().unwrap_err().contains("volume"));
}

#[test]
fn an_image_without_a_command_is_refused() {
    let spec = workload("", ImageConfig::default());
    assert!(spec.check_resolved().unwrap_err().contains("`command`"));
}

#[test]
fn an_image_volume_belongs_to_one_workload_slot_and_path() {
    let owners =
        ["a", "a-1", &"a".repeat(62), &"a".repeat(63)].map(|name| name.parse::<Name>().unwrap());
    let mut seen = BTreeSet::new();
    for owner in &owners {
        for (slot, path) in [(1, "/a/b"), (1, "/a-b"), (u32::MAX, "/a/b")] {
            let name = image_volume_name(owner, slot, path);
            for other in &owners {
                assert_eq!(is_image_volume_of(other, name.as_str()), other == owner);
            }
            assert!(seen.insert(name));
        }
    }
}

#[test]
fn a_hook_runs_its_command_once_in_the_pinned_image() {
    let hook = database("args: [a]\npublish: [80]").for_hook(&words("migrate up"));
    assert_eq!(hook.main_command(), ["migrate", "up"]);
    assert!(hook.image().digest().is_some());
    assert!(hook.health_check().is_none() && hook.attached.publish.is_empty());
    assert!(!hook.restart.allows_restart(true, 0));
}

#[test]
fn a_prefetch_fits_beside_the_running_instance() {
    let spec = database("publish: [80]\nvolumes: [/a]").for_prefetch();
    assert!(spec.fetch_only && !spec.is_exclusive());
    assert_eq!(spec.reserves(), Resources::default());
}

#[test]
fn a_resolved_spec_survives_encoding() {
    let spec = database("");
    let bytes = named::append(&spec, Vec::new()).unwrap();
    assert_eq!(named::decode::<InstanceSpec>(&bytes).unwrap(), spec);
}
