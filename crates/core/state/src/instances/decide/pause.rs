//! Stops a sandbox's lifetime while its node reports it as paused, and applies its pause policy.

use prism_types::{InstanceState, InstanceStatus, Millis, Reason, TimeMs};

use super::instance::{delete, emit, send_order, stop, store};
use crate::decide::draft::ChangeBuilder;
use crate::{DataFormat, InstanceRecord, SandboxPause, State};

/// How long a node has to pause a sandbox whose lifetime has expired.
const PAUSE_DEADLINE: Millis = Millis(300_000);

impl State {
    /// Whether the driver on the instance's node can pause it.
    pub fn can_pause(&self, record: &InstanceRecord) -> bool {
        let node = record.node.and_then(|id| self.node(id));
        let driver =
            node.and_then(|node| node.record().offers.drivers.get(record.spec.kind.name()));
        driver.is_some_and(|status| status.can_pause)
    }
}

/// Handles the deadline of an active sandbox.
pub(crate) fn expire(d: &mut ChangeBuilder<'_>, old: &InstanceRecord) {
    if old.is_paused() {
        return delete(d, old, Some(Reason::Expired), "its pause retention expired");
    }
    let is_running = old.state == InstanceState::Running;
    let has_files = is_running || old.finished.is_some();
    if !old.spec.pause.on_timeout || !has_files {
        return stop(d, old, Some(Reason::Expired), "its lifetime expired");
    }
    let mut new = old.clone();
    new.pausing = true;
    if old.spec.pause.discard_memory {
        stop(
            d,
            &new,
            None,
            "paused without memory because its lifetime expired",
        );
    } else if is_running && !old.pausing && d.state.can_pause(old) {
        new.expires = Some(d.now.after(PAUSE_DEADLINE));
        send_order(d, &new);
        store(d, new);
    } else {
        // The stop records the pause, so the files last at least as long as its retention.
        stop(
            d,
            &new,
            None,
            "its lifetime expired, and its node could not pause it",
        );
    }
}

/// Whether the status shows that a running sandbox was paused or resumed.
pub(crate) fn has_changed(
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

pub(crate) fn record_change(d: &mut ChangeBuilder<'_>, old: &InstanceRecord) {
    let mut new = old.clone();
    if old.pause.is_some() {
        restart_lifetime(&mut new, d.now);
        emit(d, &new, "sandbox.resumed", "resumed".to_owned());
    } else {
        stop_lifetime(&mut new, d.now);
        let message = if old.pausing {
            "paused because its lifetime expired"
        } else {
            "paused"
        };
        emit(d, &new, "sandbox.paused", message.to_owned());
    }
    store(d, new);
}

pub(crate) fn stop_lifetime(record: &mut InstanceRecord, now: TimeMs) {
    let left = record.expires.take().map(|at| at.since(now));
    let has_expired = std::mem::take(&mut record.pausing);
    record.pause = Some(SandboxPause {
        lifetime_left: if has_expired {
            record.spec.timeout
        } else {
            left
        },
        renewed: record.pause.is_some(),
        waking: record.is_waking(),
        since: record.pause.map_or(now, |pause| pause.since),
    });
}

/// Ends the pause, if there is one.
pub(crate) fn restart_lifetime(record: &mut InstanceRecord, now: TimeMs) {
    if record.pausing {
        stop_lifetime(record, now);
    }
    if let Some(pause) = record.pause.take() {
        record.expires = pause.lifetime_left.map(|left| now.after(left));
    }
}
