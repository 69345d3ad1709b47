//! Turns a spec file and its attachments into an API request, with the parsers that the CLI uses.

use std::collections::{BTreeMap, BTreeSet};

use prism_api::Op;
use prism_spec::{
    Document, Manifest, Submission, TASK_DIR, UnresolvedJob, WireKind, WorkloadDraft, parse_file,
    parse_workload_draft, sandbox_to_wire,
};

use super::problem::Problem;
use super::request::SpecRequest;
use super::upload::SpecForm;
use super::{SPEC_NAME, compose};

const NEEDS_CLI: &str =
    "the dashboard cannot read directories on your machine; submit with prismctl";

pub(super) fn prepare(form: &mut SpecForm) -> Result<SpecRequest, Problem> {
    form.decode()?;
    if form.text.trim().is_empty() {
        return Err(Problem::new(
            "the spec is empty; paste one or choose a file",
        ));
    }
    // The first of these keys that the file has decides its type. `services` and `include` indicate a
    // Compose file, and come last because a job spec can also have `services`.
    let keys = [
        "job", "sweep", "sandbox", "workload", "agent", "pipeline", "services", "include",
    ];
    match keys.into_iter().find(|key| form.has_key(key)) {
        Some("workload") => workload(form),
        Some("agent") => Err(Problem::new(
            "the dashboard cannot start agents; use prismctl agent run",
        )),
        Some("pipeline") => Err(Problem::new(
            "the dashboard cannot start pipelines; use prismctl pipeline submit",
        )),
        Some("services" | "include") => compose::prepare(form),
        _ => match parse_file(SPEC_NAME, form.text.as_bytes())? {
            Document::Job(draft) | Document::Sweep(draft) => job(form, draft),
            Document::Sandbox(_, Some(_)) => Err(Problem::at_field(&form.text, "build", NEEDS_CLI)),
            Document::Sandbox(spec, None) => {
                refuse_unused(form, &BTreeSet::new())?;
                Ok(SpecRequest::new(
                    Op::SandboxCreate,
                    "/ui/sandboxes",
                    &sandbox_to_wire(&spec),
                ))
            }
        },
    }
}

fn job(form: &SpecForm, draft: UnresolvedJob) -> Result<SpecRequest, Problem> {
    let submission = resolve(form, draft)?;
    let body = submission.to_wire();
    Ok(
        match (submission.schedule.is_some(), submission.wire_kind()) {
            (true, _) => SpecRequest::new(Op::ScheduleApply, "/ui/schedules", &body)
                .named(submission.spec.name),
            (false, WireKind::Job) => SpecRequest::new(Op::JobSubmit, "/ui/jobs", &body),
            (false, WireKind::Sweep) => SpecRequest::new(Op::SweepSubmit, "/ui/sweeps", &body),
        },
    )
}

/// Builds the request for a workload. Unlike a job, a workload cannot list files in its spec, so the
/// attachments become a directory tree that is uploaded with the request.
fn workload(form: &SpecForm) -> Result<SpecRequest, Problem> {
    let WorkloadDraft { mut spec, inputs } = parse_workload_draft(SPEC_NAME, form.text.as_bytes())?;
    let mut inputs = resolve(form, inputs)?;
    let manifest = Manifest::of_files(std::mem::take(&mut inputs.spec.files))
        .map_err(|why| Problem::at_field(&form.text, "files", &why))?;
    if !manifest.entries.is_empty() {
        let tree = manifest.tree_at(TASK_DIR);
        inputs
            .blobs
            .insert(tree.sha256.clone(), manifest.to_bytes().into());
        inputs.spec.project.trees.insert(0, tree);
    }
    spec.set_inputs(&inputs.spec).map_err(Problem::new)?;
    let mut request = SpecRequest::new(Op::WorkloadApply, "/ui/workloads", &spec.to_request());
    request.contents = inputs.blobs;
    Ok(request.named(spec.name))
}

/// Fills in the files that the spec names from the attachments. Browsers send neither directories nor
/// file modes, so files are matched by base name, and scripts and ELF files become executable.
fn resolve(form: &SpecForm, draft: UnresolvedJob) -> Result<Submission, Problem> {
    let wanted = draft.required_files();
    let (mut contents, mut used) = (BTreeMap::new(), BTreeSet::new());
    for file in &wanted {
        let name = file.path.rsplit('/').next().unwrap_or_default();
        let problem =
            |why: &str| Problem::at_field(&form.text, &file.field, &format!("{} {why}", file.path));
        if !used.insert(name) {
            return Err(problem(
                "has the same name as another file; submit with prismctl",
            ));
        }
        let Some(content) = form.attachments.get(name) else {
            return Err(problem(
                "is not attached; attach it, or use prismctl for directories and patterns",
            ));
        };
        let is_program = content.starts_with(b"#!") || content.starts_with(b"\x7fELF");
        contents.insert(
            file.path.clone(),
            (if is_program { 0o755 } else { 0o644 }, content.to_vec()),
        );
    }
    let submission = draft.resolve(contents)?;
    let local = &submission.local;
    let directories = [
        ("build", local.build.is_some()),
        ("project", local.project.is_some()),
        (
            "python",
            !matches!(local.python.as_deref(), None | Some("none" | "false")),
        ),
        ("environments", !local.environments.is_empty()),
    ];
    if let Some((field, _)) = directories.into_iter().find(|(_, is_set)| *is_set) {
        return Err(Problem::at_field(&form.text, field, NEEDS_CLI));
    }
    refuse_unused(form, &used)?;
    Ok(submission)
}

fn refuse_unused(form: &SpecForm, used: &BTreeSet<&str>) -> Result<(), Problem> {
    match form
        .attachments
        .keys()
        .find(|name| !used.contains(name.as_str()))
    {
        Some(name) => Err(Problem::new(format!(
            "{name} is attached, but the spec does not list it in `script` or `files`"
        ))),
        None => Ok(()),
    }
}
