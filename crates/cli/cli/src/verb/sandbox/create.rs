//! `sandbox create`: create a sandbox from flags or a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use prism_api::{CandidateView, SandboxCreate, SandboxView, routes};
use prism_spec::{Document, sandbox_to_wire};
use prism_types::{Bytes, FailureCause, InstanceState, MilliCpu, Name};
use serde_json::{Value, json};

use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, Table};
use crate::server::{Server, typed};
use crate::spec_file;
use crate::verb::token::duration_text;

/// Extra time allowed for a start on top of the request timeout, such as for unpacking a snapshot.
pub const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a sandbox may stay pending once nothing holds it.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Create a sandbox and wait for it to start.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl sandbox create
  prismctl sandbox create --name box --memory 1Gi --lifetime 2h
  prismctl sandbox create --snapshot ID
  prismctl sandbox create box.yaml

Prints the sandbox ID on standard output.")]
pub struct CreateArgs {
    /// Sandbox file in YAML, JSON or TOML; flags override its settings
    file: Option<PathBuf>,
    /// Sandbox name, unique among active sandboxes
    #[arg(long)]
    name: Option<Name>,
    /// Image: `host`, a loaded image or a registry reference [default: host]
    #[arg(long)]
    image: Option<String>,
    /// Start from this snapshot, by ID or name
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Boot a microVM from the snapshot's disk and ignore its saved memory
    #[arg(long)]
    cold_boot: bool,
    #[command(flatten)]
    pause: super::pause::PolicyArgs,
    /// Isolation mode; `microvm` gives the sandbox its own kernel [default: sandbox]
    #[arg(long, value_parser = ["sandbox", "microvm"])]
    isolation: Option<String>,
    /// Run the microVM on this monitor [default: the snapshot's, or the node's best]
    #[arg(long, value_parser = ["firecracker", "cloud-hypervisor", "qemu"])]
    monitor: Option<String>,
    /// Maximum number of processes and threads [default: 256]
    #[arg(long, value_name = "N")]
    pids: Option<u32>,
    /// CPU limit, such as 2 or 500m
    #[arg(long)]
    cpu: Option<MilliCpu>,
    /// Memory limit and reservation, such as 1Gi [default: a limit of 256Mi, with 64Mi reserved]
    #[arg(long)]
    memory: Option<Bytes>,
    /// Reserve only this much of the memory limit, such as 128Mi
    #[arg(long, value_name = "SIZE")]
    reserve_memory: Option<Bytes>,
    /// Disk space, such as 1Gi [default: at most 10Gi]
    #[arg(long)]
    disk: Option<Bytes>,
    /// Stop the sandbox after this time, such as 30m [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration_text)]
    lifetime: Option<String>,
    /// Mount this host file or directory in the sandbox; may be repeated
    #[arg(long = "volume", value_name = "PATH[:AT][:ro]")]
    volumes: Vec<String>,
    #[command(flatten)]
    env: super::env::EnvArgs,
    /// Add a label; may be repeated
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = pair)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    attached: crate::attach_args::AttachArgs,
    /// Return without waiting for the sandbox to start
    #[arg(long)]
    no_wait: bool,
}

