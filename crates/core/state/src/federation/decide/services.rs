//! Decides commands about workloads and stacks on other clusters.

use prism_types::{Reason, Rejection};

use super::moves::usable_cluster;
use crate::decide::draft::ChangeBuilder;
use crate::{FederationChange, SentCommand, SentKind, SentPhase, SentService, State, Subject};

const SERVICES_MAX: usize = 1_000;

pub(super) fn decide(d: &mut ChangeBuilder<'_>, command: &SentCommand) -> Result<(), Rejection> {
    let state = d.state;
    let id = match command {
        SentCommand::Claim(new) => return claim(d, new),
        SentCommand::Report(id, _)
        | SentCommand::Remove { id, .. }
        | SentCommand::Removed { id, .. } => *id,
    };
    let Some(old) = state.sent_service(id) else {
        return Ok(());
    };
    let mut new = old.clone();
    match command {
        SentCommand::Report(_, Ok(status)) => (new.status, new.unknown) = (status.clone(), None),
        SentCommand::Report(_, Err(why)) => _ = new.unknown.get_or_insert((d.now, why.clone())),
        SentCommand::Remove { volumes, .. } => {
            new.phase = SentPhase::Removing { volumes: *volumes }
        }
        SentCommand::Removed { has_volumes, .. } if old.phase != SentPhase::Active => {
            let mut message = format!("{old} was removed from cluster {}", old.cluster);
            if *has_volumes && old.phase == (SentPhase::Removing { volumes: true }) {
                message += "; volumes that may belong to other work were kept";
            }
            event(d, old, "cluster.work_removed", message);
            if !has_volumes {
                d.push(FederationChange::ServiceRemoved(id));
                return Ok(());
            }
            (new.phase, new.status, new.unknown) = (SentPhase::Removed, Default::default(), None);
            new.status.volumes.clone_from(&old.status.volumes);
            new.claims.secrets.clear();
        }
        SentCommand::Claim(_) | SentCommand::Removed { .. } => {}
    }
    if new != *old {
        d.push(FederationChange::Service(Box::new(new)));
    }
    Ok(())
}

fn claim(d: &mut ChangeBuilder<'_>, new: &SentService) -> Result<(), Rejection> {
    let state = d.state;
    state.check_sending(new)?;
    let record = match state.sent_service(new.id) {
        Some(old) if old.claims == new.claims => return Ok(()),
        Some(old) => SentService {
            claims: new.claims.clone(),
            ..old.clone()
        },
        None => {
            let message = format!("{new} is sent to cluster {} {}", new.cluster, d.by_caller());
            event(d, new, "cluster.work_sent", message);
            new.clone()
        }
    };
    d.push(FederationChange::Service(Box::new(record)));
    Ok(())
}

impl State {
    /// Checks that work may be applied to the cluster of `new`.
    ///
    /// # Errors
    /// If its namespace may not use that cluster, or its name is in use elsewhere.
    pub fn check_sending(&self, new: &SentService) -> Result<(), Rejection> {
        let (namespace, name) = (&new.namespace, &new.name);
        self.require_format_4("workloads and stacks on other clusters")?;
        usable_cluster(self, new.cluster.as_str(), namespace)?;
        let is_here = match new.kind {
            SentKind::Workload => self.workload_named(namespace, name).is_some(),
            SentKind::Stack => self.stack(namespace, name).is_some(),
        };
        if is_here {
            let message = format!("{new} runs on this cluster and cannot move; remove it first");
            return Err(Rejection::new(Reason::Conflict, message));
        }
        let all = &self.federation.services;
        match self.sent_named(new.kind, namespace, name) {
            Some(old) if old.phase != SentPhase::Active => {
                let message = format!(
                    "{old} is being removed from cluster {}; try again when it is gone",
                    old.cluster
                );
                Err(Rejection::retryable(Reason::Conflict, message))
            }
            Some(old) if old.id != new.id || old.cluster != new.cluster => Err(old.cannot_move()),
            None if all.len() >= SERVICES_MAX && !all.contains_key(&new.id) => {
                let message = format!(
                    "other clusters hold {SERVICES_MAX} workloads and stacks of this one, or their volumes; remove some first"
                );
                Err(Rejection::new(Reason::LimitReached, message))
            }
            _ => Ok(()),
        }
    }
}

fn event(d: &mut ChangeBuilder<'_>, sent: &SentService, kind: &str, message: String) {
    let subject = Subject::Namespace(sent.namespace.clone());
    d.event_in(&sent.namespace, kind, subject, message);
}

/// Drops records without any call to their clusters.
pub(crate) fn forget_services(d: &mut ChangeBuilder<'_>, selects: impl Fn(&SentService) -> bool) {
    let state = d.state;
    for sent in state.federation.services.values().filter(|it| selects(it)) {
        d.push(FederationChange::ServiceRemoved(sent.id));
    }
}
