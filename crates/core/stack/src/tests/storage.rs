//! Volumes, binds, secrets, configs and placement.

use prism_spec::ContentSource;
use prism_types::Bytes;

use super::*;
use crate::SecretBytes;

/// One workload for each list of mounts.
fn mounting(lists: &[&str], rest: &str, options: &TranslateOptions) -> Vec<WorkloadSpec> {
    let lines: Vec<_> = lists
        .iter()
        .enumerate()
        .map(|(n, list)| format!("s{n}: {{image: x, volumes: [{list}]}}"))
        .collect();
    workloads(
        &lines.iter().map(String::as_str).collect::<Vec<_>>(),
        rest,
        options,
    )
}

/// Each volume as `NAME/SUBPATH AT`, without the name's hash.
fn volumes(spec: &WorkloadSpec) -> Vec<String> {
    let volumes = spec.instance.attached.volumes.iter();
    volumes
        .map(|v| {
            format!(
                "{}/{} {}",
                v.name.as_str().rsplit_once('-').unwrap().0,
                v.subpath.as_deref().unwrap_or(""),
                v.at
            )
        })
        .collect()
}

#[test]
fn volume_names_never_change() {
    let all = mounting(
        &["data:/a, ./data:/b, other:/c"],
        "volumes: {data: {}, other: {external: true}}",
        &options(),
    );
    let found: Vec<_> = all[0]
        .instance
        .attached
        .volumes
        .iter()
        .map(|v| (v.name.as_str(), v.size, v.no_copy))
        .collect();
    assert_eq!(
        found,
        [
            ("app-data-140887af", Some(Bytes(0)), false),
            ("app-data-f2b0e0a6", Some(Bytes(0)), true),
            ("other", None, false)
        ]
    );
}

#[test]
fn a_writable_file_stays_a_file() {
    let mut options = options();
    upload(&mut options, "../a.conf", 1, Some("a.conf"));
    let all = mounting(&["../a.conf:/etc/a"], "", &options);
    assert_eq!(volumes(&all[0]), ["app-a-conf/a.conf /etc/a"]);
    assert_eq!(all[0].instance.tree_digests().len(), 1);
}

#[test]
fn overlapping_binds_see_the_same_files() {
    let mut options = options();
    upload(&mut options, ".", 1, None);
    let all = mounting(
        &["./data/:/d", "./data/db:/d, ../up:/u", ".:/src:ro"],
        "",
        &options,
    );
    assert_eq!(volumes(&all[0]), ["app-data/ /d"]);
    assert_eq!(volumes(&all[1]), ["app-data/db /d", "app-up/ /u"]);
    assert_eq!(volumes(&all[2]), ["app-data/ /src/data"]);
    assert!(!all[2].instance.has_node_data());
}

#[test]
fn data_stays_in_its_volume_when_an_outer_bind_comes_or_goes() {
    let (alone, both) = (&["./data/db:/d"][..], &["./data/db:/d", "./data:/all"][..]);
    for (old, new) in [(alone, both), (both, alone)] {
        let mut options = options();
        let before = mounting(old, "", &options).remove(0);
        options
            .existing_volumes
            .insert(before.instance.attached.volumes[0].name.clone());
        assert_eq!(mounting(old, "", &options)[0], before);
        assert_eq!(mounting(new, "", &options)[0], before);
    }
}

#[test]
fn a_written_file_stays_in_its_volume_when_it_becomes_read_only() {
    let mut options = options();
    upload(&mut options, "app.db", 1, Some("app.db"));
    let volume = crate::bind_volume_name(&options.name, "app.db");
    options.existing_volumes.insert(volume.clone());
    let all = mounting(&["./app.db:/app.db:ro"], "", &options);
    assert_eq!(all[0].instance.attached.volumes[0].name, volume);
}

#[test]
fn a_changed_file_changes_only_the_service_that_mounts_it() {
    let mut options = options();
    upload(&mut options, "a.conf", 1, Some("a.conf"));
    let [old, new] = [2, 3].map(|version| {
        upload(&mut options, ".", version, None);
        mounting(&[".:/app", "./a.conf:/a:ro", "./db:/db"], "", &options)
    });
    assert_ne!(old[0], new[0]);
    assert_eq!(old[1..], new[1..]);
}

