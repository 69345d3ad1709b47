//! Real projects, if their directory is beside the repository.

#![expect(clippy::disallowed_methods, reason = "the test reads sample files")]

use std::path::{Path, PathBuf};

use prism_compose::{ComposeProject, LoadOptions, ProjectFiles};
use prism_spec::StackEngine;
use prism_stack::{SecretBytes, SourceTree, TranslateOptions, inputs, stack_name, translate};

struct ProjectDirectory(PathBuf);

impl ProjectFiles for ProjectDirectory {
    fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(std::fs::read(self.0.join(path)).ok())
    }
}

fn prepare(directory: &Path, name: &str, profile: &str) -> (ComposeProject, TranslateOptions) {
    let overrides = (1..9)
        .map(|n| format!("override-{n}.yaml"))
        .filter(|file| directory.join(file).exists());
    let load = LoadOptions {
        files: ["compose.yaml".to_owned()]
            .into_iter()
            .chain(overrides)
            .collect(),
        project_name: Some(name.into()),
        profiles: vec![profile.into()],
        ..LoadOptions::default()
    };
    let project = prism_compose::load(&load, &mut ProjectDirectory(directory.into())).unwrap();
    let inputs = inputs(&project);
    let mut options = TranslateOptions::new(stack_name("app"), stack_name("default"));
    options.rights = prism_types::Rights::ALL;
    options.built_images = inputs
        .builds
        .into_iter()
        .map(|build| (build.service, "built".into()))
        .collect();
    options.secret_files = inputs
        .secret_files
        .into_iter()
        .map(|path| (path, SecretBytes(vec![1])))
        .collect();
    for bind in inputs.binds.iter().filter(|bind| !bind.writable) {
        let tree = SourceTree {
            digest: "1".repeat(64),
            file: None,
        };
        options.trees.insert(bind.source.clone(), tree);
    }
    (project, options)
}

#[test]
fn real_projects_translate_for_both_engines() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/data/compose");
    let Ok(entries) = std::fs::read_dir(&corpus) else {
        prism_test_kit::skip_optional!("{} is absent", corpus.display());
    };
    let mut exceptions = Vec::new();
    for directory in entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.join("expected.json").exists())
    {
        let name = directory.file_name().unwrap().to_str().unwrap();
        for profile in ["none", "*"] {
            let (project, mut options) = prepare(&directory, name, profile);
            match translate(&project, &options) {
                Err(notes) => exceptions.extend(
                    notes
                        .iter()
                        .map(|note| format!("{name} {profile} {}", note.key)),
                ),
                Ok(first) => {
                    if first.spec.engine == StackEngine::Docker {
                        exceptions.push(format!("{name} {profile} docker"));
                    }
                    options.engine = Some(StackEngine::Docker);
                    let second = translate(&project, &options).unwrap();
                    for service in first.spec.services.iter().chain(&second.spec.services) {
                        service.workload.validate().unwrap();
                    }
                }
            }
        }
    }
    exceptions.sort();
    assert_eq!(
        exceptions,
        [
            "dockprom * docker",
            "dockprom none docker",
            "elk * services.setup.network_mode",
            "pihole * services.cloudflared.networks.dns-net.ipv4_address",
            "pihole none services.cloudflared.networks.dns-net.ipv4_address"
        ]
    );
}
