//! `explain`: describe the state of a job, task, sandbox or node, or print an error page. Error pages need no
//! server.

use clap::Args;
use prism_api::{ExplainView, routes};
use prism_types::{FailureCause, Reason, TimeMs};
use serde_json::json;

use crate::environment::print_failure_hints;
use crate::error_pages;
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Column, Format, Table, human, text};
use crate::server::{Server, typed};

const PIPELINE_PREFIX: &str = "pipeline/";

/// Explain the state of a job, task, pipeline, sandbox, workload or node, or an error code.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl explain 01k8z3v6m0000000000000000a      # why is this job waiting?
  prismctl explain 01k8z3v6m0000000000000000a.3    # explain its task 3
  prismctl explain pipeline/digits                 # why did each stage run?
  prismctl explain PRISM-T003                      # what does this code mean?
  prismctl explain out_of_memory                   # look up a code by name")]
pub struct ExplainArgs {
    /// Job, task (JOB.INDEX), pipeline, sandbox, workload, node, error code (PRISM-T003) or error name (out_of_memory)
    subject: String,
}

impl ExplainArgs {
    /// The subject without its `.INDEX` task suffix.
    pub fn job(&self) -> &str {
        let task = self.subject.rsplit_once('.');
        task.map_or(&self.subject, |(job, _)| job)
    }

    /// The subject as a pipeline, and whether it can only be one.
    pub fn pipeline(&self) -> (String, bool) {
        let name = self.subject.strip_prefix(PIPELINE_PREFIX);
        (name.unwrap_or(&self.subject).to_owned(), name.is_some())
    }

    /// Makes the subject select only a pipeline.
    pub fn limited_to_pipelines(self) -> Self {
        let subject = format!("{PIPELINE_PREFIX}{}", self.pipeline().0);
        Self { subject }
    }

    /// Prints the page for an error code. Returns `None` if the subject must be looked up on a server.
    pub fn page(&self, out: &CliOutput) -> Option<CliResult> {
        if let Some((code, page)) = error_pages::find(&self.subject) {
            let printed = match out.format {
                Format::Table => match out.width() {
                    Some(columns) => out.print(&text::wrap_markdown(
                        &error_pages::plain_links(page),
                        columns,
                    )),
                    None => out.print(&error_pages::plain_links(page)),
                },
                _ => out.doc(&json!({"code": code, "page": page}), Table::fields),
            };
            return Some(printed.map(|()| Exit::Ok));
        }
        error_pages::looks_like_code(&self.subject).then(|| {
            let suggestion = error_pages::suggest(&self.subject)
                .map_or(String::new(), |n| format!("; did you mean {n}?"));
            Err(
                Failure::usage(format!("there is no code {}{suggestion}", self.subject))
                    .next("see docs/reference/errors.md for all codes, or use a name such as out_of_memory"),
            )
        })
    }
}

/// The error code that explains why the subject cannot be scheduled now, if it cannot.
fn unschedulable_code(e: &ExplainView) -> Option<&'static str> {
    let fits_nowhere = !e.candidates.is_empty() && e.candidates.iter().all(|c| !c.fits);
    let can_run_elsewhere = e.cluster.is_some() || e.pools.iter().flatten().any(|pool| pool.fits);
    (fits_nowhere && !can_run_elsewhere).then(|| {
        let is_under_pressure =
            |c: &prism_api::CandidateView| c.cause == Some(FailureCause::NodePressure);
        if e.candidates.iter().all(is_under_pressure) {
            Reason::Pressure.as_code()
        } else {
            Reason::NoPlacement.as_code()
        }
    })
}

/// The summary of a waiting job as one line, with the state of its pools and cluster.
pub fn one_line(e: ExplainView) -> String {
    let pools = e.pools.into_iter().flatten().filter(|pool| pool.fits);
    let pools = pools.map(|pool| format!("; pool {}: {}", pool.pool, pool.reason));
    let cluster = e.cluster.map(|text| format!(". {text}"));
    text::escape(
        &[e.summary]
            .into_iter()
            .chain(pools)
            .chain(cluster)
            .collect::<String>(),
    )
}

/// Builds the table with the subject's kind, owner, status and reason.
fn summary_table(e: &ExplainView) -> Table {
    let mut t = Table::fields();
    t.row([e.kind.as_str(), &e.subject]);
    if let Some(owner) = e.details["owner"].as_str() {
        t.row(["owner", owner]);
    }
    t.row(["status", &e.status]);
    t.row(["why", &text::expand_tabs(&e.summary)]);
    if let Some(cluster) = &e.cluster {
        t.row(["cluster", cluster]);
    }
    for pool in e.pools.iter().flatten() {
        t.row([&format!("pool {}", pool.pool), &pool.reason]);
    }
    let earlier = typed::<Vec<prism_api::AttemptView>>(&e.details["earlier_attempts"]);
    for attempt in earlier.unwrap_or_default() {
        let label = format!("attempt {}", attempt.attempt);
        let cause = format!("on {}: {}", attempt.node, attempt.message);
        t.row([label.as_str(), cause.as_str()]);
    }
    t
}

/// The first sandbox problem that a node reports.
pub fn sandbox_failure(node: &prism_api::NodeView) -> Option<String> {
    let problem = node.facts.as_ref()?.sandbox.first()?;
    Some(format!(
        "node {} reports a problem with {problem}",
        node.name
    ))
}

