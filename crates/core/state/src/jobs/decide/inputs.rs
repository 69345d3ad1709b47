//! Resolves the inputs that name other jobs, and keeps their files from changing while they are read.

use prism_spec::{InputPart, JobInput, JobSpec};
use prism_types::{Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::view::not_found;
use crate::{InputVersion, Job, RemovedRecord, ResolvedInput, State, Visibility};

/// Finds each input's producer in the job's namespace: the job with an ID, or the newest with a name.
pub(super) fn resolve(state: &State, spec: &JobSpec) -> Result<Vec<ResolvedInput>, Rejection> {
    let resolve_one = |input: &JobInput| -> Result<ResolvedInput, Rejection> {
        let producer = state.job_in(&spec.namespace, &input.source);
        let producer = producer.ok_or_else(|| unknown_producer(state, spec, input))?;
        input
            .check(&producer.spec)
            .map_err(|why| Rejection::new(Reason::Invalid, format!("inputs: {why}")))?;
        Ok(ResolvedInput {
            job: producer.id(),
            version: None,
        })
    };
    spec.attached.job_inputs.iter().map(resolve_one).collect()
}

fn unknown_producer(state: &State, spec: &JobSpec, input: &JobInput) -> Rejection {
    let visibility = Visibility::of(&spec.namespace);
    let unknown = || {
        let newest = state.newest_jobs(&visibility);
        let names = newest.iter().map(|job| job.name.as_str());
        not_found("job or sweep", &input.source, names)
    };
    let removed = state.find_removed("job", &input.source, &visibility);
    let why = removed.map_or_else(unknown, RemovedRecord::rejection);
    Rejection {
        message: format!("inputs: {}", why.message),
        ..why
    }
}

/// Returns the inputs of a job that is being unblocked, each with a version. An input keeps its first version.
pub(super) fn with_versions(
    d: &mut ChangeBuilder<'_>,
    spec: &JobSpec,
    inputs: &[ResolvedInput],
) -> Result<Vec<ResolvedInput>, Rejection> {
    let mut inputs = inputs.to_vec();
    for (input, resolved) in spec.attached.job_inputs.iter().zip(&mut inputs) {
        if resolved.version.is_some() {
            continue;
        }
        let refuse = |why: &str| {
            let message = format!("inputs: {} {why}", input.source);
            Rejection::new(Reason::DependencyFailed, message)
        };
        // Read the draft, because the producer may have finished in this same command.
        let finished = d.record(resolved.job).and_then(|record| record.finished);
        let finished = finished.ok_or_else(|| refuse("did not complete"))?;
        resolved.version = Some(match input.part {
            InputPart::Job | InputPart::Sweep => InputVersion::Finished(finished),
            InputPart::Best => {
                let sweep = d.job(resolved.job);
                let best = sweep.and_then(|job| Some(job.sweep()?.best.as_ref()?.index));
                let why = "has no best beam, because no beam completed with its metric";
                InputVersion::Trial(best.ok_or_else(|| refuse(why))?)
            }
        });
    }
    Ok(inputs)
}

/// Refuses to run a job again if its tasks could not get the files that it was unblocked with.
pub(super) fn check_unchanged(state: &State, job: &Job) -> Result<(), Rejection> {
    let inputs = job.spec.attached.job_inputs.iter();
    for (input, resolved) in inputs.zip(&job.record.resolved.inputs) {
        let fate = match state.job(resolved.job) {
            None => "was removed",
            Some(producer) if resolved.is_outdated(producer) => "has run again since",
            Some(_) => continue,
        };
        let message = format!(
            "this job reads the outputs of {} ({}), which {fate}; submit this job again",
            input.source, resolved.job
        );
        return Err(Rejection::new(Reason::DependencyFailed, message));
    }
    Ok(())
}

/// Refuses to reopen a finished job whose outputs an active job reads. A completed beam never runs
/// again, so the readers of a single beam do not count.
pub(super) fn check_unread(state: &State, producer: &Job) -> Result<(), Rejection> {
    if !producer.record.state.is_final() || !producer.spec.has_outputs() {
        return Ok(());
    }
    let reads = |input: &ResolvedInput| input.job == producer.id() && input.trial().is_none();
    let mut active = state.active_jobs();
    let Some(reader) = active.find(|job| job.record.resolved.inputs.iter().any(reads)) else {
        return Ok(());
    };
    let message = format!(
        "job {} ({}) reads the outputs of {} and is still active; wait for it, or cancel it",
        reader.spec.name,
        reader.id(),
        producer.spec.name
    );
    Err(Rejection::new(Reason::WrongState, message))
}
