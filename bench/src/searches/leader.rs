//! Runs one sweep on its own state machine with a simulated node.

use std::sync::Arc;

use anyhow::{Context, Result};
use prism_spec::{WireKind, parse_wire};
use prism_state::{
    BeamRecord, ClusterCommand, Command, Job, JobCommand, Metric, NodeFacts, Placement, Plan,
    Registration, State, Submission, TaskResult, decide,
};
use prism_types::{ExitStatus, JobId, Labels, NodeId, RunReport, StopCause, TaskRef, TimeMs};
use serde_json::{Value, json};

/// A scheduled beam (one trial of the sweep).
pub struct Beam {
    pub task: TaskRef,
    pub point: Value,
    pub parent: Option<u32>,
}

pub struct Sweep {
    state: State,
    id: JobId,
    node: NodeId,
}

impl Sweep {
    pub fn submit(file: &Value) -> Result<Self> {
        let (id, node) = (JobId::new(1, 1), NodeId::new(1, 1));
        let mut sweep = Self {
            state: State::default(),
            id,
            node,
        };
        sweep.run(&Command::Cluster(ClusterCommand::RegisterNode(Box::new(
            Registration {
                id: node,
                name: "bench".parse()?,
                labels: Labels::new(),
                offers: Default::default(),
                capacity: crate::node::ample_capacity(),
                allow_unsandboxed: true,
                facts: NodeFacts {
                    isolation: true,
                    ..NodeFacts::default()
                },
            },
        ))))?;
        let spec = Arc::new(parse_wire(WireKind::Sweep, file.to_string())?.spec);
        sweep.run(&Command::Job(JobCommand::Submit(Submission {
            id,
            spec,
            blobs: Vec::new(),
            seed: 0,
        })))?;
        Ok(sweep)
    }

    fn run(&mut self, command: &Command) -> Result<()> {
        let decided = decide(&self.state, command, TimeMs(1))?;
        self.state.apply(&decided.changes);
        Ok(())
    }

    fn job(&self) -> &Job {
        self.state.job(self.id).expect("it was submitted")
    }

    fn beam_record(&self, beam: &Beam) -> Option<&BeamRecord> {
        self.job().sweep()?.beam(beam.task.index)
    }

    pub fn next_beam(&mut self) -> Result<Option<Beam>> {
        let Some(index) = self.job().ready().flatten().next() else {
            return Ok(None);
        };
        let placements = vec![Placement {
            job: self.id,
            node: self.node,
            slots: 1,
            tasks: vec![index],
        }];
        self.run(&Command::Job(JobCommand::Assign(Plan {
            placements,
            ..Plan::default()
        })))?;
        let chosen = self.job().chosen(index);
        let row = self
            .job()
            .spec()
            .sweep()
            .and_then(|work| work.row(index, chosen));
        Ok(Some(Beam {
            task: TaskRef {
                job: self.id,
                index,
                attempt: 1,
            },
            point: serde_json::from_str(&row.context("it is no beam")?.point)?,
            parent: chosen.and_then(|chosen| chosen.parent),
        }))
    }

    /// Reports an objective value and returns whether the beam should continue.
    pub fn report(&mut self, beam: &Beam, value: f64) -> Result<bool> {
        let step = self.beam_record(beam).map_or(0, |record| record.step) + 1;
        let line = json!({"error": value}).to_string().into();
        let metrics = vec![Metric {
            task: beam.task,
            step,
            value,
            line,
        }];
        self.run(&Command::Job(JobCommand::Progress {
            node: self.node,
            metrics,
        }))?;
        Ok(self.job().stop_reason(beam.task.index).is_none())
    }

    pub fn finish(&mut self, beam: &Beam) -> Result<()> {
        let results = vec![TaskResult {
            task: beam.task,
            report: RunReport {
                exit: ExitStatus::Code(0),
                cause: StopCause::None,
                ..RunReport::not_started(TimeMs(1), "")
            },
            result: Some(
                self.beam_record(beam)
                    .context("a beam reported nothing")?
                    .line
                    .clone(),
            ),
            stderr_tail: "".into(),
            error_summary: String::new(),
            output: None,
            digests: None,
        }];
        self.run(&Command::Job(JobCommand::Finished {
            node: self.node,
            results,
        }))
    }

    pub fn best(&self) -> f64 {
        let best = self.job().sweep().and_then(|sweep| sweep.best());
        best.map_or(f64::INFINITY, |best| best.value)
    }
}
