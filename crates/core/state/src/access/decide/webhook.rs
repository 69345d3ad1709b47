//! Sets and removes webhooks and records their delivery progress.

use prism_types::{Id, Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, Reply, Subject, Visibility, WebhookProgress, WebhookRecord};

/// Maximum number of webhooks per namespace.
const WEBHOOKS_MAX: usize = 20;

/// Creates or updates a webhook. A new webhook starts at the next event. An updated one keeps its
/// position and retries failed deliveries immediately.
pub(crate) fn set(d: &mut ChangeBuilder<'_>, new: &WebhookRecord) -> Result<Reply, Rejection> {
    let WebhookRecord {
        namespace, name, ..
    } = new;
    d.state
        .find_namespace(namespace.as_str(), &Visibility::everything())?;
    let mut record = new.clone();
    record.owner_token = d.actor.as_ref().map(|actor| actor.token);
    match d.state.webhook(namespace, name) {
        Some(old) => (record.id, record.progress) = (old.id, old.progress.clone()),
        None if d
            .state
            .webhooks()
            .filter(|other| other.namespace == *namespace)
            .count()
            >= WEBHOOKS_MAX =>
        {
            let why =
                format!("namespace {namespace} has reached the limit of {WEBHOOKS_MAX} webhooks");
            return Err(Rejection::new(Reason::Invalid, why));
        }
        None => record.progress.next = d.state.meta().events_next,
    }
    record.progress.quiet_until = d.now;
    record
        .progress
        .pending
        .iter_mut()
        .for_each(|delivery| delivery.due = d.now);
    d.event(
        "webhook.set",
        Subject::Namespace(namespace.clone()),
        None,
        format!("webhook {name} set"),
    );
    d.push(AccessChange::Webhook(Box::new(record)));
    Ok(Reply::Ok)
}

pub(crate) fn advance(d: &mut ChangeBuilder<'_>, id: Id, progress: &WebhookProgress) -> Reply {
    let Some(old) = d.state.webhooks().find(|hook| hook.id == id) else {
        return Reply::Ok;
    };
    if progress.dropped > old.progress.dropped {
        let why = progress.last_error.as_deref().unwrap_or_default();
        d.event_in(
            &old.namespace,
            "webhook.dropped",
            Subject::Namespace(old.namespace.clone()),
            format!("webhook {} dropped {why}", old.name),
        );
    }
    d.push(AccessChange::Webhook(Box::new(WebhookRecord {
        progress: progress.clone(),
        ..old.clone()
    })));
    Reply::Ok
}

pub(crate) fn pause(d: &mut ChangeBuilder<'_>, id: Id) -> Result<Reply, Rejection> {
    d.state.require_format_4("paused webhooks")?;
    let Some(old) = d
        .state
        .webhooks()
        .find(|hook| hook.id == id && !hook.paused)
    else {
        return Ok(Reply::Ok);
    };
    let subject = Subject::Namespace(old.namespace.clone());
    d.event(
        "webhook.set",
        subject,
        None,
        format!("webhook {} paused", old.name),
    );
    d.push(AccessChange::Webhook(Box::new(WebhookRecord {
        paused: true,
        ..old.clone()
    })));
    Ok(Reply::Ok)
}

pub(crate) fn remove(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    name: &Name,
) -> Result<Reply, Rejection> {
    if d.state.webhook(namespace, name).is_none() {
        return Err(Rejection::new(
            Reason::NotFound,
            format!("there is no webhook {name} in namespace {namespace}"),
        ));
    }
    d.event(
        "webhook.removed",
        Subject::Namespace(namespace.clone()),
        None,
        format!("webhook {name} removed"),
    );
    d.push(AccessChange::WebhookRemoved(
        namespace.clone(),
        name.clone(),
    ));
    Ok(Reply::Ok)
}
