//! Prepares the request of `up` and `plan`: reads the project, uploads its files and builds its images.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prism_api::{ApiRequest, BindMode, StackBinds, StackBody, routes};
use prism_compose::{LoadOptions, MAX_FILE_BYTES};
use prism_spec::StackEngine;
use prism_stack::{BuildInput, SecretBytes, SourceTree, StackInputs, TranslateOptions, stack_name};
use prism_types::{Reason, clean_path};

use super::args::ProjectArgs;
use super::git::GitProject;
use super::local_work::blocking;
use super::project::{LocalProject, typed_name};
use super::{binds, build, directory};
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
    let (engine, mode, select) = (args.engine, args.binds, args.select.clone());
    let (cluster, export_secrets) = (args.cluster.clone(), args.export_secrets.then_some(true));
    if let Some(source) = args.git.clone() {
        let (args, out) = (args.clone(), out.clone());
        let (name, body) =
            blocking(move || GitProject::new(&source, &args)?.into_body(&out)).await?;
        let (name, mut body) = (
            typed_name(&name)?,
            StackBody {
                engine,
                binds: mode,
                select,
                cluster,
                ..body
            },
        );
        locate_binds(&name, &mut body, server).await?;
        return Ok((name, body));
    }
    let project = LocalProject::load(args).await?;
    let (origin, directory, project) =
        blocking(move || Ok((project.origin()?, directory::describe(&project), project))).await?;
    let name = stack_name(&project.compose.name).to_string();
    if let Some(root) = project.directory.resolve(".")? {
        let warnings = crate::missing_script::stack_warnings(&project.compose, &root);
        warnings.iter().for_each(|it| out.note(it));
    }
    let inputs = prism_stack::inputs(&project.compose);
    let builds = selected_builds(args, &project, &inputs)?;
    let secrets = read_secrets(&project, &inputs)?;
    let mut body = StackBody {
        engine,
        files_base64: Some(encode_files(&project, &secrets)),
        trees: Some(BTreeMap::new()),
        binds: mode,
        directory,
        select,
        cluster,
        export_secrets,
        origin: Some(origin.into()),
        name_inferred: Some(project.is_name_inferred()),
        ..loader_fields(&project.compose.name, &project.options)
    };
    let located = locate_binds(&name, &mut body, server).await?;
    let trees = binds::upload_all(
        &inputs.binds,
        located.as_ref(),
        &project.directory,
        server,
        out,
    );
    body.trees = Some(trees.await?);
    // The server refuses builds for another cluster.
    if !builds.is_empty() && body.cluster.is_none() {
        let mounted = located.map(|it| it.mounted).unwrap_or_default();
        let deployed = server.client().call(routes::StackGet.at(&name)).await;
        let previous = deployed.ok().map(|stack| stack.engine);
        let engine = predict_engine(&project, &body, previous, mounted, &inputs.builds, secrets)?;
        let built = build::build_all(&name, &builds, engine, &project.directory, server, out);
        body.built_images = Some(built.await?);
    }
    Ok((name, body))
}

fn selected_builds(
    args: &ProjectArgs,
    project: &LocalProject,
    inputs: &StackInputs,
) -> Result<Vec<BuildInput>, Failure> {
    let mut builds = inputs.builds.clone();
    if let Some(select) = &args.select {
        let no_deps = select.no_deps == Some(true);
        let selected = prism_stack::select_services(&project.compose, &select.services, no_deps)
            .map_err(Failure::invalid)?;
        builds.retain(|it| selected.contains(&it.service));
    }
    Ok(builds)
}

/// Asks which binds need no upload. For an older server, removes the fields that it would refuse.
async fn locate_binds(
    name: &str,
    body: &mut StackBody,
    server: &Server,
) -> Result<Option<StackBinds>, Failure> {
    match server
        .client()
        .call(with_body(routes::StackBinds, name, body))
        .await
    {
        Err(error) if error.reason() == Some(Reason::NotFound) => {
            if body.binds.take() == Some(BindMode::Host) {
                return Err(Failure::from(error).next("older servers do not support --binds host"));
            }
            if body.cluster.is_some() {
                return Err(Failure::from(error).next("older servers do not support --cluster"));
            }
            if body.select.is_some() {
                return Err(Failure::from(error).next("older servers apply only whole stacks"));
            }
            (body.directory, body.origin, body.name_inferred) = (None, None, None);
            Ok(None)
        }
        result => result.map(Some).map_err(super::change::refusal),
    }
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
    previous: Option<StackEngine>,
    mounted: Vec<String>,
    builds: &[BuildInput],
    secrets: SecretFiles,
) -> Result<StackEngine, Failure> {
    // Neither the namespace nor the names of the images affect the choice of engine.
    let name = stack_name(&project.compose.name);
    let mut options = TranslateOptions::new(name.clone(), name);
    options.engine = body.engine;
    options.previous_engine = previous;
    options.rights = prism_types::Rights::ALL;
    options.secret_files = secrets;
    for (source, tree) in body.trees.iter().flatten() {
        let tree = SourceTree {
            digest: tree.digest.clone(),
            file: tree.file.clone(),
        };
        options.trees.insert(source.clone(), tree);
    }
    for source in mounted {
        options.host_binds.sources.entry(source).or_default().path = "/mounted".to_owned();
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

/// Builds a request that carries a stack, with time for the server to prepare it.
pub(super) fn with_body<R>(
    route: ApiRequest<StackBody, R>,
    name: &str,
    body: &StackBody,
) -> ApiRequest<StackBody, R> {
    const PREPARE_WAIT: Duration = Duration::from_secs(60);
    route.at(name).exact_json(body).extra_timeout(PREPARE_WAIT)
}
