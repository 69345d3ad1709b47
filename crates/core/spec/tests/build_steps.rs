//! The instance specs of `RUN` instructions.

use prism_dockerfile::{BindMount, FileSource, RunMount, RunStep, SecretMount};
use prism_spec::{BuildRoot, InstanceSpec, RunInputs, parse_sandbox_wire};
use prism_types::named;

fn spec(mounts: Vec<RunMount>, network: bool) -> InstanceSpec {
    let sandbox = br#"{"network": ["example.com"], "secrets": ["unused"]}"#;
    let step = RunStep {
        command: vec!["make".into()],
        env: Vec::new(),
        proxy_env: Vec::new(),
        user: None,
        workdir: "/".into(),
        mounts,
        network,
    };
    let inputs = RunInputs {
        trees: vec![(
            FileSource::Context,
            BuildRoot {
                layers: vec!["context".into()],
                has_host_base: false,
            },
        )],
        secrets: [("id".to_owned(), "stored".to_owned())].into(),
        ..RunInputs::default()
    };
    InstanceSpec::for_build_step(&parse_sandbox_wire(sandbox).unwrap(), &step, &inputs).unwrap()
}

#[test]
fn network_none_removes_the_network_rules() {
    for network in [false, true] {
        let spec = spec(Vec::new(), network);
        assert_eq!(spec.attached.has_network(), network);
        assert!(!spec.is_service_member());
    }
}

#[test]
fn a_step_gets_only_the_secrets_that_it_mounts() {
    let secret = SecretMount {
        id: "id".into(),
        target: Some("/key".into()),
        env: None,
        mode: 0o400,
        uid: 7,
        gid: 8,
    };
    let spec = spec(vec![RunMount::Secret(secret)], true);
    let names = Vec::from_iter(spec.attached.secrets.iter().map(|it| it.name.as_str()));
    assert_eq!(names, ["stored"]);
    assert_eq!(spec.options.secret_access["/key"].owner, Some((7, 8)));
}

#[test]
fn a_stored_step_names_the_layers_that_it_binds() {
    let bind = BindMount {
        from: FileSource::Context,
        source: ".".into(),
        target: "/src".into(),
        writable: false,
    };
    let bytes = named::append(&spec(vec![RunMount::Bind(bind)], true), Vec::new()).unwrap();
    let decoded: InstanceSpec = named::decode(&bytes).unwrap();
    assert_eq!(
        decoded.build_step().unwrap().binds[0].tree.layers,
        ["context"]
    );
}
