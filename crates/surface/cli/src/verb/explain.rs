//! `explain`: describe the state of a job, task, sandbox or node, or print an error page. Error pages need no
//! server.

use clap::Args;
use prism_api::{ExplainView, Op};
use prism_types::{FailureCause, Reason, TimeMs};
use serde_json::json;

use crate::environment::note_missing;
use crate::error_pages;
use crate::exit::{CliResult, Exit, Failure};
use crate::missing_files::Origin;
use crate::output::{CliOutput, Column, Format, Table, human, text};
use crate::server::{Server, typed};
use prism_client::{RawRequest, with_candidate_causes};

/// Explain the state of a job, task, sandbox, workload or node, or an error code.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl explain 01k8z3v6m0000000000000000a      # why is this job waiting?
  prismctl explain 01k8z3v6m0000000000000000a.3    # explain its task 3
  prismctl explain PRISM-T003                      # what does this code mean?
  prismctl explain out_of_memory                   # look up a code by name")]
pub struct ExplainArgs {
    /// Job, task (JOB.INDEX), sandbox, workload, node, error code (PRISM-T003) or error name (out_of_memory)
    subject: String,
}

impl ExplainArgs {
    /// The job that is meant, if one is.
    pub fn job(&self) -> &str {
        let task = self.subject.rsplit_once('.');
        task.map_or(&self.subject, |(job, _)| job)
    }

    /// Prints the page of a code; `None` when the subject is something that a server knows.
    pub fn page(&self, out: &CliOutput) -> Option<CliResult> {
        if let Some((code, page)) = error_pages::find(&self.subject) {
            let printed = match out.format {
                Format::Table => match out.width() {
                    Some(columns) => {
                        out.print(&text::page(&error_pages::plain_links(page), columns))
                    }
                    None => out.print(&error_pages::plain_links(page)),
                },
                _ => out.doc(&json!({"code": code, "page": page}), Table::fields),
            };
            return Some(printed.map(|()| Exit::Ok));
        }
        error_pages::looks_like_code(&self.subject).then(|| {
            let near = error_pages::near(&self.subject)
                .map_or(String::new(), |n| format!("; did you mean {n}?"));
            Err(
                Failure::usage(format!("there is no code {}{near}", self.subject))
                    .next("see docs/reference/errors.md for all codes, or use a name such as out_of_memory"),
            )
        })
    }
}

/// The page about why nothing takes it now, if nothing does.
fn waiting(e: &ExplainView) -> Option<&'static str> {
    let nowhere = !e.candidates.is_empty() && e.candidates.iter().all(|c| !c.fits);
    let may_leave = e.cluster.is_some() || e.pools.iter().flatten().any(|pool| pool.fits);
    (nowhere && !may_leave).then(|| {
        let pressed = |c: &prism_api::CandidateView| c.cause == Some(FailureCause::NodePressure);
        if e.candidates.iter().all(pressed) {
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

/// What it is, whose, how and why.
fn head(e: &ExplainView) -> Table {
    let mut t = Table::fields();
    t.row([e.kind.as_str(), &e.subject]);
    if let Some(owner) = e.details["owner"].as_str() {
        t.row(["owner", owner]);
    }
    t.row(["status", &e.status]);
    t.row(["why", &text::without_tabs(&e.summary)]);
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

/// What a node says that it lacks for sandboxes.
pub fn sandbox_failure(node: &prism_api::NodeView) -> Option<String> {
    let lack = node.facts.as_ref()?.sandbox.first()?;
    Some(format!("node {} reports a problem with {lack}", node.name))
}

/// What the first nodes that cannot take it say of themselves: the scheduler knows only that they cannot.
async fn note_causes(e: &ExplainView, server: &Server, out: &CliOutput) {
    const NODES: usize = 3;
    if e.candidates.iter().any(|c| c.fits) {
        return;
    }
    for c in e.candidates.iter().take(NODES) {
        let Ok(node) = server.client().nodes().get(&c.node).await else {
            continue;
        };
        let has_pressure = c.cause == Some(FailureCause::NodePressure);
        if c.cause == Some(FailureCause::SandboxUnavailable) {
            if let Some(cause) = sandbox_failure(&node) {
                out.note(&cause);
            }
        } else if let Some(r) = node.readings.filter(|_| has_pressure) {
            let of = |used: Option<u64>, all: Option<u64>| {
                let [used, all] = [used, all].map(|n| human::size(n.unwrap_or(0)));
                format!("{used} of {all}")
            };
            out.note(&format!(
                "node {} uses {} of memory and {} of disk",
                node.name,
                of(r.memory_used, r.memory_total),
                of(r.disk_used, r.disk_total)
            ));
        }
    }
}

/// What a failed job did not find of what is here.
async fn note_missing_to(job: &str, server: &Server, out: &CliOutput) {
    let Ok(answer) = server.ask(RawRequest::new(Op::JobGet).at(job)).await else {
        return;
    };
    if let Ok(spec) = serde_json::from_value(answer["spec"].clone()) {
        note_missing(server, job, &spec, &Origin::unknown(), out).await;
    }
}

/// Asks the server.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(args: &ExplainArgs, server: &Server, out: &CliOutput) -> CliResult {
    let answer = server.explain(&args.subject).await?;
    if out.format != Format::Table {
        out.doc(&answer, Table::fields)?;
        return Ok(Exit::Ok);
    }
    let e = with_candidate_causes(typed(&answer)?);
    let mut t = head(&e);
    // One line alone is the reason above.
    let said = e.details["tail"].as_array().filter(|said| said.len() > 1);
    for (n, line) in said.into_iter().flatten().enumerate() {
        let label = if n == 0 { "last output" } else { "" };
        t.row([
            label,
            &text::without_tabs(line.as_str().unwrap_or_default()),
        ]);
    }
    if let Some(at) = e.details["finished"].as_u64() {
        t.row(["ended", &human::moment(TimeMs(at))]);
    }
    if !e.advice.is_empty() {
        t.row(["next", &e.advice]);
    }
    // Whoever waits is told what about; where it would fit says nothing of what is over.
    let waits = matches!(e.status.as_str(), "QUEUED" | "PENDING");
    let code = if waits {
        waiting(&e)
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
    if waits && !e.candidates.is_empty() {
        let mut t = Table::new([
            ("node", Column::Cut),
            ("fits", Column::Whole),
            ("score", Column::Right),
            ("why not", Column::Cut),
        ]);
        for c in &e.candidates {
            t.row([
                c.node.clone(),
                if c.fits { "yes" } else { "no" }.to_owned(),
                c.score.map_or(String::new(), |s| format!("{s:.3}")),
                c.reason.clone().unwrap_or_default(),
            ]);
        }
        out.print("\n")?;
        out.table(&t)?;
        note_causes(&e, server, out).await;
    }
    if e.kind != "workload" && matches!(e.status.as_str(), "FAILED" | "PARTIALLY_COMPLETED") {
        note_missing_to(args.job(), server, out).await;
    }
    Ok(Exit::Ok)
}
