//! Sets and renews allowances, and charges VM snapshots to the disk quota.

use prism_types::{Reason, Rejection};

use super::record::next_month;
use super::{AllowanceChange, AllowanceHolder, AllowanceLimits, AllowanceRecord, services};
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::volumes::storage::WorkloadSlot;
use crate::workloads::decide::disks;
use crate::{DataFormat, Reply, State, Subject, Visibility};

const ALLOWANCES_MAX: usize = 10_000;

/// A command on allowances and on usage that counts against a quota.
#[derive(Clone, Debug)]
pub enum AllowanceCommand {
    /// Replaces a holder's limits. Without any limit, removes its allowance.
    Set(AllowanceHolder, Box<AllowanceLimits>),
    /// Records how many disk snapshots a replica has.
    CountSnapshots(WorkloadSlot, u32),
    /// Counts one more disk snapshot, if the namespace's disk quota allows it.
    ReserveSnapshot(WorkloadSlot),
}

impl AreaCommand for AllowanceCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Set(holder, limits) => set(d, holder, **limits)?,
            Self::CountSnapshots(slot, count) => disks::count_snapshots(d, *slot, Some(*count))?,
            Self::ReserveSnapshot(slot) => disks::count_snapshots(d, *slot, None)?,
        }
        Ok(Reply::Ok)
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        match self {
            Self::Set(
                AllowanceHolder::Namespace(name) | AllowanceHolder::AgentType(name, _),
                _,
            ) => namespace_subject(name),
            _ => (Subject::Cluster, None),
        }
    }
}

fn set(
    d: &mut ChangeBuilder<'_>,
    holder: &AllowanceHolder,
    limits: AllowanceLimits,
) -> Result<(), Rejection> {
    let state = d.state;
    state.require_format_4("allowances")?;
    check_model_limits(state, holder, limits)?;
    if let AllowanceHolder::Namespace(name) | AllowanceHolder::AgentType(name, _) = holder {
        state.find_namespace(name.as_str(), &Visibility::everything())?;
    }
    for (limit, unit) in limits.monthly() {
        if let Some(bad) = limit.filter(|hours| !(0.0..=1e12).contains(hours)) {
            let message = format!("{unit}: expected a number from 0 to 1e12, got {bad}");
            return Err(Rejection::new(Reason::Invalid, message));
        }
    }
    let old = state.allowance(holder).map(|it| it.limits);
    if old.unwrap_or_default() == limits {
        return Ok(());
    }
    if old.is_none() && state.allowances.records.len() >= ALLOWANCES_MAX {
        let message =
            format!("the limit of {ALLOWANCES_MAX} allowances has been reached; remove one first");
        return Err(Rejection::new(Reason::Conflict, message));
    }
    if !state.has_allowances() {
        services::admit(
            d,
            &mut state
                .instances()
                .filter(|it| it.node.or(it.disk_node).is_some()),
        );
    }
    let (holder, renews) = (holder.clone(), next_month(d.now));
    d.push(match limits == AllowanceLimits::default() {
        true => AllowanceChange::Removed(holder),
        false => AllowanceChange::Put(Box::new(AllowanceRecord {
            holder,
            limits,
            renews,
        })),
    });
    Ok(())
}

fn check_model_limits(
    state: &State,
    holder: &AllowanceHolder,
    limits: AllowanceLimits,
) -> Result<(), Rejection> {
    let only_models = AllowanceLimits {
        models: limits.models,
        ..AllowanceLimits::default()
    };
    if matches!(holder, AllowanceHolder::AgentType(..)) && limits != only_models {
        let message = "an agent type's allowance can limit only model calls; set the other limits on its namespace";
        return Err(Rejection::new(Reason::Invalid, message));
    }
    match only_models == AllowanceLimits::default() {
        true => Ok(()),
        false => state.require_format(DataFormat::Turns, "limits on model calls"),
    }
}

pub(crate) fn tick(d: &mut ChangeBuilder<'_>) {
    let first = d.state.allowances.timers.first();
    if first.is_some_and(|(at, _)| *at <= d.now) {
        renew(d);
    }
}

/// Moves every allowance to the current month.
pub(crate) fn renew(d: &mut ChangeBuilder<'_>) {
    let (state, renews) = (d.state, next_month(d.now));
    for old in state.allowances().filter(|it| it.renews != renews) {
        d.push(AllowanceChange::Put(Box::new(AllowanceRecord {
            renews,
            ..old.clone()
        })));
    }
}
