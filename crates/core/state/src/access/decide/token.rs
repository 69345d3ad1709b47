//! Creates and revokes API tokens. Only a digest of each secret is stored.

use std::collections::BTreeSet;

use prism_spec::{InstanceSpec, JobSpec};
use prism_types::{Millis, Name, Noun, Reason, Rejection, Rights, TimeMs, TokenId, Verb};

use crate::decide::draft::ChangeBuilder;
use crate::{AccessChange, AccessNeeds, Change, Reply, Role, Subject, TokenRecord, Visibility};

/// Maximum number of valid tokens.
const TOKENS_MAX: usize = 10_000;
/// Keeps a user without the admin role from using up [`TOKENS_MAX`].
const USER_TOKENS_MAX: usize = 50;

pub(crate) fn create(
    d: &mut ChangeBuilder<'_>,
    new: TokenRecord,
    by: Option<TokenId>,
) -> Result<Reply, Rejection> {
    if !(1..=100).contains(&new.name.chars().count()) {
        return Err(Rejection::new(
            Reason::Invalid,
            "a token name must be 1 to 100 characters long",
        ));
    }
    if !new.rights.is_empty() {
        d.state.require_format_4("separate rights")?;
    }
    if let Some(by) = by {
        check_creator(d, by, &new)?;
    }
    for name in new.scope.namespaces.iter().flatten() {
        d.state
            .find_namespace(name.as_str(), &Visibility::everything())?;
    }
    remove_expired(d);
    let new = d.state.with_renewal(new);
    insert(d, new)
}

/// Stores a new token whose permissions have been checked.
pub(crate) fn insert(d: &mut ChangeBuilder<'_>, new: TokenRecord) -> Result<Reply, Rejection> {
    let taken = d.state.tokens.contains_key(&new.id);
    if taken || d.state.index.access.token_by_hash.contains_key(&new.hash) {
        return Err(Rejection::new(
            Reason::Conflict,
            "this token already exists",
        ));
    }
    enforce_user_limit(d, &new)?;
    let is_valid =
        |t: &&TokenRecord| t.agent.is_none() && t.requested_expiry().is_none_or(|at| at > d.now);
    let valid_count = d.state.tokens.values().filter(is_valid).count();
    if valid_count >= TOKENS_MAX {
        return Err(Rejection::new(
            Reason::Overloaded,
            format!("the limit of {TOKENS_MAX} tokens has been reached; revoke some first"),
        ));
    }
    let id = new.id;
    let message = format!(
        "token {:?} created: {}",
        new.name,
        describe_permissions(&new, d.now)
    );
    d.push(AccessChange::Token(new));
    d.event("token.created", Subject::Token(id), None, message);
    Ok(Reply::TokenCreated { id })
}

/// Removes tokens a day after they expire. Until then, their holders get a specific "expired" error.
pub(crate) fn remove_expired(d: &mut ChangeBuilder<'_>) {
    let now = d.now;
    let expired = |t: &&TokenRecord| {
        t.requested_expiry()
            .is_some_and(|at| at.after(Millis::DAY) <= now)
    };
    // A user's principal stays, so that it can still be renewed or revoked.
    let is_removable = |t: &&TokenRecord| t.user.is_none_or(|user| user.0 != t.id.0);
    let expired = d.state.tokens.values().filter(expired).filter(is_removable);
    d.changes
        .extend(expired.map(|t| Change::Access(AccessChange::TokenRemoved(t.id))));
}

/// The rights of the command's token in a namespace. The cluster's own commands have all.
pub(crate) fn caller_rights(d: &ChangeBuilder<'_>, namespace: &Name) -> Rights {
    let Some(actor) = &d.actor else {
        return Rights::ALL;
    };
    d.state.token(actor.token).map_or(Rights::NONE, |token| {
        d.state.permissions(token).rights_in(namespace)
    })
}

