//! Preserves the user's changes to a server's context when that server restarts.

use std::time::Duration;

use prism_api::routes;
use prism_client::Client;
use prism_types::{Name, Reason};

use crate::context::{self, Context};

/// How long the server that has just started may take to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// The context that a server has `started` with, with the token and the namespace of the one that has its name and address, as far as
/// they are good there: it may be another cluster by now.
pub async fn merged(name: Option<&Name>, started: Context) -> Context {
    let Some(known) =
        known(name).filter(|known| known.api == started.api && known.token != started.token)
    else {
        return started;
    };
    let theirs = Context {
        pin: known.pin.as_ref().and(started.pin.clone()),
        ..known
    };
    if let Some(client) = client(&theirs)
        && let answer = client.call(routes::ClusterGet).await
        // A token for a few things is refused this one, and is good. Without a leader the server's own has not changed.
        && answer.err().is_none_or(|e| matches!(e.reason(), Some(Reason::Forbidden | Reason::NotLeader)))
    {
        return theirs;
    }
    let is_there = match (&theirs.namespace, client(&started)) {
        (Some(name), Some(client)) => client
            .call(routes::NamespaceGet.at(name.as_str()))
            .await
            .err()
            .is_none_or(|e| e.reason() != Some(Reason::NotFound)),
        _ => false,
    };
    Context {
        namespace: theirs.namespace.filter(|_| is_there),
        ..started
    }
}

fn known(name: Option<&Name>) -> Option<Context> {
    let mut all = context::load(&context::path().ok()?).ok()?;
    all.contexts
        .remove(&name.map_or("local", Name::as_str).parse::<Name>().ok()?)
}

fn client(context: &Context) -> Option<Client> {
    let security = context.tls_settings().read().ok()?;
    Client::with_tls(&context.api, context.token.as_deref(), PATIENCE, &security).ok()
}
