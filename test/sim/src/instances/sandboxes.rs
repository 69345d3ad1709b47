//! Generates requests for sandboxes. The network reorders them, so lifetime changes race with each
//! other and with pauses, expiry and stops.

use std::sync::Arc;

use prism_lifecycle::Input;
use prism_spec::ImageRef;
use prism_state::{Command, DataFormat, InstanceCommand, State};
use prism_types::{InstanceId, Millis, TimeMs};

use super::specs::container;
use super::{Feature, NodeStep};
use crate::rng::Rng;
use crate::sim::Sim;
use crate::worker::Worker;

const MAX_SANDBOXES: usize = 3;

fn has_pauses(sim: &Sim, state: &State) -> bool {
    Feature::Pauses.is_on(sim) && state.data_format() != DataFormat::Legacy
}

/// Creates, stops, starts or deletes a sandbox.
pub(super) fn command(sim: &mut Sim, state: &State) -> Command {
    let has_pauses = has_pauses(sim, state);
    let rng = &mut sim.instance_rng;
    let mut existing = state.sandboxes().filter(|sandbox| !sandbox.is_deleted());
    let Some(sandbox) = existing.nth(rng.index(MAX_SANDBOXES)) else {
        let mut spec = container(ImageRef::Host, None)
            .to_sandbox()
            .expect("a container is a sandbox");
        if has_pauses {
            spec.timeout = Some(lifetime(rng));
            spec.pause.on_timeout = rng.permille(500);
            spec.pause.retention = Some(retention(rng)).filter(|time| time.0 > 0);
        }
        return Command::Instance(InstanceCommand::CreateSandbox {
            id: InstanceId::new(1, u128::from(rng.next_u64())),
            spec: Arc::new(spec),
        });
    };
    let id = sandbox.id;
    if rng.permille(200) {
        Command::Instance(InstanceCommand::DeleteSandbox { id })
    } else if sandbox.state.is_final() {
        Command::Instance(InstanceCommand::StartSandbox { id })
    } else {
        Command::Instance(InstanceCommand::StopSandbox { id })
    }
}

/// May pause or resume a sandbox, and returns concurrent changes to its lifetime.
pub(super) fn race(sim: &mut Sim, state: &State, workers: &[Worker], now: TimeMs) -> Vec<Command> {
    let existing = Vec::from_iter(state.sandboxes().filter(|sandbox| !sandbox.is_deleted()));
    let Some(sandbox) = sim
        .instance_rng
        .pick(&existing)
        .filter(|_| has_pauses(sim, state))
    else {
        return Vec::new();
    };
    let id = sandbox.id;
    // The gateway calls the node directly, and the leader learns the result from a report.
    if let Some(worker) = workers.iter().find(|w| sandbox.node == Some(w.node))
        && sandbox.is_ready()
        && sim.instance_rng.permille(600)
    {
        let request = Input::SetPaused(id, !sandbox.is_paused());
        worker.schedule_soon(sim, NodeStep::Deliver(request));
    }
    let rng = &mut sim.instance_rng;
    let count = rng.below(3);
    Vec::from_iter((0..count).map(|_| match rng.below(8) {
        0 => Command::Instance(InstanceCommand::SetSandboxTimeout {
            id,
            until: Some(now.after(lifetime(rng))),
        }),
        1 => Command::Instance(InstanceCommand::UpdateSandbox {
            id,
            network: None,
            pause_retention: Some(retention(rng)),
        }),
        _ => Command::Instance(InstanceCommand::ExtendSandbox {
            id,
            lifetime: lifetime(rng),
            renew: rng.permille(500),
        }),
    }))
}

fn lifetime(rng: &mut Rng) -> Millis {
    Millis(rng.within(500, 12_000))
}

/// Zero is unlimited.
fn retention(rng: &mut Rng) -> Millis {
    [Millis(0), Millis(8_000), Millis::DAY][rng.index(3)]
}
