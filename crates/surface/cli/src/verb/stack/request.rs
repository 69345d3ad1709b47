//! Prepares the request of `up` and `plan`: reads the project, uploads its files and builds its images.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prism_api::StackBody;
use prism_compose::{LoadOptions, MAX_FILE_BYTES, clean_path};
use prism_spec::StackEngine;
use prism_stack::{BuildInput, SecretBytes, SourceTree, StackInputs, TranslateOptions, stack_name};

use super::args::ProjectArgs;
use super::git::GitProject;
use super::local_work::blocking;
use super::project::{LocalProject, typed_name};
use super::{binds, build};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

type SecretFiles = BTreeMap<String, SecretBytes>;

/// Returns the stack's name and the request's body.
pub(super) async fn prepare(
    args: &ProjectArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(String, StackBody), Failure> {
    let engine = args.engine;
    if let Some(source) = args.git.clone() {
        let (args, out) = (args.clone(), out.clone());
        let (name, body) =
            blocking(move || GitProject::new(&source, &args)?.into_body(&out)).await?;
        return Ok((typed_name(&name)?, StackBody { engine, ..body }));
    }
    let project = LocalProject::load(args).await?;
    let name = stack_name(&project.compose.name).to_string();
    let inputs = prism_stack::inputs(&project.compose);
    let secrets = read_secrets(&project, &inputs)?;
    let mut body = StackBody {
        engine,
        files_base64: Some(encode_files(&project, &secrets)),
        trees: Some(binds::upload_all(&inputs.binds, &project.directory, server, out).await?),
        ..loader_fields(&project.compose.name, &project.options)
    };
    if !inputs.builds.is_empty() {
        let engine = predict_engine(&project, &body, &inputs.builds, secrets)?;
        let built = build::build_all(
            &name,
            &inputs.builds,
            engine,
            &project.directory,
            server,
            out,
        );
        body.built_images = Some(built.await?);
    }
    Ok((name, body))
}

/// The fields with which the server repeats the client's load.
pub(super) fn loader_fields(project_name: &str, options: &LoadOptions) -> StackBody {
    let list = |items: &[String]| (!items.is_empty()).then(|| items.to_vec());
    StackBody {
        compose_files: list(&options.files),
        env_files: list(&options.env_files),
        profiles: list(&options.profiles),
        env: Some(options.env.clone()),
        project_name: Some(project_name.to_owned()),
        ..StackBody::default()
    }
}

/// Leaves out missing files, which the translation refuses with their line.
pub(super) fn read_secrets(
    project: &LocalProject,
    inputs: &StackInputs,
) -> Result<SecretFiles, Failure> {
    let mut secrets = SecretFiles::new();
    for path in &inputs.secret_files {
        if let Some(content) = project.directory.read_limited(path, MAX_FILE_BYTES)? {
            secrets.insert(path.clone(), SecretBytes(content));
        }
    }
    Ok(secrets)
}

pub(super) fn encode_files(
    project: &LocalProject,
    secrets: &SecretFiles,
) -> BTreeMap<String, String> {
    let loaded = project
        .files
        .iter()
        .map(|(path, content)| (path.clone(), content));
    let secrets = secrets
        .iter()
        .map(|(path, content)| match path.starts_with(['/', '~']) {
            true => (path.clone(), &content.0),
            false => (
                clean_path(&format!("{}/{path}", project.compose.directory)),
                &content.0,
            ),
        });
    loaded
        .chain(secrets)
        .map(|(path, content)| (path, STANDARD.encode(content)))
        .collect()
}

/// Translates the project as the server will, which also reports refusals before a long build.
fn predict_engine(
    project: &LocalProject,
    body: &StackBody,
    builds: &[BuildInput],
    secrets: SecretFiles,
) -> Result<StackEngine, Failure> {
    // Neither the namespace nor the names of the images affect the choice of engine.
    let name = stack_name(&project.compose.name);
    let mut options = TranslateOptions::new(name.clone(), name);
    options.engine = body.engine;
    options.host_access = true;
    options.secret_files = secrets;
    for (source, tree) in body.trees.iter().flatten() {
        let tree = SourceTree {
            digest: tree.digest.clone(),
            file: tree.file.clone(),
        };
        options.trees.insert(source.clone(), tree);
    }
    for build in builds {
        options
            .built_images
            .insert(build.service.clone(), "unbuilt".to_owned());
    }
    match prism_stack::translate(&project.compose, &options) {
        Ok(translation) => Ok(translation.spec.engine),
        Err(refusals) => {
            let lines: Vec<_> = refusals.iter().map(ToString::to_string).collect();
            Err(Failure::invalid(lines.join("\n")))
        }
    }
}