#[test]
fn time_zone_binds_do_not_demand_a_permission() {
    let result = single("volumes: [/etc/localtime:/etc/localtime, /etc/timezone:/etc/timezone:ro]");
    assert_eq!((result.permissions.len(), result.warnings.len()), (0, 2));
    assert_eq!(single("volumes: [/srv:/srv]").permissions.len(), 2);
}

#[test]
fn services_that_share_storage_share_a_node() {
    let lists = [
        "./a:/a",
        "./b:/b, /srv:/s",
        "./a:/a:ro, ./b:/b",
        "/srv/x:/x:ro",
        "./c:/c",
    ];
    let groups = |rest| -> Vec<_> {
        mounting(&lists, rest, &options())
            .into_iter()
            .map(|spec| spec.policy.colocate)
            .collect()
    };
    assert_eq!(groups(""), vec![Some(stack_name("app")); 5]);
    let any = groups("x-prism: {placement: any}");
    assert!(
        any[..4]
            .iter()
            .all(|group| group.is_some() && *group == any[0])
            && any[4].is_none()
    );
}

#[test]
fn different_nodes_need_placement_any() {
    let services = [
        "a: {image: x, x-prism: {constraints: {node.name: one}}}",
        "b: {image: x, deploy: {placement: {constraints: [node.hostname == two]}}}",
    ];
    assert_eq!(
        refused(&services, ""),
        ["3 services.b.deploy.placement.constraints"]
    );
    stack(&services, "x-prism: {placement: any}");
}

#[test]
fn secrets_are_literal_and_stay_out_of_the_spec() {
    let services = ["a: {image: x, secrets: [e, {source: f, target: g}, x]}"];
    let rest = "secrets: {e: {environment: TOKEN}, f: {file: ./f}, x: {external: true}}";
    assert_eq!(refused(&services, rest), ["3 secrets.f.file"]);
    let mut options = options();
    options
        .secret_files
        .insert("f".into(), SecretBytes(vec![0xff]));
    let result = translate(&project(&services, rest), &options).unwrap();
    assert_eq!(
        result.spec.secrets,
        ["stack.app.secret.e", "stack.app.secret.f"]
    );
    assert_eq!(result.secrets["stack.app.secret.e"].0, b"pa$$word");
    assert!(!format!("{result:?}").contains("pa$"));
    let used = &result.spec.services[0].workload.instance.attached.secrets;
    assert_eq!(
        (used[1].file.as_deref(), &*used[2].name),
        (Some("/run/secrets/g"), "x")
    );
}

#[test]
fn configs_come_from_text_variables_files_and_the_store() {
    let services = ["a: {image: x, configs: [{source: c, mode: 0440, uid: '7'}, e, f, x]}"];
    let rest = "configs: {c: {content: a$$b}, e: {environment: TOKEN}, f: {file: ./f}, x: {external: true}}";
    let mut options = options();
    upload(
        &mut options,
        &crate::inputs(&project(&services, rest)).binds[0].source,
        1,
        Some("f"),
    );
    let spec = workloads(&services, rest, &options).remove(0).instance;
    assert_eq!(
        (&*spec.mounts[0].at, spec.mounts[0].mode, spec.mounts[0].uid),
        ("/c", Some(0o440), Some(7))
    );
    assert_eq!(spec.mounts[0].source, ContentSource::Text("a$b".into()));
    assert_eq!(
        spec.mounts[1].source,
        ContentSource::Text("pa$$word".into())
    );
    assert_eq!(
        (spec.tree_digests().len(), spec.attached.secrets.len()),
        (1, 1)
    );
}

#[test]
fn each_replica_has_its_own_anonymous_volumes() {
    let spec = workload("scale: 2, volumes: [/b, /a]").instance;
    assert_eq!(spec.image_volumes(), ["/a", "/b"]);
    assert!(!spec.has_shared_writable_volume());
}

#[test]
fn an_anonymous_volume_covers_part_of_a_bind() {
    let spec = workload("volumes: ['.:/app', /app/modules]").instance;
    assert_eq!(spec.image_volumes(), ["/app/modules"]);
}

#[test]
fn a_secret_from_a_variable_takes_a_mode_and_an_owner() {
    let services = ["a: {image: x, secrets: [{source: e, mode: 0400, uid: '7'}]}"];
    let all = workloads(&services, "secrets: {e: {environment: TOKEN}}", &options());
    let access = all[0].instance.options.secret_access["/run/secrets/e"];
    assert_eq!((access.mode, access.owner), (0o400, Some((7, 0))));
}
