//! Builds an agent's spec from a file or a command line, and uploads its inputs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use prism_api::agent::Json;
use prism_api::{ApiRequest, Untyped};
use prism_spec::{AgentSpec, IsolationSpec, Submission, parse_agent_draft};
use prism_types::{Bytes, MilliCpu, Name};
use serde_json::{Value, json};

use crate::attach_args::AttachArgs;
use crate::exit::Failure;
use crate::missing_script::named_files;
use crate::model_args::ModelArgs;
use crate::output::CliOutput;
use crate::output::text::quoted;
use crate::script_file::Script;
use crate::server::Server;
use crate::verb::job::{command_field, files_field};
use crate::verb::sandbox::variable;
use crate::verb::workload::file::{SpecSource, upload_inputs};
use crate::verb::workload::wait::{LONG_POLL, TimeLimit};
use crate::{missing_files, spec_file};

/// An agent file, or a name with a command and its settings.
#[derive(Args, Debug)]
pub struct ProgramArgs {
    /// Agent file, a directory with agent.yaml, or - for standard input; with a command or --image, the agent's name
    #[arg(value_name = "FILE|NAME")]
    target: PathBuf,
    /// Agent name; overrides the name in the file
    #[arg(long)]
    name: Option<Name>,
    #[command(flatten)]
    flags: ProgramFlags,
}

/// A program's command and settings.
#[derive(Args, Debug)]
#[command(mut_arg("publish", |flag| flag.hide(true)))]
#[command(mut_arg("image_settings", |flag| flag.hide(true)))]
pub(super) struct ProgramFlags {
    /// Set an environment variable, overriding the file; NAME alone copies your value; may be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
    env: Vec<(String, String)>,
    /// Upload this file or directory, in addition to the files that the command names; may be repeated
    #[arg(long = "file", value_name = "PATH")]
    files: Vec<PathBuf>,
    /// Run in a copy of this directory, excluding paths in .gitignore
    #[arg(long, value_name = "DIR")]
    project: Option<String>,
    /// Python environment, by directory or name, or `none` [default: the active one]
    #[arg(long, value_name = "ENV")]
    python: Option<String>,
    /// Mount this host path or named volume; may be repeated
    #[arg(long = "volume", value_name = "PATH[:AT][:ro]")]
    volumes: Vec<String>,
    /// Container image to run in [default: host]
    #[arg(long)]
    image: Option<String>,
    /// CPUs, such as 2 or 500m
    #[arg(long)]
    cpu: Option<MilliCpu>,
    /// Memory, such as 4Gi
    #[arg(long)]
    memory: Option<Bytes>,
    /// Suspend the process after it has waited this long, or `never` [default: 5s]
    #[arg(long, value_name = "TIME")]
    idle_after: Option<String>,
    /// Keep a suspended process frozen for this long [default: 10m, or 0s with another --idle-after]
    #[arg(long, value_name = "TIME")]
    keep_warm: Option<String>,
    /// Run in a `sandbox`, or in a `microvm` with its own kernel [default: sandbox]
    #[arg(long, value_name = "LEVEL")]
    isolation: Option<String>,
    /// Do not save files that match this .gitignore pattern; may be repeated
    #[arg(long, value_name = "PATTERN")]
    ignore: Vec<String>,
    /// The spec's `rights`, such as '{"jobs": true}' [default: those of your token]
    #[arg(long, value_name = "JSON")]
    rights: Option<String>,
    #[command(flatten)]
    attached: AttachArgs,
    /// Program and arguments, or a quoted shell command
    #[arg(last = true)]
    command: Vec<String>,
}

/// A spec whose inputs are on the server.
pub(super) struct UploadedSpec {
    pub(super) name: String,
    pub(super) fields: BTreeMap<String, Json>,
    /// The connection for the agent's namespace.
    pub(super) server: Server,
    source: SpecSource,
    fit: bool,
    warning: Option<String>,
}

impl ProgramArgs {
    pub(super) async fn upload(&self, server: &Server) -> Result<UploadedSpec, Failure> {
        let name = self.name.as_ref();
        self.flags.upload(&self.target, name, server).await
    }
}

impl ProgramFlags {
    /// Whether the flags describe a program without a file.
    pub(super) fn has_command(&self) -> bool {
        !self.command.is_empty() || self.image.is_some()
    }

    /// Whether any flag is given.
    pub(super) fn has_settings(&self) -> Result<bool, Failure> {
        Ok(self.flag_fields()? != json!({})
            || !self.env.is_empty()
            || self.attached.queue
            || self.attached.models != ModelArgs::default())
    }

    /// `target` is an agent file, or the agent's name if there is a command.
    pub(super) async fn upload(
        &self,
        target: &Path,
        name: Option<&Name>,
        server: &Server,
    ) -> Result<UploadedSpec, Failure> {
        let (mut spec, mut inputs, mut source) = self.read(target)?;
        inputs.spec.env.extend(self.env.iter().cloned());
        let attached = &mut Arc::make_mut(&mut spec.program.instance).attached;
        let models = &self.attached.models;
        models.apply(attached, IsolationSpec::Sandbox, &inputs.spec.env)?;
        if spec.program.external && !attached.model_apis.is_empty() {
            return Err(Failure::usage(
                "Prism starts no process for an external agent; remove --model-api",
            ));
        }
        let warning = super::shadowed_sdk::warning(&inputs);
        let server = upload_inputs(&mut inputs, server).await?;
        spec.set_inputs(&inputs.spec).map_err(Failure::internal)?;
        let mut fields: BTreeMap<String, Json> = serde_json::from_str(&spec.to_request())
            .map_err(|e| Failure::internal(e.to_string()))?;
        let name = name.map_or_else(|| spec.name.to_string(), Name::to_string);
        fields.insert("agent".to_owned(), Json::of(&name));
        fields.insert("namespace".to_owned(), Json::of(&inputs.spec.namespace));
        source.image = fields
            .get("image")
            .and_then(|image| serde_json::from_str(image.as_str()).ok());
        Ok(UploadedSpec {
            name,
            fields,
            server,
            source,
            fit: !self.attached.queue,
            warning,
        })
    }

