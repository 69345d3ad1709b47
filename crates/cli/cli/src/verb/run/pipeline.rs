//! `run` for a pipeline file: starts or resumes its run, follows the stages, and delivers the results of the
//! final ones.

use std::ops::ControlFlow::{self, Break, Continue};

use prism_api::{PipelineView, StageView, routes};
use prism_local_runs::backend;
use prism_local_runs::directory::RunDir;
use prism_types::{JobState, Reason, StageState};
use serde_json::Value;

use super::session::{LocalSession, with_own_node};
use super::{RunAccess, RunArgs, embedded, inspect, reachability, result, set_namespace};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, Format, human};
use crate::server::{Server, typed};
use crate::settings::Globals;
use crate::verb::job::files::{NoFiles, download_run_outputs};
use crate::verb::job::{self, interruptible};
use crate::verb::pipeline::{self, PreparedPipeline, SubmitOptions, outcome, progress, show};

/// A final stage with more tasks than this has its results named instead of printed.
const TASK_ROWS_MAX: u64 = 20;

/// Drives one run of a pipeline on a remote or embedded server.
struct PipelineDriver<'a> {
    pipeline: &'a PreparedPipeline,
    digest: String,
    /// Holds the local runs of the file, and the mark of a run whose result is yet to be shown.
    run_dir: RunDir,
    args: &'a RunArgs,
    out: &'a CliOutput,
}

/// Runs the pipeline on the server, or returns it for a local run.
pub(super) async fn try_server(
    mut pipeline: PreparedPipeline,
    args: &RunArgs,
    globals: &Globals,
    out: &CliOutput,
) -> Result<ControlFlow<Exit, PreparedPipeline>, Failure> {
    let target = args.target(globals, out)?;
    let namespace = target.as_ref().and_then(|it| it.namespace.as_ref());
    pipeline.apply_namespace(namespace.or(globals.namespace.as_ref()));
    set_namespace(pipeline.namespace());
    let Some(target) = target else {
        return Ok(Continue(pipeline));
    };
    let driver = PipelineDriver::new(&pipeline, args, out)?;
    if !target.explicit && driver.has_interrupted_local_run() {
        out.note("resuming locally, where this run started; use --context to run it on a server");
        return Ok(Continue(pipeline));
    }
    let Some(server) = reachability::reachable(target, globals, out).await? else {
        return Ok(Continue(pipeline));
    };
    for stage in pipeline.stages() {
        if !reachability::can_run(&server, &stage.spec, out).await {
            return Ok(Continue(pipeline));
        }
    }
    driver.on_server(&server).await.map(Break)
}

/// Runs the pipeline on an embedded node.
pub(super) async fn without_server(
    mut pipeline: PreparedPipeline,
    args: &RunArgs,
    out: &CliOutput,
) -> CliResult {
    // The digest identifies the file's content, before it is adapted to this machine.
    let PipelineDriver {
        digest, run_dir, ..
    } = PipelineDriver::new(&pipeline, args, out)?;
    let machine = backend::capacity(&run_dir.root);
    pipeline::without_repeated_notes(out, |out| {
        pipeline.submission.stages.iter_mut().try_for_each(|stage| {
            let spec = &mut stage.submission.spec;
            embedded::fit_default_memory(&mut spec.resources, &machine, out);
            crate::offload_args::make_local(spec, out)
        })
    })?;
    let driver = PipelineDriver {
        pipeline: &pipeline,
        digest,
        run_dir,
        args,
        out,
    };
    let (run_dir, stages) = (&driver.run_dir, pipeline.stages());
    let names = Vec::from_iter(stages.iter().map(|stage| &stage.spec.name));
    run_dir.record_stages(&names)?;
    if args.dry_run {
        let (name, plan) = (
            pipeline.submission.name.as_str(),
            async |server: &Server| driver.print_plan(server).await,
        );
        return inspect::with_run_dir(run_dir, name, RunAccess::Peek, out, plan).await;
    }
    let Some(claim) = interruptible(super::claim_run_dir(run_dir, false, false, out)).await? else {
        return Ok(Exit::Interrupted);
    };
    // Retention may have removed the directory before it was locked.
    run_dir.record_stages(&names)?;
    with_own_node(claim, &stages, out, async |session, _| {
        driver.on_own_node(session).await
    })
    .await
}