/// Prints details from the first few rejected nodes, because the scheduler only knows that they do not fit.
async fn note_causes(e: &ExplainView, server: &Server, out: &CliOutput) {
    const NODES_MAX: usize = 3;
    if e.candidates.iter().any(|c| c.fits) {
        return;
    }
    for c in e.candidates.iter().take(NODES_MAX) {
        let Ok(node) = server.client().call(routes::NodeGet.at(&c.node)).await else {
            continue;
        };
        let has_pressure = c.cause == Some(FailureCause::NodePressure);
        if c.cause == Some(FailureCause::SandboxUnavailable) {
            if let Some(cause) = sandbox_failure(&node) {
                out.note(&cause);
            }
        } else if let Some(r) = node.readings.filter(|_| has_pressure) {
            let format_usage = |used: Option<u64>, all: Option<u64>| {
                let [used, all] = [used, all].map(|n| human::size(n.unwrap_or(0)));
                format!("{used} of {all}")
            };
            out.note(&format!(
                "node {} uses {} of memory and {} of disk",
                node.name,
                format_usage(r.memory_used, r.memory_total),
                format_usage(r.disk_used, r.disk_total)
            ));
        }
    }
}

/// Notes local files that a failed job could not find.
async fn note_missing_files(job: &str, server: &Server, out: &CliOutput) {
    let Ok(view) = server.call(routes::JobGet.at(job)).await else {
        return;
    };
    if let Some(Ok(spec)) = view.spec.map(serde_json::from_value) {
        print_failure_hints(server, job, &spec, &Origin::unknown(), out).await;
    }
}

fn has_gpu_terms(candidate: &prism_api::CandidateView) -> bool {
    let mut terms = candidate.score_terms.iter().flatten();
    terms.any(|term| matches!(term.name.as_str(), "strand" | "fragment"))
}

fn candidates_table(candidates: &[prism_api::CandidateView]) -> Table {
    let mut t = Table::new([
        ("node", Column::Cut),
        ("fits", Column::Whole),
        ("score", Column::Right),
        ("terms", Column::IfUsed),
        ("why not", Column::Cut),
    ]);
    for c in candidates {
        let terms = c.score_terms.iter().flatten();
        let terms = terms.filter(|term| term.value.abs() >= 0.005);
        let terms: Vec<_> = terms
            .map(|term| format!("{} {:.2}", term.name, term.value))
            .collect();
        t.row([
            c.node.clone(),
            if c.fits { "yes" } else { "no" }.to_owned(),
            c.score.map_or(String::new(), |s| format!("{s:.3}")),
            terms.join(", "),
            c.reason.clone().unwrap_or_default(),
        ]);
    }
    t
}

/// Requests an explanation from the server and prints it.
pub async fn run(args: &ExplainArgs, server: &Server, out: &CliOutput) -> CliResult {
    let (name, is_pipeline) = args.pipeline();
    let explain_pipeline = || Box::pin(super::pipeline::explain(&name, server, out));
    if is_pipeline {
        return explain_pipeline().await;
    }
    match explain_subject(args, server, out).await {
        Err(unknown) if unknown.reason() == Some(Reason::NotFound) => {
            let refusal = |e: Failure| if e.reason().is_some() { unknown } else { e };
            explain_pipeline().await.map_err(refusal)
        }
        explained => explained,
    }
}

async fn explain_subject(args: &ExplainArgs, server: &Server, out: &CliOutput) -> CliResult {
    if out.format != Format::Table {
        out.doc(&server.explain_json(&args.subject).await?, Table::fields)?;
        return Ok(Exit::Ok);
    }
    let e = server.explain(&args.subject).await?;
    let mut t = summary_table(&e);
    // A single line is already shown as the reason above.
    let tail = e.details["tail"].as_array().filter(|tail| tail.len() > 1);
    for (n, line) in tail.into_iter().flatten().enumerate() {
        let label = if n == 0 { "last output" } else { "" };
        t.row([label, &text::expand_tabs(line.as_str().unwrap_or_default())]);
    }
    if let Some(at) = e.details["finished"].as_u64() {
        t.row(["ended", &human::timestamp(TimeMs(at))]);
    }
    if !e.advice.is_empty() {
        t.row(["next", &e.advice]);
    }
    // Scheduling candidates matter only for waiting work, not for finished work.
    let is_waiting = matches!(e.status.as_str(), "QUEUED" | "PENDING");
    let code = if is_waiting {
        unschedulable_code(&e)
    } else {
        e.details["code"].as_str()
    };
    if e.kind == "job" && matches!(e.status.as_str(), "FAILED" | "PARTIALLY_COMPLETED") {
        let state = match e.details["failed"] == 0 {
            true => "CANCELLED",
            false => "FAILED",
        };
        t.row([
            "next",
            &format!("prismctl job results {} --state {state}", e.subject),
        ]);
    }
    if let Some(code) = code {
        t.row(["more", &format!("prismctl explain {code}")]);
    }
    out.table(&t)?;
    // Running work shows the table only if GPUs affect its placement.
    let is_ranked = e.status == "RUNNING" && e.candidates.iter().any(has_gpu_terms);
    if (is_waiting || is_ranked) && !e.candidates.is_empty() {
        out.print("\n")?;
        out.table(&candidates_table(&e.candidates))?;
        if is_waiting {
            note_causes(&e, server, out).await;
        }
    }
    if e.kind != "workload" && matches!(e.status.as_str(), "FAILED" | "PARTIALLY_COMPLETED") {
        note_missing_files(args.job(), server, out).await;
    }
    Ok(Exit::Ok)
}
