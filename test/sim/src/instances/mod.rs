//! Sandboxes and workloads. The controllers, the instance manager and the leader's resume decisions
//! are production code, and the driver is the fake one.
//!
//! In a run without instances, this module plans no event and leaves the main random stream alone.

mod activity;
pub mod coverage;
mod executor;
mod operations;
mod operator;
mod sandboxes;
mod schedules;
mod specs;

use prism_spec::{ContainerSpec, ProcessSpec};
use prism_state::{Command, State, WorkloadCommand};
use prism_types::{DriverOffer, NodeOffers, VolumeAccess};

use crate::rng::mix;
use crate::sim::Sim;

pub use executor::{InstanceNode, NodeStep};
pub(crate) use schedules::SCHEDULE_PERIOD;
pub(crate) use specs::TestImage;

/// The kinds that every worker offers.
const KINDS: [&str; 2] = [ContainerSpec::KIND, ProcessSpec::KIND];
/// One network file system that every worker offers.
pub(crate) const NETWORK_VOLUME: &str = "shared";
/// A directory on each worker's own disk.
const LOCAL_VOLUME: &str = "local";

/// Activity that only half of the runs have, so that it does not crowd out the rest.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    Drains,
    Pauses,
    Schedules,
}

impl Feature {
    pub(crate) fn is_on(self, sim: &Sim) -> bool {
        sim.has_instances
            && sim.agents.scripts.is_empty()
            && (mix(!sim.setup.fault_phase_ms) >> self as u32) & 1 == 1
    }
}

pub(crate) fn offers(sim: &Sim) -> NodeOffers {
    let driver = DriverOffer {
        can_pause: true,
        ..DriverOffer::default()
    };
    NodeOffers {
        drivers: Feature::Pauses
            .is_on(sim)
            .then(|| (ContainerSpec::KIND.to_owned(), driver))
            .into_iter()
            .collect(),
        kinds: KINDS.map(str::to_owned).into(),
        volumes: [NETWORK_VOLUME, LOCAL_VOLUME]
            .into_iter()
            .map(|name| {
                (
                    name.parse().expect("letters are a name"),
                    VolumeAccess::ReadWrite,
                )
            })
            .collect(),
        ..NodeOffers::default()
    }
}

/// The commands of [`crate::bugs::Bug::OldReplicasStopAtOnce`].
pub(crate) fn delete_outdated(state: &State) -> impl Iterator<Item = Command> {
    state.instances().filter_map(move |instance| {
        let is_outdated =
            instance.parent.replica()?.revision != state.workload_of(instance)?.revision;
        (is_outdated && instance.is_ready()).then(|| {
            Command::Workload(WorkloadCommand::DeleteInstance {
                id: instance.id,
                reason: None,
                message: String::new(),
            })
        })
    })
}
