//! Tests of the `build` field.

use std::collections::{BTreeMap, BTreeSet};

use prism_spec::{
    Document, ImageRef, parse_agent_draft, parse_file, parse_workload_draft, parse_workload_request,
};

#[test]
fn every_kind_names_its_image_after_itself() {
    for (text, image) in [
        ("job: a", "a:job"),
        ("job: a\nimage: b", "b"),
        ("sweep: a\ncommand: x\nspace: {k: [1]}", "a:sweep"),
        ("sandbox: a", "a:sandbox"),
    ] {
        let build = match parse_file("a.yaml", format!("{text}\nbuild: .").as_bytes()).unwrap() {
            Document::Sandbox(_, build) => build,
            job => job.resolve(BTreeMap::new()).unwrap().local.build,
        };
        assert_eq!(build.unwrap().image, image);
    }
    let agent = parse_agent_draft("a.yaml", b"agent: a\nbuild: .").unwrap();
    assert_eq!(agent.spec.program.instance.written_image(), Some("a:agent"));
}

#[test]
fn a_workload_runs_the_image_that_was_built() {
    for kind in ["container", "docker", "microvm"] {
        let text = format!("workload: a\nkind: {kind}\nbuild: {{args: {{V: 1}}}}");
        let mut draft = parse_workload_draft("a.yaml", text.as_bytes()).unwrap();
        let mut inputs = draft.inputs.resolve(BTreeMap::new()).unwrap();
        assert_eq!(inputs.local.build.take().unwrap().args["V"], "1");
        inputs.spec.image = ImageRef::Named("built".to_owned());
        draft.spec.set_inputs(&inputs.spec).unwrap();
        assert_eq!(draft.spec.to_request()["image"], "built");
    }
}

#[test]
fn a_build_that_would_be_ignored_is_refused() {
    for field in ["image: host", "kind: process", "kind: vm"] {
        let text = format!("workload: a\nbuild: .\ncommand: x\n{field}");
        assert!(
            parse_workload_draft("a.yaml", text.as_bytes()).is_err(),
            "{field}"
        );
    }
    let error = parse_workload_request(br#"{"workload": "a", "build": "."}"#, &BTreeSet::new())
        .unwrap_err();
    assert!(error.to_string().contains("/builds"));
}