/// Splits `NAME=VALUE` at the first `=`.
pub fn pair(s: &str) -> Result<(String, String), String> {
    match s.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

/// Creates the sandbox.
///
/// # Errors
/// Fails if the file is invalid, the server rejects the request or the sandbox cannot start.
pub async fn run(args: CreateArgs, server: &Server, out: &CliOutput) -> CliResult {
    let wait = !args.no_wait;
    let queue = args.attached.queue;
    let (fields, build) = read_file(&args)?;
    let mut body = body(
        fields,
        args,
        server.target().namespace.as_ref(),
        server.target().namespace_is_explicit,
    )?;
    server
        .check_spec_namespace(body["namespace"].as_str().unwrap_or("default"))
        .await?;
    if let Some(build) = build {
        let namespace = body["namespace"]
            .as_str()
            .unwrap_or("default")
            .parse::<Name>()
            .map_err(|e| Failure::invalid(e.to_string()))?;
        let image = crate::image_build::spec::run(&build, namespace, server).await?;
        body["image"] = json!(image);
    }
    let request = routes::SandboxCreate
        .query("wait", wait)
        .spec(&body)
        .extra_timeout(START_TIMEOUT)
        .untyped();
    let start = async {
        await_start(
            crate::verb::job::submit_if_schedulable(server, request, queue).await?,
            wait,
            server,
            out,
        )
        .await
    };
    crate::verb::image::with_progress(server, body["image"].as_str(), start).await
}

/// Prints why an allowance or the pressure on a node holds a sandbox, and waits for as long as it does. Returns the current sandbox.
async fn await_hold(
    mut response: Value,
    server: &Server,
    out: &CliOutput,
) -> Result<Value, Failure> {
    let mut view: SandboxView = typed(&response)?;
    let id = view.id.to_string();
    let mut last_held: Option<Instant> = None;
    while view.status == InstanceState::Pending {
        let explained = match server.call(routes::Explain.at(&id)).await {
            // The caller still has to print the ID.
            Err(_) if last_held.is_none() => break,
            result => result?,
        };
        let is_under_pressure = |it: &CandidateView| it.cause == Some(FailureCause::NodePressure);
        let pressure = explained.candidates.iter().any(is_under_pressure);
        let hold = explained.details["allowance"].as_str();
        let hold = hold.or(pressure.then_some(explained.summary.as_str()));
        if let Some(why) = hold
            && last_held.replace(Instant::now()).is_none()
        {
            out.note(&format!(
                "waiting: {why}\nto cancel, run: prismctl sandbox rm {id}"
            ));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        (view, response) = server.fetch(routes::SandboxGet.at(&id)).await?;
        if last_held.is_none_or(|at| at.elapsed() > PLACEMENT_TIMEOUT) && hold.is_none() {
            break;
        }
    }
    Ok(response)
}

/// Prints a starting sandbox. Fails if it has already ended or, with `wait`, does not reach the running state.
pub(super) async fn await_start(
    mut response: Value,
    wait: bool,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    if wait {
        response = await_hold(response, server, out).await?;
    }
    let mut view: SandboxView = typed(&response)?;
    let since = Instant::now();
    while wait && view.status == InstanceState::Starting && since.elapsed() < START_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(200)).await;
        (view, response) = server
            .fetch(routes::SandboxGet.at(view.id.to_string()))
            .await?;
    }
    if out.format == Format::Table {
        out.print(&format!("{}\n", view.id))?;
    } else {
        out.doc(&response, Table::fields)?;
    }
    if view.status.is_final() {
        let why = view
            .message
            .unwrap_or_else(|| "the server gave no reason".to_owned());
        let failure = Failure::internal(format!("sandbox {} could not start: {why}", view.id))
            .next(format!("prismctl explain {}", view.id));
        return Err(match view.reason {
            Some(reason) => failure.with_reason(reason, ""),
            None => failure,
        });
    }
    if view.status != InstanceState::Running && wait {
        let id = view.id.to_string();
        let why = match crate::verb::job::unschedulable_warning(&id, server).await {
            Some(why) => why,
            None => server.call(routes::Explain.at(&id)).await?.summary,
        };
        return Err(Failure::internal(format!(
            "sandbox {id} is pending, and nothing was started: {why}"
        ))
        .with_reason(prism_types::Reason::NoPlacement, "")
        .next(format!("remove it with: prismctl sandbox rm {id}")));
    }
    Ok(Exit::Ok)
}

/// Applies the flags for resources and isolation.
fn set_machine_fields(args: &CreateArgs, body: &mut Value) {
    let resources = [
        ("cpu", args.cpu.map(|v| json!(v))),
        ("memory", args.memory.map(|v| json!(v))),
        ("disk", args.disk.map(|v| json!(v))),
    ];
    for (name, value) in resources {
        if let Some(value) = value {
            body["resources"][name] = value;
        }
    }
    if let Some(memory) = args.reserve_memory {
        body["reserve"] = json!({"memory": memory});
    }
    if let Some(isolation) = &args.isolation {
        body["isolation"] = json!(isolation);
    }
    if let Some(monitor) = &args.monitor {
        body["monitor"] = json!(monitor);
    }
    args.pause.apply(body);
    if args.cold_boot {
        body["cold_boot"] = json!(true);
    }
}

/// Returns the file's fields and the build of its image.
fn read_file(args: &CreateArgs) -> Result<(Value, Option<Box<prism_spec::BuildSpec>>), Failure> {
    Ok(match &args.file {
        None => (json!({}), None),
        Some(path) if !path.exists() && path.to_string_lossy().parse::<Name>().is_ok() => {
            let name = path.display();
            return Err(Failure::file(format!("there is no file {name}"))
                .next(format!("prismctl sandbox create --name {name}")));
        }
        Some(path) => match spec_file::document(path)?.0 {
            Document::Sandbox(mut spec, mut build) => {
                if let Some(build) = &mut build {
                    crate::image_build::spec::locate(build, &path.with_file_name(""));
                }
                for volume in &mut spec.attached.paths {
                    volume.path =
                        crate::volumes::resolve_host_path(volume, &path.with_file_name(""))
                            .map_err(|why| {
                                Failure::file(format!("volumes: {}: {why}", volume.path))
                            })?;
                }
                // The flags override the file.
                let has_image = args.image.is_some() || args.snapshot.is_some();
                if has_image && build.take().is_some() {
                    spec.image = prism_spec::ImageRef::Host;
                }
                (sandbox_to_wire(&spec), build)
            }
            other => {
                let text = format!(
                    "{} defines a {}, not a sandbox",
                    path.display(),
                    other.noun()
                );
                return Err(Failure::invalid(text).next(format!("prismctl run {}", path.display())));
            }
        },
    })
}

