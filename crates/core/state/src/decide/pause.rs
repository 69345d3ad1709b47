//! Stops a sandbox's lifetime while its node reports it as paused.

use prism_types::{InstanceState, InstanceStatus, TimeMs};

use super::draft::ChangeBuilder;
use super::instance::{emit, store};
use crate::{DataFormat, InstanceRecord, SandboxPause};

/// Whether the status shows that a running sandbox was paused or resumed.
pub(super) fn has_changed(
    d: &ChangeBuilder<'_>,
    old: &InstanceRecord,
    status: &InstanceStatus,
) -> bool {
    status.paused != old.pause.is_some()
        && old.is_sandbox()
        && old.state == InstanceState::Running
        && !status.phase.is_final()
        && d.meta.data_format != DataFormat::Legacy
}

pub(super) fn record_change(d: &mut ChangeBuilder<'_>, old: &InstanceRecord) {
    let mut new = old.clone();
    if old.pause.is_some() {
        restart_lifetime(&mut new, d.now);
        emit(d, &new, "sandbox.resumed", "resumed".to_owned());
    } else {
        stop_lifetime(&mut new, d.now);
        emit(d, &new, "sandbox.paused", "paused".to_owned());
    }
    store(d, new);
}

pub(super) fn stop_lifetime(record: &mut InstanceRecord, now: TimeMs) {
    let lifetime_left = record.expires.take().map(|at| at.since(now));
    record.pause = Some(SandboxPause { lifetime_left });
}

/// Ends the pause, if there is one.
pub(super) fn restart_lifetime(record: &mut InstanceRecord, now: TimeMs) {
    if let Some(pause) = record.pause.take() {
        record.expires = pause.lifetime_left.map(|left| now.after(left));
    }
}
