//! Edits one service of a stack, and records the edits for the stack's later deploys.

use prism_types::{Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::workloads::decide as workloads;
use crate::{DataFormat, Reply, ServiceEditRequest};

pub(crate) fn edit_service(
    d: &mut ChangeBuilder<'_>,
    request: &ServiceEditRequest,
) -> Result<Reply, Rejection> {
    let (state, spec) = (d.state, &request.spec);
    state.require_format(DataFormat::Turns, "edits of a stack's services")?;
    let found = state.workload(request.id).and_then(|workload| {
        let stack = state.stack_of(workload).filter(|it| !it.deleting)?;
        let (service, _) = stack.services.iter().find(|it| *it.1 == request.id)?;
        Some((stack, service))
    });
    let Some((old, service)) = found else {
        let message = format!("workload {} has left its stack", spec.name);
        return Err(Rejection::new(Reason::Conflict, message));
    };
    let reply = workloads::edit_service(d, request.id, spec, request.expected)?;
    workloads::settle_relations(d)?;
    let mut new = old.clone();
    new.edits.insert(service.clone(), request.edits.clone());
    new.edits.retain(|_, edits| !edits.is_empty());
    new.volumes.add_owned(&spec.instance);
    if !d.changes.is_empty() || new != *old {
        (new.version, new.updated) = (old.version + 1, d.now);
        new.author.clone_from(&d.caller_name);
        let message = format!("had its service {service} edited {}", d.by_caller());
        super::emit(d, &new, "stack.updated", &message);
        super::store_or_remove(d, new);
    }
    Ok(reply)
}
