//! Views of what nodes offer to VMs and microVMs.

use prism_api::StoragePoolView;
use prism_spec::{IsolationSpec, JobSpec, MicroVmSpec};
use prism_state::{State, infeasible_reason};
use prism_types::NodeOffers;

const NAMED_NODES_MAX: usize = 10;

pub(super) fn storage_pools(offers: &NodeOffers) -> Option<Vec<StoragePoolView>> {
    let pools = &offers.storage.pools;
    let views = pools.iter().map(|(name, space)| StoragePoolView {
        name: name.to_string(),
        total_bytes: space.total.0,
        free_bytes: space.free.0,
    });
    (!pools.is_empty()).then(|| views.collect())
}

/// The nodes that would run the job's tasks on an emulated CPU.
pub(crate) fn emulating_nodes(state: &State, spec: &JobSpec) -> Option<Vec<String>> {
    if spec.isolation != IsolationSpec::MicroVm {
        return None;
    }
    let emulating = state.nodes().map(|node| node.record()).filter(|node| {
        let driver = node.offers.drivers.get(MicroVmSpec::KIND);
        driver.is_some_and(|driver| driver.emulated) && infeasible_reason(node, spec).is_none()
    });
    let names = Vec::from_iter(
        emulating
            .take(NAMED_NODES_MAX)
            .map(|node| node.name.to_string()),
    );
    (!names.is_empty()).then_some(names)
}