/// Rejects a job that needs a right, grant or scope that the caller lacks.
pub(crate) fn check_job_host_access(
    d: &ChangeBuilder<'_>,
    spec: &JobSpec,
) -> Result<(), Rejection> {
    check_input_scope(d, spec)?;
    AccessNeeds::of_job(spec).check(d.state, caller_rights(d, &spec.namespace))
}

/// Mounting outputs needs the same scope as downloading them, which is `jobs` for a sweep too.
fn check_input_scope(d: &ChangeBuilder<'_>, spec: &JobSpec) -> Result<(), Rejection> {
    let token = d.actor.as_ref().and_then(|it| d.state.token(it.token));
    match token.zip(spec.attached.job_inputs.first()) {
        Some((token, input)) if !token.scope.allows(Noun::Jobs, Verb::Read) => {
            let message = format!(
                "inputs: the token {:?} may not read the outputs of {}; use a token whose scope allows reading jobs",
                token.name, input.source
            );
            Err(Rejection::new(Reason::Forbidden, message))
        }
        _ => Ok(()),
    }
}

/// Rejects an instance that needs a right or grant that the caller lacks.
pub(crate) fn check_instance_host_access(
    d: &ChangeBuilder<'_>,
    spec: &InstanceSpec,
) -> Result<(), Rejection> {
    AccessNeeds::of_instance(spec).check(d.state, caller_rights(d, &spec.namespace))
}

/// Describes a token's permissions for events, which outlive the token's record.
fn describe_permissions(token: &TokenRecord, now: TimeMs) -> String {
    fn restriction<T: ToString>(what: &str, allowed: Option<&BTreeSet<T>>) -> String {
        allowed.map_or_else(String::new, |allowed| {
            let names: Vec<String> = allowed.iter().map(T::to_string).collect();
            format!(", {what} {}", names.join(" "))
        })
    }
    let role = match token.role {
        Role::Viewer => "viewer",
        Role::Submitter => "submitter",
        Role::Operator => "operator",
        Role::Admin => "admin",
    };
    let expiry = match token.requested_expiry() {
        // Round up to whole seconds, to hide the time that the request took.
        Some(at) if at > now => format!(
            "valid for {}",
            Millis((at.0 - now.0).div_ceil(1_000).saturating_mul(1_000))
        ),
        Some(_) => "expired".to_owned(),
        None => "never expires".to_owned(),
    };
    let scope = &token.scope;
    format!(
        "role {role}{}{}{}{}, {expiry}",
        restriction("namespaces", scope.namespaces.as_ref()),
        restriction("resources", scope.nouns.as_ref()),
        restriction("verbs", scope.verbs.as_ref()),
        match token.rights.or_all(token.plain) {
            Rights::NONE => String::new(),
            Rights::ALL => ", all rights".to_owned(),
            rights => format!(", rights {rights}"),
        }
    )
}

/// Checks that token `by` may create `new`. It must be an administrator's or a user's login, and
/// cannot grant more than it has.
fn check_creator(d: &ChangeBuilder<'_>, by: TokenId, new: &TokenRecord) -> Result<(), Rejection> {
    let creator = d.state.tokens.get(&by).filter(|it| {
        (it.role == Role::Admin || it.is_user_login()) && it.expires.is_none_or(|at| at > d.now)
    });
    let Some(creator) = creator else {
        return Err(Rejection::new(
            Reason::Forbidden,
            "only a valid administrator token or a user's login can create tokens",
        ));
    };
    let held = d.state.permissions(creator);
    if !held.allows(Role::Admin, &new.scope, Rights::NONE) {
        if !creator.is_user_login() {
            return Err(Rejection::new(
                Reason::Forbidden,
                "the new token would have a wider scope than yours; limit it to namespaces, resources and verbs that your token covers",
            ));
        }
        if !held.allows(new.role, &new.scope, Rights::NONE) {
            return Err(Rejection::new(
                Reason::Forbidden,
                "the new token would have a higher role or a wider scope than yours; limit it to the role and namespaces that `prismctl whoami` shows",
            ));
        }
    }
    let missing = new
        .rights
        .or_all(new.plain)
        .without(held.rights_across(&new.scope));
    if !missing.is_empty() {
        let message = format!(
            "your token cannot grant rights that it lacks ({missing}); use a server's own token"
        );
        return Err(Rejection::new(Reason::Forbidden, message));
    }
    let outlives = d
        .state
        .expiry_limit(creator)
        .is_some_and(|expiry| new.expires.is_none_or(|at| at > expiry));
    if outlives {
        let message = if creator.is_user_login() {
            "the new token would outlive your login, which cannot be renewed because the identity provider issued no refresh token; give it an earlier expiry"
        } else {
            "the new token would outlive yours; give it an earlier expiry"
        };
        return Err(Rejection::new(Reason::Forbidden, message));
    }
    Ok(())
}

