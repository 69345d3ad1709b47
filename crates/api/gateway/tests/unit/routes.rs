//! The registration of handlers, and the dependencies between the subjects in `routes`.

use std::fs;
use std::path::Path;

use prism_api::ROUTES;
use prism_gateway::internals::handler_count;

/// A subject may use only those of its own tier and of earlier ones.
const TIERS: [&[&str]; 4] = [
    &[
        "admission",
        "contents",
        "events",
        "images",
        "in_use",
        "secrets",
        "volumes",
    ],
    &["jobs"],
    &["agents", "logs", "models", "sandboxes", "workloads"],
    &["access", "cluster", "nodes"],
];

#[test]
fn every_route_has_one_handler() {
    let config = prism_gateway_kit::config();
    for route in ROUTES {
        assert_eq!(handler_count(&config, route.op), 1, "{:?}", route.op);
    }
}

#[test]
fn dependencies_between_subjects_point_one_way() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for shared in ["handler", "listener", "middleware", "service"] {
        assert_unused(&source.join(shared), &TIERS.concat());
    }
    for entry in fs::read_dir(source.join("routes")).unwrap() {
        let path = entry.unwrap().path();
        let subject = path.file_stem().unwrap().to_str().unwrap();
        match TIERS.iter().position(|tier| tier.contains(&subject)) {
            Some(tier) => assert_unused(&path, &TIERS[tier + 1..].concat()),
            None => assert_eq!(subject, "mod", "add the subject to a tier"),
        }
    }
}

fn assert_unused(path: &Path, subjects: &[&str]) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            assert_unused(&entry.unwrap().path(), subjects);
        }
        return;
    }
    let text = fs::read_to_string(path).unwrap();
    for rest in text.split("crate::routes::").skip(1) {
        let mut names = match rest.strip_prefix('{') {
            Some(list) => list.split_once("};").unwrap().0.split(',').collect(),
            None => vec![rest],
        };
        for name in &mut names {
            let is_end = |c: char| !c.is_ascii_lowercase() && c != '_';
            *name = name.trim_start().split(is_end).next().unwrap();
        }
        let used = names.iter().find(|name| subjects.contains(name));
        assert_eq!(used, None, "{} uses a later tier", path.display());
    }
}
