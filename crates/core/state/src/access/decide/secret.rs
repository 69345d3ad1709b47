//! Sets and removes secrets.

use prism_types::{Millis, Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, Reply, SecretRecord, Subject, Visibility};

/// Most of one namespace.
const SECRETS_MAX: usize = 1_000;

pub(crate) fn set(d: &mut ChangeBuilder<'_>, new: &SecretRecord) -> Result<Reply, Rejection> {
    let SecretRecord {
        namespace, name, ..
    } = new;
    if new.pool_and_name().is_some() {
        d.state.require_format_4("a pool's own secrets")?;
    }
    if new.vault.is_some() {
        d.state.require_named_format("secrets from Vault")?;
    }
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
        format!("secret {} set", SecretRecord::display_name(name)),
    );
    d.push(AccessChange::Secret(new.clone()));
    Ok(Reply::Ok)
}

pub(crate) fn refresh(
    d: &mut ChangeBuilder<'_>,
    seen: &SecretRecord,
    result: &Result<Vec<u8>, String>,
) -> Reply {
    let (mut new, name) = (seen.clone(), &seen.name);
    let is_current = d.state.secret(&seen.namespace, name) == Some(seen);
    let Some(source) = new.vault.as_mut().filter(|_| is_current) else {
        return Reply::Ok;
    };
    let subject = Subject::Namespace(seen.namespace.clone());
    match result {
        Ok(sealed) if *sealed != seen.sealed => {
            new.sealed.clone_from(sealed);
            // Workloads detect a new value by this time, so it must differ whatever the clock says.
            new.updated = d.now.max(seen.updated.after(Millis(1)));
            d.event(
                "secret.set",
                subject,
                None,
                format!(
                    "secret {} changed in Vault",
                    SecretRecord::display_name(name)
                ),
            );
        }
        Err(error) if source.error.is_none() => {
            let message = format!(
                "secret {} keeps its last value: {error}",
                SecretRecord::display_name(name)
            );
            d.event("secret.refresh_failed", subject, None, message);
        }
        _ => {}
    }
    source.error = result.as_ref().err().cloned();
    if new != *seen {
        d.push(AccessChange::Secret(new));
    }
    Reply::Ok
}

pub(crate) fn remove(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    name: &str,
) -> Result<Reply, Rejection> {
    let Some(record) = d.state.secret(namespace, name) else {
        return Err(Rejection::new(
            Reason::NotFound,
            SecretRecord::missing_message(namespace, name),
        ));
    };
    let mut used = d.state.route_secrets();
    if let Some((workload, _)) =
        used.find(|(w, secret)| w.namespace == *namespace && *secret == name)
    {
        let message = format!(
            "a route of workload {} uses the secret {name}; change the route's `tls` first",
            workload.name
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    if let Some(pool) = d.state.pool_using_secret(namespace, |used| used == name) {
        let name = record.pool_and_name().map_or(name, |(_, own)| own);
        let message = format!(
            "pool {} needs the secret {name} to remove its machines; change or remove the pool first",
            pool.spec.name
        );
        return Err(Rejection::new(Reason::Conflict, message));
    }
    d.event(
        "secret.removed",
        Subject::Namespace(namespace.clone()),
        None,
        format!("secret {} removed", SecretRecord::display_name(name)),
    );
    d.push(AccessChange::SecretRemoved(
        namespace.clone(),
        name.to_owned(),
    ));
    Ok(Reply::Ok)
}
