//! Tests that load Compose text and translate it.

mod host_binds;
mod network;
mod selection;
mod services;
mod storage;
mod tuning;

use std::collections::BTreeMap;

use prism_compose::{ComposeProject, LoadOptions};
use prism_spec::WorkloadSpec;

use crate::{SourceTree, TranslateOptions, Translation, stack_name, translate};

/// Loads a file that has `services` from line 2, followed by the top-level keys in `rest`.
fn project(services: &[&str], rest: &str) -> ComposeProject {
    let text = format!("services:\n  {}\n{rest}\n", services.join("\n  "));
    let options = LoadOptions {
        default_name: "app".into(),
        env: [("TOKEN".into(), "pa$$word".into())].into(),
        ..LoadOptions::default()
    };
    prism_compose::load(
        &options,
        &mut BTreeMap::from([("compose.yaml".to_owned(), text)]),
    )
    .unwrap()
}

fn options() -> TranslateOptions {
    TranslateOptions::new(stack_name("app"), stack_name("default"))
}

fn upload(options: &mut TranslateOptions, source: &str, version: u8, file: Option<&str>) {
    let tree = SourceTree {
        digest: format!("{version:064x}"),
        file: file.map(str::to_owned),
    };
    options.trees.insert(source.to_owned(), tree);
}

fn stack(services: &[&str], rest: &str) -> Translation {
    translate(&project(services, rest), &options()).unwrap()
}

fn workloads(services: &[&str], rest: &str, options: &TranslateOptions) -> Vec<WorkloadSpec> {
    let services = translate(&project(services, rest), options)
        .unwrap()
        .spec
        .services;
    services
        .into_iter()
        .map(|service| service.workload)
        .collect()
}

fn single(keys: &str) -> Translation {
    stack(&[&format!("a: {{image: x, {keys}}}")], "")
}

fn workload(keys: &str) -> WorkloadSpec {
    single(keys).spec.services.remove(0).workload
}

/// The line and key of each refusal.
fn refused(services: &[&str], rest: &str) -> Vec<String> {
    let refusals = translate(&project(services, rest), &options()).unwrap_err();
    refusals
        .iter()
        .map(|note| format!("{} {}", note.location.line, note.key))
        .collect()
}

fn strings(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}
