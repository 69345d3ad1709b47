//! Loading, restoring and namespace removal for the runs of pipelines.

use std::sync::Arc;

use prism_types::{Name, Reason, Rejection};

use super::change::run_key;
use crate::area::{Area, AreaChange};
use crate::codec::corrupt;
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{Change, CorruptRecord, PipelineChange, State};

pub(crate) struct Pipelines;

impl Pipelines {
    /// A restore writes both in its final commit, because a run must never be seen without its jobs.
    pub const PREFIXES: &[Prefix] = &[
        Prefix::backed_up("pipelines/"),
        Prefix::backed_up("stages/"),
    ];
}

fn spec_change(record: &StoredRecord<'_>) -> Result<PipelineChange, CorruptRecord> {
    let position = (record.rest.split_once('/'))
        .and_then(|(id, stage)| Some((id.parse().ok()?, stage.parse().ok()?)));
    let (id, stage) = position.ok_or_else(|| record.unknown())?;
    Ok(PipelineChange::Spec(id, stage, Arc::new(record.named()?)))
}

impl Area for Pipelines {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "pipelines" => PipelineChange::Put(Arc::new(record.named()?)),
                _ => spec_change(record)?,
            };
            change.apply(state);
        }
        let incomplete = state
            .active_pipeline_runs()
            .find(|run| (0..run.stages.len()).any(|it| state.stage_spec(run.id, it).is_none()));
        incomplete.map_or(Ok(()), |run| {
            let key = run_key(run.id);
            Err(corrupt(key.as_bytes(), "the spec of a stage is missing"))
        })
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        let runs = state.pipeline_runs().cloned().map(PipelineChange::Put);
        let specs = (state.pipelines.specs.iter())
            .map(|((id, stage), spec)| PipelineChange::Spec(*id, *stage, Arc::clone(spec)));
        out.extend(runs.chain(specs).map(Change::Pipeline));
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let first = state.pipeline_runs().next().map(|it| it.name.to_string());
        conflicts.add("pipeline", state.pipelines.runs.len(), first);
    }

    /// A backup has no tokens, so an active run starts no further stage. A new run reuses its work.
    fn restore(&self, _: &mut RestoreBuilder, _: &State) -> Result<(), Rejection> {
        Ok(())
    }

    fn step_clock(&self, _: &mut ChangeBuilder<'_>, _: ClockStep) {}

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let mut active = d.state.active_pipeline_runs();
        let Some(run) = active.find(|it| it.namespace == *name) else {
            return Ok(());
        };
        let message = format!(
            "namespace {name} has an active run of pipeline {}; wait, or run: prismctl pipeline cancel {}",
            run.name, run.id
        );
        Err(Rejection::new(Reason::WrongState, message))
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        for run in state.pipeline_runs().filter(|it| it.namespace == *name) {
            d.push(PipelineChange::Removed(run.id));
        }
        Ok(())
    }
}
