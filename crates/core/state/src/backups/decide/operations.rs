//! The life cycle of an operation.

use prism_types::{Id, Millis, Reason, Rejection};

use super::{catalog, check_hook, event};
use crate::backups::retention::ON_DEMAND_MAX;
use crate::decide::draft::ChangeBuilder;
use crate::{
    BackupAttempt, BackupChange, DataSubject, OperationKind, OperationOutcome, OperationRecord,
    OperationRequest, OperationState, State, Visibility,
};

const ACTIVE_MAX: usize = 4_096;
const ACTIVE_PER_SUBJECT_MAX: usize = 4;
const FINISHED_MAX: usize = 500;
/// Clients need time to read a result, however many other operations finish.
const FINISHED_AGE_MIN: Millis = Millis(60_000);
const ERROR_CHARS_MAX: usize = 2_000;

pub(crate) fn request(
    d: &mut ChangeBuilder<'_>,
    id: Id,
    request: &OperationRequest,
) -> Result<(), Rejection> {
    if d.state.operation(id).is_some() {
        return Ok(());
    }
    check_request(d.state, request)?;
    check_capacity(d.state, request)?;
    crate::transfers::decide::check_request(d.state, request)?;
    let record = OperationRecord {
        id,
        kind: request.kind.clone(),
        subjects: request.subjects.clone(),
        automatic: request.automatic,
        state: OperationState::Queued,
        attempts: 0,
        cancelling: false,
        committed: false,
        transfer: None,
        created: d.now,
        started: None,
        finished: None,
        outcome: OperationOutcome::default(),
        error: None,
    };
    put(d, record);
    Ok(())
}

fn check_request(state: &State, request: &OperationRequest) -> Result<(), Rejection> {
    let OperationRequest { kind, subjects, .. } = request;
    let namespace = subjects.first().and_then(DataSubject::namespace);
    let is_valid = match kind {
        OperationKind::ClusterBackup { .. } => *subjects == [DataSubject::Cluster],
        _ => namespace.is_some() && subjects.iter().all(|it| it.namespace() == namespace),
    };
    if !is_valid
        || kind
            .sources()
            .iter()
            .any(|it| it.subject.namespace() != namespace)
    {
        return Err(Rejection::new(
            Reason::Invalid,
            "an operation's data must be in one namespace",
        ));
    }
    if let Some(namespace) = &namespace {
        state.find_namespace(namespace.as_str(), &Visibility::everything())?;
    }
    if let Some(name) = kind.target_repository() {
        state.find_repository(Some(name.as_str()))?;
    }
    for key in kind.sources() {
        state.find_backup(&key.subject, Some(&key.id))?;
    }
    if let OperationKind::Backup { hook, .. } = kind {
        check_hook(hook.as_deref())?;
    }
    if matches!(
        kind,
        OperationKind::Backup { .. } | OperationKind::Export | OperationKind::Move { .. }
    ) {
        for subject in subjects {
            state.require_data_node(subject)?;
        }
    }
    Ok(())
}

fn check_capacity(state: &State, request: &OperationRequest) -> Result<(), Rejection> {
    let full = |owner: &DataSubject, count: usize| {
        let message = format!(
            "{owner} already has {count} unfinished operations; see `prismctl volume operations`"
        );
        Err(Rejection::new(Reason::LimitReached, message))
    };
    for subject in &request.subjects {
        if state.operations_on(subject).count() >= ACTIVE_PER_SUBJECT_MAX {
            return full(subject, ACTIVE_PER_SUBJECT_MAX);
        }
        if !request.automatic
            && request.kind.target_repository().is_some()
            && !state.has_room_on_demand(subject)
        {
            let message = format!(
                "{subject} has reached the limit of {ON_DEMAND_MAX} on-demand backups; an operator can delete some with `prismctl volume rm-backup`"
            );
            return Err(Rejection::new(Reason::LimitReached, message));
        }
    }
    match state.backups.active.len() >= ACTIVE_MAX {
        true => full(&DataSubject::Cluster, ACTIVE_MAX),
        false => Ok(()),
    }
}

pub(crate) fn put(d: &mut ChangeBuilder<'_>, record: OperationRecord) {
    d.push(BackupChange::Operation(Box::new(record)));
}

/// A copy of an unfinished operation's record.
pub(crate) fn active(state: &State, id: Id) -> Result<OperationRecord, Rejection> {
    match state.operation(id) {
        Some(it) if it.state.is_final() => Err(Rejection::new(
            Reason::WrongState,
            format!("the {} has already finished", it.describe()),
        )),
        Some(it) => Ok(it.clone()),
        None => Err(Rejection::new(
            Reason::NotFound,
            format!("there is no operation {id}"),
        )),
    }
}

fn cancelled() -> Rejection {
    Rejection::new(Reason::Cancelled, "the operation was cancelled")
}

