//! Binds that are mounted from a node, and the identity of projects.

use std::collections::BTreeMap;

use prism_spec::{HostSource, StackOrigin};
use prism_types::{Id, NodeId};

use super::{options, project, strings, workloads};
use crate::{TranslateOptions, relative_binds, retained_sources, translate};

const APP: &str = "a: {image: x, volumes: ['./data:/data', './src:/src:ro']}";

fn sources(version: &str) -> BTreeMap<String, HostSource> {
    let source = |(name, written): (&str, bool)| {
        let source = HostSource {
            path: format!("/srv/{name}"),
            written,
            version: (!written).then(|| version.to_owned()),
            inode: None,
        };
        (name.to_owned(), source)
    };
    [("data", true), ("src", false)].map(source).into()
}

fn mounted(version: &str) -> TranslateOptions {
    let mut options = options();
    options.host_binds.node = Some(NodeId(Id::new(1, 1)));
    options.host_binds.sources = sources(version);
    options
}

#[test]
fn a_mounted_bind_has_no_volume() {
    let all = workloads(&[APP], "", &mounted("1"));
    let attached = &all[0].instance.attached;
    assert!(attached.volumes.is_empty());
    assert_eq!(attached.paths[0].path, "/srv/data");
}

#[test]
fn a_mounted_bind_is_guarded_like_a_subpath() {
    let all = workloads(&[APP], "", &mounted("1"));
    assert_eq!(all[0].instance.replaceable_mounts(), ["/data", "/src"]);
}

#[test]
fn a_mounted_bind_pins_the_services_that_share_its_node() {
    for (rest, pins) in [("", [1, 1]), ("x-prism: {placement: any}", [1, 0])] {
        let all = workloads(&[APP, "b: {image: x}"], rest, &mounted("1"));
        let found = [0, 1].map(|n: usize| all[n].instance.attached.placement.constraints.len());
        assert_eq!(found, pins);
    }
}

#[test]
fn a_global_service_cannot_mount_the_directory() {
    let global = "a: {image: x, deploy: {mode: global}, volumes: ['./src:/src:ro']}";
    translate(&project(&[global], ""), &mounted("1")).unwrap_err();
}

#[test]
fn editing_a_read_only_source_changes_the_spec() {
    let [old, new] = ["1", "2"].map(|it| workloads(&[APP], "", &mounted(it)).remove(0).instance);
    assert_eq!(old.changed_fields(&new).len(), 1);
}

#[test]
fn another_directory_supplies_only_the_code_that_it_has() {
    let binds = relative_binds(&project(&[APP], ""));
    for (blank, retained) in [("data", &["data"][..]), ("src", &["data", "src"][..])] {
        let found = retained_sources(&binds, &sources("1"), &[blank.to_owned()].into());
        assert_eq!(Vec::from_iter(found.into_keys()), retained);
    }
}

fn origin(location: &str, repositories: &[&str], image: &str) -> StackOrigin {
    StackOrigin {
        locations: vec![location.to_owned()],
        repositories: strings(repositories),
        images: [("web".to_owned(), image.to_owned())].into(),
    }
}

#[test]
fn a_project_is_recognised_by_location_then_repository_then_services() {
    let stored = origin("a", &["one"], "nginx");
    for (project, owns) in [
        (origin("a", &["two"], "caddy"), true),
        (origin("b", &["one", "two"], "caddy"), true),
        (origin("b", &["two"], "nginx"), false),
        (origin("b", &[], "nginx"), true),
        (origin("b", &[], "caddy"), false),
    ] {
        assert_eq!(project.owns(Some(&stored), &["web"]), owns, "{project:?}");
    }
}

#[test]
fn a_stack_without_an_origin_needs_a_service_in_common() {
    let project = origin("a", &[], "nginx");
    assert!(project.owns(None, &["db", "web"]));
    assert!(!project.owns(None, &["db"]));
}

#[test]
fn an_import_for_a_docker_user_other_than_root_has_a_warning() {
    for (user, warns) in [("postgres", true), ("70:70", true), ("root:root", false)] {
        assert_eq!(crate::docker_import_warning(user, "/data").is_some(), warns);
    }
}

#[test]
fn a_changed_path_is_suspect_only_inside_a_writable_source() {
    for (name, is_suspect) in [("data/a", true), ("src/a", false), ("data", false)] {
        let mut stored = sources("1");
        stored.entry(name.to_owned()).or_default().path = format!("/srv/{name}");
        let mut found = stored.clone();
        found.get_mut(name).unwrap().path = "/elsewhere".to_owned();
        assert_eq!(
            crate::redirected_source(&stored, &found).is_some(),
            is_suspect
        );
    }
}
