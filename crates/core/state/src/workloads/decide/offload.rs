//! Checks a workload's `pools`, and that its name is not in use on another cluster.

use prism_spec::WorkloadSpec;
use prism_types::{Reason, Rejection, is_default};

use crate::{SentKind, State};

/// Returns the field at fault with the rejection.
pub(super) fn check(state: &State, spec: &WorkloadSpec) -> Result<(), (&'static str, Rejection)> {
    let instance = &*spec.instance;
    let stack = instance.service.stack.as_ref().map(|it| &it.stack);
    let sent = state
        .sent_named(SentKind::Workload, &instance.namespace, &spec.name)
        .or_else(|| state.sent_named(SentKind::Stack, &instance.namespace, stack?));
    if let Some(sent) = sent {
        return Err(("cluster", sent.cannot_move()));
    }
    let rules = &*instance.attached.offload;
    if is_default(rules) {
        return Ok(());
    }
    let invalid = |field, why: String| (field, Rejection::new(Reason::Invalid, why));
    state
        .require_format_4("workloads with `pools`, `cluster` or `export_secrets`")
        .map_err(|why| ("pools", why))?;
    if let Some(cluster) = &rules.cluster {
        let why = format!("workload {} must run on cluster {cluster}", spec.name);
        return Err(invalid("cluster", why));
    }
    let is_usable = |name: &_| state.pool(name).is_some_and(|pool| !pool.deleting);
    if let Some(name) = rules.pools.names().find(|name| !is_usable(name)) {
        return Err(invalid("pools", format!("pools: there is no pool {name}")));
    }
    spec.check_pools().map_err(|why| invalid("pools", why))
}