pub(super) fn start(d: &mut ChangeBuilder<'_>, id: Id) -> Result<(), Rejection> {
    let (state, mut record) = (d.state, active(d.state, id)?);
    let is_busy = |subject: &DataSubject| {
        state
            .operations_on(subject)
            .any(|it| it.id != id && it.state == OperationState::Running)
    };
    if record.subjects.iter().any(is_busy) {
        return Err(Rejection::retryable(
            Reason::Conflict,
            "another operation is using the data",
        ));
    }
    record.state = OperationState::Running;
    record.attempts += 1;
    record.started = Some(d.now);
    put(d, record);
    Ok(())
}

pub(crate) fn commit(d: &mut ChangeBuilder<'_>, id: Id) -> Result<(), Rejection> {
    let mut record = active(d.state, id)?;
    if record.cancelling {
        return Err(cancelled());
    }
    record.committed = true;
    put(d, record);
    Ok(())
}

pub(crate) fn cancel(d: &mut ChangeBuilder<'_>, id: Id) -> Result<(), Rejection> {
    if d.state
        .operation(id)
        .is_some_and(|it| it.state == OperationState::Cancelled)
    {
        return Ok(());
    }
    let mut record = active(d.state, id)?;
    if record.committed {
        let message = format!(
            "the {} is already replacing the data and cannot be cancelled",
            record.describe()
        );
        return Err(Rejection::new(Reason::WrongState, message));
    }
    record.cancelling = true;
    match record.state {
        OperationState::Queued => close(d, record, Err(&cancelled())),
        _ => put(d, record),
    }
    Ok(())
}

pub(crate) fn finish(
    d: &mut ChangeBuilder<'_>,
    id: Id,
    result: Result<&OperationOutcome, &Rejection>,
) {
    if let Ok(record) = active(d.state, id) {
        close(d, record, result);
    }
}

/// Every operation ends here.
fn close(
    d: &mut ChangeBuilder<'_>,
    mut record: OperationRecord,
    result: Result<&OperationOutcome, &Rejection>,
) {
    let is_backup = record.kind.target_repository().is_some();
    let (kinds, ending) = match result {
        Ok(outcome) => {
            super::shrink::compare(d, &outcome.backups);
            catalog::add(d, &outcome.backups);
            (record.state, record.outcome) = (OperationState::Completed, outcome.clone());
            let age = outcome
                .data_time
                .map(|time| format!(" with data from {}", time.utc()));
            (
                ("backup.completed", "volume.operation_completed"),
                format!("completed{}", age.unwrap_or_default()),
            )
        }
        Err(_) if record.cancelling => {
            (record.state, record.error) = (OperationState::Cancelled, Some(cancelled()));
            (
                ("backup.cancelled", "volume.operation_cancelled"),
                "was cancelled".to_owned(),
            )
        }
        Err(error) => {
            let message: String = error.message.chars().take(ERROR_CHARS_MAX).collect();
            let ending = format!("failed: {message}");
            record.state = OperationState::Failed;
            record.error = Some(Rejection::new(error.reason, message));
            (("backup.failed", "volume.operation_failed"), ending)
        }
    };
    let kind = if is_backup { kinds.0 } else { kinds.1 };
    event(
        d,
        kind,
        record.namespace(),
        format!("the {} {ending}", record.describe()),
    );
    if is_backup && !d.state.is_refresh_outside_schedule(&record) {
        record_attempt(d, &record);
    }
    crate::transfers::decide::operation_closed(d, &record);
    record.finished = Some(d.now);
    put(d, record);
    trim_history(d);
}

fn record_attempt(d: &mut ChangeBuilder<'_>, record: &OperationRecord) {
    let (state, time) = (d.state, d.now);
    for subject in &record.subjects {
        let old = state.backups.attempts.get(subject);
        if record.state == OperationState::Completed || !state.has_data(subject) {
            if old.is_some() {
                d.push(BackupChange::AttemptRemoved(subject.clone()));
            }
        } else if record.automatic || !record.cancelling {
            let error = record.error.as_ref().filter(|_| !record.cancelling);
            d.push(BackupChange::Attempt(Box::new(BackupAttempt {
                subject: subject.clone(),
                time,
                count: old.map_or(1, |it| it.count.saturating_add(1)),
                error: error.map(|it| it.message.clone()),
            })));
        }
    }
}

fn trim_history(d: &mut ChangeBuilder<'_>) {
    let (state, now) = (d.state, d.now);
    let finished = state.backups.operations.len() - state.backups.active.len() + 1;
    let old = state.operations().filter(|it| {
        it.finished
            .is_some_and(|at| now.since(at) >= FINISHED_AGE_MIN)
    });
    for operation in old.take(
        finished
            .saturating_sub(FINISHED_MAX)
            .min(crate::CATALOG_BATCH_MAX),
    ) {
        d.push(BackupChange::OperationRemoved(operation.id));
    }
}