/// Builds the request body from the file, with the flags overriding its fields.
fn body(
    mut body: Value,
    args: CreateArgs,
    namespace: Option<&Name>,
    is_explicit: bool,
) -> Result<Value, Failure> {
    set_machine_fields(&args, &mut body);
    // Only an explicit namespace overrides the file's. The context's does not.
    let from_file = body["namespace"].as_str().filter(|name| *name != "default");
    let namespace = namespace.filter(|_| is_explicit || from_file.is_none());
    let map = |pairs: Vec<(String, String)>| {
        Some(pairs.into_iter().collect::<BTreeMap<_, _>>()).filter(|m| !m.is_empty())
    };
    let flags = SandboxCreate {
        name: args.name.map(|n| n.to_string()),
        namespace: namespace.map(ToString::to_string),
        image: args.image,
        snapshot: args.snapshot,
        resources: None,
        pids: args.pids,
        env: map(args.env.read()?.into_iter().collect()),
        timeout: args.lifetime,
        labels: map(args.labels),
    };
    let flags = serde_json::to_value(flags).expect("wire types have only text keys");
    for (name, value) in flags.as_object().into_iter().flatten() {
        match (value, body.get_mut(name)) {
            (Value::Null, _) => {}
            (Value::Object(more), Some(Value::Object(from_file))) => from_file.extend(more.clone()),
            _ => body[name] = value.clone(),
        }
    }
    // Request no time limit explicitly: the server defaults to one hour, and `null` is not sent.
    if body.get("timeout").is_none_or(Value::is_null) {
        body["timeout"] = json!("0");
    }
    args.attached.lay_over(&mut body)?;
    args.attached.models.lay_over(&mut body)?;
    add_volumes(&args.volumes, &mut body)?;
    Ok(body)
}

/// Adds the `--volume` flags. Each replaces a volume of the file that has the same mount point.
fn add_volumes(flags: &[String], body: &mut Value) -> Result<(), Failure> {
    if flags.is_empty() {
        return Ok(());
    }
    let text = json!({"sandbox": "flags", "volumes": flags}).to_string();
    let parsed = prism_spec::parse_file("flags.json", text.as_bytes())
        .map_err(|e| Failure::usage(format!("--volume: {}", e.message)))?;
    let Document::Sandbox(mut spec, _) = parsed else {
        return Err(Failure::internal(
            "--volume was not parsed as a sandbox field",
        ));
    };
    let mut all = body["volumes"].as_array().cloned().unwrap_or_default();
    for volume in &mut spec.attached.paths {
        volume.path = crate::volumes::resolve_host_path(volume, Path::new("."))
            .map_err(|why| Failure::file(format!("--volume {}: {why}", volume.path)))?;
        all.retain(|other| other["at"] != volume.at.as_str());
        all.push(json!(volume));
    }
    body["volumes"] = Value::Array(all);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: CreateArgs,
    }

    #[test]
    fn flags_override_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("box.yaml");
        std::fs::write(&path, "sandbox: box\nresources: {cpu: 1, memory: 64Mi}\n").unwrap();
        let line = [
            "create",
            path.to_str().unwrap(),
            "--memory",
            "128Mi",
            "-e",
            "A=b=c",
            "--lifetime",
            "5m",
        ];
        let args = Line::try_parse_from(line).unwrap().args;
        let body = body(read_file(&args).unwrap().0, args, None, false).unwrap();
        assert_eq!(body["name"], "box");
        assert_eq!(body["resources"]["memory"], "128Mi");
        assert_eq!(body["resources"]["cpu"], "1");
        assert_eq!(body["env"]["A"], "b=c");
        assert_eq!(body["timeout"], "5m");
        let sent = |line: &[&str]| {
            let args = Line::try_parse_from(line).unwrap().args;
            super::body(read_file(&args).unwrap().0, args, None, false).unwrap()["timeout"].clone()
        };
        assert_eq!(sent(&["create"]), "0", "it lives until it is removed");
        for text in ["sandbox: box\n", "sandbox: box\ntimeout: null\n"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(sent(&["create", path.to_str().unwrap()]), "0", "{text}");
        }
        assert!(Line::try_parse_from(["create", "-e", "x"]).is_err());
        assert!(Line::try_parse_from(["create", "--lifetime", "soon"]).is_err());
    }
}
