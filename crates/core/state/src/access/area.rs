//! Loading, restoring, clock steps and namespace removal for namespaces, tokens, secrets and webhooks.

use prism_types::{Name, Reason, Rejection};

use super::codec::unpack_token;
use crate::area::{Area, AreaChange};
use crate::codec::{unpack, unpack_v1_or_v2};
use crate::decide::clock::ClockStep;
use crate::decide::draft::ChangeBuilder;
use crate::decide::restore::{RestoreBuilder, RestoreConflicts};
use crate::load::StoredRecord;
use crate::prefix::Prefix;
use crate::{
    AccessChange, Change, CorruptRecord, JoinTokenRecord, NamespaceRecord, State, TokenRecord,
};

pub(crate) struct Access;

impl Access {
    pub const PREFIXES: &[Prefix] = &[
        Prefix::backed_up("namespaces/"),
        Prefix::local("tokens/"),
        Prefix::local("joins/"),
        Prefix::backed_up("owners/"),
        Prefix::backed_up("secrets/"),
        Prefix::backed_up("webhooks/"),
        Prefix::backed_up("users/"),
        Prefix::backed_up("oidc/"),
    ];
}

impl Area for Access {
    fn load(&self, state: &mut State, records: &[StoredRecord<'_>]) -> Result<(), CorruptRecord> {
        for record in records {
            let change = match record.kind {
                "namespaces" => AccessChange::Namespace(record.decode(unpack_v1_or_v2)?),
                "tokens" => AccessChange::Token(record.decode(unpack_token)?),
                "joins" => AccessChange::JoinToken(record.decode(unpack)?),
                "owners" => AccessChange::Owner(record.id()?, record.decode(unpack)?),
                "secrets" => AccessChange::Secret(record.decode(unpack)?),
                "webhooks" => AccessChange::Webhook(record.decode(unpack)?),
                "users" => AccessChange::User(record.decode(unpack)?),
                "oidc" => AccessChange::IdentityProvider(Some(record.decode(unpack)?)),
                _ => return Err(record.unknown()),
            };
            change.apply(state);
        }
        Ok(())
    }

    fn dump(&self, state: &State, out: &mut Vec<Change>) {
        out.extend(credentials(state));
        out.extend(
            configured_namespaces(state)
                .map(|it| Change::Access(AccessChange::Namespace(it.clone()))),
        );
        out.extend(
            state
                .webhooks()
                .map(|it| Change::Access(AccessChange::Webhook(Box::new(it.clone())))),
        );
    }

    fn restore_conflicts(&self, state: &State, conflicts: &mut RestoreConflicts) {
        let namespaces = || configured_namespaces(state);
        let first = namespaces().next().map(|it| it.name.to_string());
        conflicts.add("namespace", namespaces().count(), first);
    }

    fn restore(&self, builder: &mut RestoreBuilder, target: &State) -> Result<(), Rejection> {
        builder.apply(credentials(target).collect());
        let progress = crate::WebhookProgress {
            next: builder.state.meta.events_next,
            ..Default::default()
        };
        let renumbered = target.webhooks().cloned().map(|hook| crate::WebhookRecord {
            progress: progress.clone(),
            ..hook
        });
        builder.apply(
            renumbered
                .map(Box::new)
                .map(AccessChange::Webhook)
                .map(Change::Access)
                .collect(),
        );
        builder.apply(builder.state.orphaned_owners().collect());
        Ok(())
    }

    fn step_clock(&self, d: &mut ChangeBuilder<'_>, step: ClockStep) {
        if let ClockStep::By(by @ ..0) = step {
            shorten_tokens(d, by);
        }
    }

    fn check_namespace_unused(&self, d: &ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        for (group, grant) in d.state.identity_provider().iter().flat_map(|it| &it.groups) {
            if grant.scope.namespaces.iter().any(|all| all.contains(name)) {
                let message = format!(
                    "group {group:?} is mapped to namespace {name}; change that first (see prismctl oidc get)"
                );
                return Err(Rejection::new(Reason::WrongState, message));
            }
        }
        let scoped = d.state.tokens().filter(|t| is_scoped_to(t, name));
        let tokens = scoped
            .filter(|t| t.expires.is_none_or(|at| at > d.now))
            .count();
        if tokens > 0 {
            // The tokens would grant access to a future namespace with the same name.
            return Err(Rejection::new(
                Reason::WrongState,
                format!(
                    "namespace {name} is used by {tokens} tokens; revoke them first (see prismctl token ls)"
                ),
            ));
        }
        Ok(())
    }

    fn remove_namespace(&self, d: &mut ChangeBuilder<'_>, name: &Name) -> Result<(), Rejection> {
        let state = d.state;
        let hooks = state.webhooks().filter(|hook| hook.namespace == *name);
        d.changes.extend(hooks.map(|hook| {
            Change::Access(AccessChange::WebhookRemoved(
                name.clone(),
                hook.name.clone(),
            ))
        }));
        let secrets = state.secrets().filter(|secret| secret.namespace == *name);
        d.changes.extend(secrets.map(|secret| {
            Change::Access(AccessChange::SecretRemoved(
                name.clone(),
                secret.name.clone(),
            ))
        }));
        let expired = state.tokens().filter(|t| is_scoped_to(t, name));
        d.changes
            .extend(expired.map(|t| Change::Access(AccessChange::TokenRemoved(t.id))));
        Ok(())
    }
}

fn is_scoped_to(token: &TokenRecord, name: &Name) -> bool {
    let namespaces = token.scope.namespaces.as_ref();
    namespaces.is_some_and(|namespaces| namespaces.contains(name))
}

/// Tokens expire by wall-clock time, even while the machine sleeps. Those created while the clock was
/// ahead would outlive their requested lifetime.
fn shorten_tokens(d: &mut ChangeBuilder<'_>, by: i64) {
    let (state, now) = (d.state, d.now);
    let is_affected = |token: &&TokenRecord| token.created > now || !token.logins.is_empty();
    for mut token in state.tokens.values().filter(is_affected).cloned() {
        if token.created > now {
            if token.requested_expiry().is_some() {
                token.renewed_until = token.renewed_until.map(|at| at.stepped(by));
            }
            token.created = token.created.stepped(by);
            token.expires = token.expires.map(|at| at.stepped(by));
        }
        for login in &mut token.logins {
            login.expires = login.expires.stepped(by);
        }
        d.push(AccessChange::Token(token));
    }
    for token in state
        .join_tokens
        .values()
        .filter(|token| token.created > now)
    {
        d.push(AccessChange::JoinToken(JoinTokenRecord {
            created: token.created.stepped(by),
            expires: token.expires.stepped(by),
            ..token.clone()
        }));
    }
}

fn configured_namespaces(state: &State) -> impl Iterator<Item = &NamespaceRecord> {
    let all = state.namespaces.0.values();
    all.filter(|it| **it != NamespaceRecord::unconfigured(it.name.clone()))
}

/// The tokens, secrets, owners and users, which a cluster keeps when it restores a backup.
fn credentials(state: &State) -> impl Iterator<Item = Change> {
    let tokens = state.tokens().cloned().map(AccessChange::Token);
    let joins = state.join_tokens().cloned().map(AccessChange::JoinToken);
    let secrets = state.secrets().cloned().map(AccessChange::Secret);
    let owners = state.owners.iter();
    let owners = owners.map(|(id, owner)| AccessChange::Owner(*id, owner.clone()));
    let all = tokens.chain(joins).chain(owners).chain(secrets);
    let users = state.users().cloned().map(Box::new).map(AccessChange::User);
    let provider = state.identity_provider().cloned().map(Box::new);
    let provider = provider.map(|it| AccessChange::IdentityProvider(Some(it)));
    all.chain(users).chain(provider).map(Change::Access)
}