/// Limits the tokens that a user creates and the devices that those approve. Expired tokens make
/// way for new ones, so the limit also bounds the stored records. Logins have their own limit.
fn enforce_user_limit(d: &mut ChangeBuilder<'_>, new: &TokenRecord) -> Result<(), Rejection> {
    let (state, now) = (d.state, d.now);
    let counts = |it: &TokenRecord| !it.is_user_login() && it.agent.is_none();
    let Some(user) = new.user.filter(|_| counts(new)) else {
        return Ok(());
    };
    let is_admin = state.token(TokenId(user.0)).is_some_and(|principal| {
        let held = state.permissions(principal);
        held.allows(Role::Admin, &new.scope, Rights::NONE)
    });
    if is_admin {
        return Ok(());
    }
    let is_removed = |id: TokenId| {
        let mut changes = d.changes.iter();
        changes
            .any(|it| matches!(it, Change::Access(AccessChange::TokenRemoved(gone)) if *gone == id))
    };
    let (valid, expired): (Vec<&TokenRecord>, Vec<&TokenRecord>) = state
        .tokens()
        .filter(|it| it.belongs_to(user) && counts(it) && !is_removed(it.id))
        .partition(|it| it.requested_expiry().is_none_or(|at| at > now));
    if valid.len() < USER_TOKENS_MAX {
        if valid.len() + expired.len() >= USER_TOKENS_MAX {
            for token in expired {
                d.push(AccessChange::TokenRemoved(token.id));
            }
        }
        return Ok(());
    }
    let message = format!(
        "you have reached the limit of {USER_TOKENS_MAX} tokens; revoke one with `prismctl token revoke`"
    );
    Err(Rejection::new(Reason::LimitReached, message))
}

pub(crate) fn revoke(d: &mut ChangeBuilder<'_>, id: TokenId) -> Result<Reply, Rejection> {
    let Some(token) = d.state.tokens.get(&id) else {
        let message = format!("there is no token {id}");
        return Err(Rejection::new(Reason::NotFound, message));
    };
    let message = format!(
        "token {:?} revoked: {}",
        token.name,
        describe_permissions(token, d.now)
    );
    d.event("token.revoked", Subject::Token(id), None, message);
    d.push(AccessChange::TokenRemoved(id));
    Ok(Reply::Ok)
}

pub(crate) fn revoke_tree(d: &mut ChangeBuilder<'_>, id: TokenId) -> Result<Reply, Rejection> {
    revoke(d, id)?;
    // Spare the caller's token: a replacement is usually created with the token that it replaces.
    let caller_token = d.actor.as_ref().map(|actor| actor.token);
    for descendant in d.state.descendant_tokens(id, caller_token) {
        match d.state.tokens.contains_key(&descendant) {
            true => revoke(d, descendant)?,
            false => crate::cluster::decide::join::revoke_token(d, descendant)?,
        };
    }
    Ok(Reply::Ok)
}
