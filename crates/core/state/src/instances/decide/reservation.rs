//! Decides how much memory a sandbox reserves: on its node at the start, during a pause, and when it wakes.

use std::sync::Arc;

use prism_spec::InstanceSpec;
use prism_types::{Bytes, InstanceId, NodeId, Rejection, Resources, driver_feature};

use super::instance::store;
use super::sandbox::{require_sandbox, wrong_state};
use crate::decide::draft::ChangeBuilder;
use crate::{DataFormat, InstanceRecord, NodeRecord, Reply, State};

impl NodeRecord {
    fn has_format_5(&self) -> bool {
        DataFormat::from_reported(self.facts.data_format) >= DataFormat::Turns
    }

    /// Whether the node kills only work that is above its reservation when memory runs out.
    pub fn guards_memory(&self, spec: &InstanceSpec) -> bool {
        let driver = self.offers.drivers.get(spec.kind.name());
        self.has_format_5()
            && !spec.is_guest()
            && driver.is_none_or(|it| !it.missing_features.contains(driver_feature::MEMORY_GUARD))
    }

    /// Whether the node can report that a sandbox is idle, and pause it.
    pub(crate) fn can_pause_idle(&self, spec: &InstanceSpec) -> bool {
        let driver = self.offers.drivers.get(spec.kind.name());
        self.has_format_5() && driver.is_some_and(|it| it.can_pause)
    }

    /// The resources that an instance reserves while it runs on this node.
    pub fn reservation(&self, spec: &InstanceSpec) -> Resources {
        let part = spec.attached.reserve_memory;
        if spec.is_guest() || (part.is_none() && spec.pause.idle.is_none()) {
            return spec.reserves();
        }
        let part = part.filter(|_| self.guards_memory(spec));
        Resources {
            memory: part.unwrap_or(spec.resources.memory),
            ..spec.reserves()
        }
    }
}

impl State {
    /// The resources that a sandbox has released in a pause, and must reserve again before it runs.
    pub fn released_by(&self, sandbox: &InstanceRecord) -> Option<Resources> {
        let node = self.node(sandbox.node?)?.record();
        let released = node
            .reservation(&sandbox.spec)
            .minus(&sandbox.spec.reserves(), 1);
        (sandbox.spec.pause.idle.is_some() && !sandbox.state.is_final() && released.memory.0 > 0)
            .then_some(released)
    }

    /// The paused sandboxes that wait for capacity on their nodes, oldest first.
    pub fn sandboxes_waking(&self) -> impl Iterator<Item = &InstanceRecord> {
        let ids = self.index.instances.waking.iter();
        ids.filter_map(|id| self.instance(*id))
    }

    /// The running and paused sandboxes that have `pause.idle`.
    pub fn sandboxes_pausing_when_idle(&self) -> impl Iterator<Item = &InstanceRecord> {
        let ids = self.index.instances.pausing_when_idle.iter();
        ids.filter_map(|id| self.instance(*id))
    }
}

/// Returns `spec` with another memory reservation.
pub(crate) fn with_memory(spec: &Arc<InstanceSpec>, memory: Bytes) -> Arc<InstanceSpec> {
    let mut spec = Arc::clone(spec);
    if spec.requests.memory != memory {
        Arc::make_mut(&mut spec).requests.memory = memory;
    }
    spec
}

/// Frozen processes cannot allocate, so a paused sandbox needs only the memory that it holds.
pub(crate) fn release(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    held: Bytes,
) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    if !sandbox.is_paused() || sandbox.is_waking() || sandbox.spec.pause.idle.is_none() {
        let hint = "only a paused sandbox with `pause.idle` releases memory";
        return Err(wrong_state(sandbox, hint));
    }
    // The measurement of a node without the guard misses in-memory files.
    let node = sandbox.node.and_then(|id| d.state.node(id));
    let is_measured = node.is_some_and(|node| node.record().guards_memory(&sandbox.spec));
    if is_measured && held < sandbox.spec.requests.memory {
        let mut record = sandbox.clone();
        record.spec = with_memory(&sandbox.spec, held);
        store(d, record);
    }
    Ok(Reply::Ok)
}

/// Restores a sandbox's reservation at once if its node has the capacity, and otherwise leaves that to the scheduler.
pub(crate) fn request(d: &mut ChangeBuilder<'_>, id: InstanceId) -> Result<Reply, Rejection> {
    let sandbox = require_sandbox(d, id)?;
    if let Some(node) = sandbox.node
        && !restore(d, sandbox, node)
        && sandbox.is_paused()
        && !sandbox.is_waking()
    {
        store(d, with_waking(sandbox, true));
    }
    Ok(Reply::Ok)
}

/// Returns whether the sandbox has its whole reservation afterwards.
pub(crate) fn restore(d: &mut ChangeBuilder<'_>, sandbox: &InstanceRecord, node: NodeId) -> bool {
    let Some(node) = d.state.node(node).filter(|_| sandbox.node == Some(node)) else {
        return false;
    };
    let mut record = with_waking(sandbox, false);
    if let Some(released) = d.state.released_by(sandbox) {
        let reserved = d.reserved(node).plus(&released, 1);
        if reserved.memory > node.record().capacity.memory {
            return false;
        }
        d.set_reserved(node, reserved);
        record.spec = with_memory(
            &sandbox.spec,
            node.record().reservation(&sandbox.spec).memory,
        );
    }
    if record != *sandbox {
        store(d, record);
    }
    true
}

fn with_waking(sandbox: &InstanceRecord, waking: bool) -> InstanceRecord {
    let mut record = sandbox.clone();
    if let Some(pause) = &mut record.pause {
        pause.waking = waking;
    }
    record
}