impl<'a> PipelineDriver<'a> {
    fn new(
        pipeline: &'a PreparedPipeline,
        args: &'a RunArgs,
        out: &'a CliOutput,
    ) -> Result<Self, Failure> {
        let name = &pipeline.submission.name;
        Ok(Self {
            pipeline,
            digest: pipeline.digest(),
            run_dir: RunDir::for_pipeline(pipeline.namespace(), name, &pipeline.location)?,
            args,
            out,
        })
    }

    /// The mark of a run of this content whose result is yet to be shown.
    fn mark(&self, id: impl std::fmt::Display) -> String {
        format!("{id} {}", self.digest)
    }

    fn has_interrupted_local_run(&self) -> bool {
        let is_this_content = |(id, _)| self.run_dir.is_watched(&self.mark(id));
        !backend::is_remote_only()
            && self.run_dir.is_unfinished()
            && self.run_dir.job().is_some_and(is_this_content)
    }

    async fn submit(&self, server: &Server) -> Result<Value, Failure> {
        let options = SubmitOptions {
            dry_run: self.args.dry_run,
            ignore_cache: self.args.new,
            queue: self.args.what.attached.queue,
            key: None,
        };
        self.pipeline.submit(options, server, self.out).await
    }

    async fn print_plan(&self, server: &Server) -> CliResult {
        pipeline::print_plan(&self.submit(server).await?, self.out)
    }

    /// Resumes the newest run if this command left it, and otherwise starts one.
    async fn start(&self, server: &Server) -> Result<(PipelineView, Value), Failure> {
        let (name, namespace) = (&self.pipeline.submission.name, self.pipeline.namespace());
        let namespace = crate::spec_file::namespace_param(namespace.as_str());
        let newest = routes::PipelineGet.at(name.as_str());
        match server.fetch(newest.maybe("namespace", namespace)).await {
            Ok((run, response))
                if !self.args.new
                    && self.run_dir.is_watched(&self.mark(run.id))
                    && !matches!(run.status, JobState::Failed | JobState::Cancelled) =>
            {
                let done = show::stages_done(&run);
                self.out.note(&format!(
                    "resuming pipeline {name} ({}): {done} stages are done",
                    run.id
                ));
                return Ok((run, response));
            }
            // Nobody else uses an embedded node. The cache keeps the completed tasks of the old run.
            Ok((run, _)) if server.is_embedded && !run.status.is_final() => {
                cancel(&run, server).await?;
                self.out.note(&format!(
                    "cancelled the interrupted run {}, which this run replaces",
                    run.id
                ));
            }
            Err(e) if e.reason() != Some(Reason::NotFound) => return Err(e),
            _ => {}
        }
        let response = self.submit(server).await?;
        let run: PipelineView = typed(&response)?;
        self.run_dir.watch(&self.mark(run.id));
        self.out.note(&pipeline::started_note(&run));
        Ok((run, response))
    }

    async fn follow(&self, response: Value, server: &Server) -> Result<Value, Failure> {
        let stages = self.pipeline.stages();
        let image = stages.iter().find_map(|stage| match &stage.spec.image {
            prism_spec::ImageRef::Named(name) => Some(name.as_str()),
            prism_spec::ImageRef::Host => None,
        });
        let followed = progress::follow(response, server, self.out);
        crate::verb::image::with_progress(server, image, followed).await
    }

    async fn on_server(&self, server: &Server) -> CliResult {
        if self.args.dry_run {
            return self.print_plan(server).await;
        }
        let (run, response) = self.start(server).await?;
        let Some(finished) = interruptible(self.follow(response, server)).await? else {
            self.out.note(&format!(
                "no longer watching; the run continues at {}. Repeat the command to watch it again, or cancel it with: prismctl pipeline cancel {}",
                server.address(),
                run.id
            ));
            return Ok(Exit::Interrupted);
        };
        self.report(&finished, server).await
    }