    fn read(&self, path: &Path) -> Result<(AgentSpec, Submission, SpecSource), Failure> {
        let mut flags = self.flag_fields()?;
        let target = path.to_string_lossy();
        if !self.has_command() {
            if Script::detect(path).is_some() {
                return Err(
                    Failure::usage(format!("{target} is a program, not an agent file")).next(
                        format!(
                            "give a name and a command: NAME -- INTERPRETER {}",
                            quoted(&target)
                        ),
                    ),
                );
            }
            if target != "-" && !path.exists() && target.parse::<Name>().is_ok() {
                return Err(Failure::usage(format!(
                    "there is no file {target}, and no command was given"
                ))
                .next(format!(
                    "put the command after the name: {target} -- python3 agent.py"
                )));
            }
            if let Some(field) = flags.as_object().and_then(|flags| flags.keys().next()) {
                return Err(Failure::usage(format!(
                    "this flag cannot be used with an agent file: set `{field}` in the file"
                )));
            }
            let (source, path, directory) = SpecSource::read(path, "agent.yaml")?;
            let draft = source.parse(parse_agent_draft)?;
            let inputs = spec_file::workload_inputs(draft.inputs, &directory, &path)?;
            return Ok((draft.spec, inputs, source));
        }
        flags["agent"] = json!(target);
        let source = SpecSource::inline(&flags);
        let draft = source.parse(parse_agent_draft)?;
        Ok((draft.spec, spec_file::inline_inputs(draft.inputs)?, source))
    }

    fn flag_fields(&self) -> Result<Value, Failure> {
        let mut spec = Value::Object(files_field(&self.files_to_upload())?);
        self.attached.lay_over(&mut spec)?;
        for (field, value) in [
            ("project", &self.project),
            ("python", &self.python),
            ("image", &self.image),
            ("idle_after", &self.idle_after),
            ("keep_warm", &self.keep_warm),
            ("isolation", &self.isolation),
        ] {
            if let Some(value) = value {
                spec[field] = json!(value);
            }
        }
        for (field, value) in [("cpu", json!(self.cpu)), ("memory", json!(self.memory))] {
            if !value.is_null() {
                spec["resources"][field] = value;
            }
        }
        if let Some(rights) = &self.rights {
            spec["rights"] = serde_json::from_str(rights)
                .map_err(|why| Failure::usage(format!("--rights is not JSON: {why}")))?;
        }
        if !self.ignore.is_empty() {
            spec["ignore"] = json!(self.ignore);
        }
        if !self.volumes.is_empty() {
            spec["volumes"] = json!(self.volumes);
        }
        if !self.command.is_empty() {
            spec["command"] = command_field(&self.command);
        }
        Ok(spec)
    }

    /// The `--file` arguments, and the files that the command names and nothing else provides.
    fn files_to_upload(&self) -> Vec<PathBuf> {
        let mounted = self
            .volumes
            .iter()
            .filter_map(|volume| volume.split(':').next())
            .map(Path::new);
        let provided: Vec<PathBuf> = self
            .files
            .iter()
            .map(PathBuf::as_path)
            .chain(mounted)
            .flat_map(std::path::absolute)
            .collect();
        let is_provided = |file: &String| {
            let path = std::path::absolute(file).unwrap_or_default();
            self.project.is_some()
                || provided.iter().any(|parent| path.starts_with(parent))
                || missing_files::enclosing_venv(Path::new("."), file).is_some()
        };
        let named = named_files(&self.command, Path::new("."))
            .into_iter()
            .filter(|file| !is_provided(file));
        self.files
            .iter()
            .cloned()
            .chain(named.map(PathBuf::from))
            .collect()
    }
}

impl UploadedSpec {
    pub(super) async fn send<R>(
        &self,
        route: ApiRequest<Untyped, R>,
        limit: TimeLimit,
        out: &CliOutput,
    ) -> Result<Value, Failure> {
        let request = route.at(&self.name).any_json(&self.fields);
        self.submit(request.untyped(), limit, out).await
    }

    /// Sends a request whose body contains the spec.
    pub(super) async fn submit(
        &self,
        request: ApiRequest,
        limit: TimeLimit,
        out: &CliOutput,
    ) -> Result<Value, Failure> {
        if let Some(warning) = &self.warning {
            out.note(warning);
        }
        let request = request.query("fit", self.fit).extra_timeout(LONG_POLL);
        let send = async || self.server.exchange(request.clone()).await;
        self.source.send(send, limit, &self.server, out).await
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ProgramArgs,
    }

    fn args(line: &str) -> ProgramFlags {
        Line::parse_from(line.split(' ')).args.flags
    }

    #[test]
    fn a_file_that_the_command_names_is_uploaded_once() {
        let files =
            |flags: &str| args(&format!("run a {flags} -- cat src/lib.rs")).files_to_upload();
        assert_eq!(files("--cpu 1"), [Path::new("src/lib.rs")]);
        assert_eq!(files("--file src"), [Path::new("src")]);
        assert!(files("--project .").is_empty());
    }

    #[test]
    fn a_flag_is_not_ignored_next_to_a_file() {
        let flags = args("run agent.yaml --memory 1Gi");
        let error = flags.read(Path::new("agent.yaml")).err().unwrap();
        assert!(error.message().contains("`resources`"), "{error}");
    }
}
