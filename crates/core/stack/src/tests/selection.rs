//! Tests the selection of services, and one-off containers.

use super::{project, strings, workload};
use crate::{OneOffRun, select_services, stack_name};

#[test]
fn a_selection_includes_indirect_dependencies() {
    let services = [
        "a: {image: x, depends_on: [b]}",
        "b: {image: x, links: [c]}",
        "c: {image: x}",
        "d: {image: x, depends_on: [a]}",
    ];
    let project = project(&services, "");
    let select = |name: &str, no_deps| {
        select_services(&project, &strings(&[name]), no_deps).map(Vec::from_iter)
    };
    assert_eq!(select("a", false).unwrap(), ["a", "b", "c"]);
    assert_eq!(select("a", true).unwrap(), ["a"]);
    assert!(select("e", false).unwrap_err().contains("no service e"));
}

#[test]
fn a_one_off_command_follows_the_entrypoint() {
    let service = workload("entrypoint: [enter], command: [serve]");
    for (entrypoint, command, expected) in [
        (None, None, "enter serve"),
        (None, Some("test"), "enter test"),
        (Some("sh"), None, "sh"),
    ] {
        let run = OneOffRun {
            name: "a-run-1".into(),
            entrypoint: entrypoint.map(|word| strings(&[word])),
            command: command.map(|word| strings(&[word])),
            ..OneOffRun::default()
        };
        let derived = run.derive(&stack_name("app"), &service).unwrap().workload;
        let argv = derived.instance.program().unwrap().command.clone().unwrap();
        assert_eq!(argv.join(" "), expected);
    }
}

#[test]
fn a_one_off_receives_none_of_the_services_traffic() {
    let service =
        workload("command: [serve], ports: ['8080:80'], networks: {default: {aliases: [www]}}");
    let run = OneOffRun {
        name: "a-run-1".into(),
        ..OneOffRun::default()
    };
    let derived = run.derive(&stack_name("app"), &service).unwrap().workload;
    let member = &derived.instance.service;
    assert!(!derived.policy.is_exposed());
    assert!(member.networks.values().all(Vec::is_empty));
    assert_eq!(member.stack.as_ref().unwrap().service, "a-run-1");
}
