//! Sets and removes secrets.

use prism_types::{Name, Reason, Rejection};

use super::draft::ChangeBuilder;
use crate::{Change, Reply, SecretRecord, Subject, Visibility};

/// Most of one namespace.
const SECRETS_MAX: usize = 1_000;

pub(super) fn set(d: &mut ChangeBuilder<'_>, new: &SecretRecord) -> Result<Reply, Rejection> {
    let SecretRecord {
        namespace, name, ..
    } = new;
    d.state
        .find_namespace(namespace.as_str(), &Visibility::everything())?;
    if d.state
        .secrets()
        .filter(|other| other.namespace == *namespace && other.name != *name)
        .count()
        >= SECRETS_MAX
    {
        return Err(Rejection::new(
            Reason::Invalid,
            format!("namespace {namespace} has reached the limit of {SECRETS_MAX} secrets"),
        ));
    }
    d.event(
        "secret.set",
        Subject::Namespace(namespace.clone()),
        None,
        format!("secret {name} set"),
    );
    d.changes.push(Change::Secret(new.clone()));
    Ok(Reply::Ok)
}

pub(super) fn remove(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    name: &str,
) -> Result<Reply, Rejection> {
    if d.state.secret(namespace, name).is_none() {
        return Err(Rejection::new(
            Reason::NotFound,
            format!("there is no secret {name} in namespace {namespace}"),
        ));
    }
    d.event(
        "secret.removed",
        Subject::Namespace(namespace.clone()),
        None,
        format!("secret {name} removed"),
    );
    d.changes
        .push(Change::SecretRemoved(namespace.clone(), name.to_owned()));
    Ok(Reply::Ok)
}