    async fn on_own_node(&self, mut session: LocalSession<'_>) -> CliResult {
        let (server, run_dir) = (session.server, &self.run_dir);
        let before = run_dir.job().filter(|_| session.was_unfinished);
        let (run, response) = match self.start(server).await {
            // The node refused the pipeline, so there is nothing to resume.
            Err(e)
                if !session.was_unfinished && (e.reason().is_some() || e.exit() == Exit::Usage) =>
            {
                run_dir.mark_finished()?;
                return Err(e);
            }
            started => started?,
        };
        run_dir.record_job(&self.pipeline.submission.name, &run.id.to_string());
        if let Some((before, _)) = before {
            inspect::save_pipeline_run(run_dir, server, &before).await;
        }
        let finished = async {
            progress::until_final(response.clone(), server)
                .await
                .map(drop)
        };
        let followed = self.follow(response.clone(), server);
        let response = session.supervise(finished, followed).await?;
        let exit = self.report(&response, server).await?;
        self.remove_surplus_runs(server).await;
        Ok(exit)
    }

    /// Prints the stages and the results of the final ones, and downloads their outputs and those that
    /// failed stages kept.
    async fn report(&self, response: &Value, server: &Server) -> CliResult {
        let (run, out): (PipelineView, _) = (typed(response)?, self.out);
        out.print(&show::stages(response, out)?)?;
        let mut exit = outcome::exit_status(&run);
        let is_final =
            |stage: &StageView| !run.stages.iter().any(|it| it.needs.contains(&stage.name));
        for stage in &run.stages {
            let mut files = self.pipeline.stages().into_iter();
            let file = files.find(|it| it.spec.name.as_str() == stage.name);
            let (Some(file), Some(id)) = (file, stage.job.map(|id| id.to_string())) else {
                continue;
            };
            let is_result = stage.status.is_success() && is_final(stage);
            if is_result && out.format == Format::Table {
                print_results(stage, &id, server, out).await?;
            }
            let has_report =
                stage.status == StageState::Failed && file.spec.project.outputs.on_failure;
            if (is_result || has_report) && file.spec.has_outputs() {
                exit = download_run_outputs(server, &file.spec, &id, exit, NoFiles::IsAllowed, out)
                    .await?;
            }
        }
        outcome::note_failures(&run, &self.args.what.origin(), server, out).await;
        if !matches!(exit, Exit::Ok | Exit::Partial) || !crate::broken_pipe::lost_all_output() {
            self.run_dir.unwatch(&self.mark(run.id));
        }
        Ok(exit)
    }

    /// Keeps the directory within the limit of local runs. A later run retries a removal that fails.
    async fn remove_surplus_runs(&self, server: &Server) {
        let surplus = self.run_dir.surplus_runs();
        let jobs = surplus
            .jobs
            .iter()
            .map(|id| (id, routes::JobRemove.untyped()));
        let runs = surplus
            .runs
            .iter()
            .map(|id| (id, routes::PipelineRemove.untyped()));
        for (id, request) in jobs.chain(runs) {
            match server.request(request.at(id)).await {
                Err(e) if e.reason() != Some(Reason::NotFound) => {
                    return self.out.detail(e.message());
                }
                // A view that remains only lists something that cannot be read.
                _ => drop(self.run_dir.forget(id)),
            }
        }
        if !surplus.jobs.is_empty() {
            let jobs = human::plural(surplus.jobs.len() as u64, "job");
            self.out.note(&format!(
                "removed {jobs} of earlier runs to free disk space"
            ));
        }
    }
}

/// Cancels a run and waits until it has finished.
async fn cancel(run: &PipelineView, server: &Server) -> Result<(), Failure> {
    match server
        .request(routes::PipelineCancel.at(run.id.to_string()))
        .await
    {
        Err(e) if e.reason() == Some(Reason::WrongState) => Ok(()),
        response => progress::until_final(response?, server).await.map(drop),
    }
}

async fn print_results(
    stage: &StageView,
    id: &str,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let name = &stage.name;
    if stage.kind == prism_api::WorkType::Sweep {
        let sweep = server.request(routes::SweepGet.at(id)).await?;
        out.print(&format!("\nresults of {name}:\n"))?;
        return crate::verb::sweep::print_sweep(&sweep, out);
    }
    if stage
        .counts
        .as_ref()
        .is_none_or(|it| it.total > TASK_ROWS_MAX)
    {
        out.note(&format!(
            "see the results of {name}: prismctl job results {id}"
        ));
        return Ok(());
    }
    let tasks = result::first_tasks(server, id, None).await?;
    out.print(&format!("\nresults of {name}:\n"))?;
    out.table(&job::task_table(&tasks))
}
