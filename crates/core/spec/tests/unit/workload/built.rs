//! Workloads with the settings that only stacks have.

use std::sync::Arc;

use prism_spec::{
    ContentMount, ContentSource, DockerHostOptions, InstanceSpec, KindSpec, WorkloadSpec, limits,
};
use serde_json::json;

use super::file;

type SpecEdit = fn(&mut InstanceSpec);

fn built(edit: SpecEdit) -> WorkloadSpec {
    let text = "kind: docker\nreplicas: 1\npublish: 80\nvolumes: [{name: a, at: /app}]\nupdate: {max_surge: 2}";
    let mut spec = file(text).unwrap();
    edit(Arc::make_mut(&mut spec.instance));
    spec
}

fn mount(spec: &mut InstanceSpec, at: &str, bytes: usize) {
    spec.mounts.push(ContentMount {
        at: at.to_owned(),
        source: ContentSource::Text("x".repeat(bytes)),
        mode: None,
        uid: None,
        gid: None,
    });
}

fn host(spec: &mut InstanceSpec) -> &mut DockerHostOptions {
    match &mut spec.kind {
        KindSpec::Docker(docker) => &mut docker.host,
        _ => unreachable!(),
    }
}

fn sync(spec: &mut InstanceSpec) {
    spec.attached.volumes[0].sync = Some("a".repeat(64));
}

#[test]
fn stack_settings_are_valid_and_appear_in_plans() {
    let cases: [(SpecEdit, &str); 6] = [
        (|s| mount(s, "/app/a", 1), "mounts./app/a.content"),
        (sync, "volumes./app.content"),
        (|s| s.restart.on_unhealthy = true, "restart.on_unhealthy"),
        (|s| s.options.unlimited.cpu = true, "unlimited.cpu"),
        (
            |s| s.service.networks = [("a".into(), vec![])].into(),
            "networks.a",
        ),
        (|s| host(s).pid = true, "docker.pid"),
    ];
    for (edit, field) in cases {
        let (old, new) = (built(|_| {}), built(edit));
        assert_eq!(new.validate(), Ok(()));
        let changes = old.instance.changed_fields(&new.instance);
        assert_eq!(Vec::from_iter(changes.iter().map(|c| &c.field)), [field]);
    }
}

#[test]
fn validation_names_the_field() {
    let cases: [(SpecEdit, &str); 6] = [
        (|s| s.options.hostname = Some("a b".into()), "hostname"),
        (|s| mount(s, "/app", 1), "volumes"),
        (|s| mount(s, "/a/../b", 1), "volumes"),
        (|s| mount(s, "/a", limits::MOUNT_TEXT_MAX + 1), "volumes"),
        (
            |s| s.attached.volumes[0].subpath = Some("../b".into()),
            "volumes",
        ),
        (|s| host(s).network = true, "publish"),
    ];
    for (edit, field) in cases {
        assert_eq!(built(edit).validate().unwrap_err().field, field);
    }
}

#[test]
fn a_prefetch_includes_synced_trees() {
    let prefetch = built(sync).instance.for_prefetch();
    assert_eq!(prefetch.tree_digests(), ["a".repeat(64)]);
}

#[test]
fn extension_fields_keep_all_other_settings() {
    let mut spec = built(sync);
    spec.policy.one_shot = true;
    let mut expected = spec.clone();
    expected.policy.update.rollback = false;
    spec.apply_fields(&json!({"update": {"rollback": false}}))
        .unwrap();
    assert_eq!(spec, expected);
}

#[test]
fn scaling_replaces_the_default_replica_count() {
    let mut spec = built(sync);
    spec.apply_fields(&json!({"scale": {"min": 2, "max": 3, "cpu": 50}}))
        .unwrap();
    assert_eq!(spec.replicas, None);
}

#[test]
fn refused_extension_fields_change_nothing() {
    let mut spec = built(sync);
    for fields in [
        json!([]),
        json!({"privileged": true}),
        json!({"network": "none"}),
        json!({"update": {"max_unavailable": 0}}),
    ] {
        assert!(spec.apply_fields(&fields).is_err(), "{fields}");
        assert_eq!(spec, built(sync));
    }
}
