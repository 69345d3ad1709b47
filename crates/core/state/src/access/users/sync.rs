//! Keeps a user's tokens in line with their groups.

use prism_types::{Rejection, Rights};
use sha2::{Digest, Sha256};

use crate::access::decide::token;
use crate::cluster::decide::join;
use crate::decide::draft::ChangeBuilder;
use crate::{
    AccessChange, IdentityProviderRecord, Role, State, TokenPermissions, TokenRecord, UserRecord,
};

/// Above this number, a user's record keeps only the mapped groups.
const GROUPS_MAX: usize = 200;

pub(super) fn store(
    d: &mut ChangeBuilder<'_>,
    provider: &IdentityProviderRecord,
    mut user: UserRecord,
) {
    if user.groups.len() > GROUPS_MAX {
        user.groups
            .retain(|group| provider.groups.iter().any(|(name, _)| name == group));
    }
    d.push(AccessChange::User(Box::new(user)));
}

/// Revokes all of a user's tokens and join tokens.
pub(super) fn revoke(d: &mut ChangeBuilder<'_>, user: &UserRecord) -> Result<(), Rejection> {
    if d.state.token(user.principal()).is_some() {
        token::revoke(d, user.principal())?;
        revoke_descendants(d, user, &|_| false)?;
    }
    Ok(())
}

fn revoke_descendants(
    d: &mut ChangeBuilder<'_>,
    user: &UserRecord,
    keep: &dyn Fn(&TokenRecord) -> bool,
) -> Result<(), Rejection> {
    let state = d.state;
    for id in state.descendant_tokens(user.principal(), None) {
        match state.token(id) {
            Some(found) if keep(found) => continue,
            Some(_) => token::revoke(d, id)?,
            None => join::revoke_token(d, id)?,
        };
    }
    Ok(())
}

fn covers(state: &State, held: &TokenPermissions, token: &TokenRecord) -> bool {
    state.permissions(token).grants().iter().all(|it| {
        // An agent's client token is stored as a viewer's, but it can send messages.
        let role = token.agent.map_or(it.role, |_| Role::Submitter);
        held.allows(role, &it.scope, it.rights)
    })
}

/// Updates the permissions and expiry of a user's principal and logins, and revokes other tokens
/// that now exceed them. Returns the principal, unless the user has lost all access.
pub(super) fn update_tokens(
    d: &mut ChangeBuilder<'_>,
    provider: &IdentityProviderRecord,
    user: &UserRecord,
) -> Result<Option<TokenRecord>, Rejection> {
    let (state, id) = (d.state, user.principal());
    let Some(grant) = provider.grant(&user.groups) else {
        return revoke(d, user).map(|()| None);
    };
    let login_of = |token: &TokenRecord| token.from_login.filter(|login| login.principal == id);
    let held = provider.permissions(&user.groups);
    let is_covered = |token: &TokenRecord| covers(state, &held, token);
    if state.token(id).is_some_and(|old| !is_covered(old)) {
        revoke_descendants(d, user, &|token| {
            login_of(token).is_some() || is_covered(token)
        })?;
    }
    let expires = user.confirmed.after(provider.token_lifetime);
    let principal = TokenRecord {
        id,
        name: user.name.clone(),
        role: grant.role,
        scope: grant.scope.clone(),
        // Secrets are hexadecimal, so none has this hash.
        hash: Sha256::digest(format!("user {id}")).into(),
        created: state.token(id).map_or(d.now, |old| old.created),
        expires: Some(expires),
        logins: Vec::new(),
        from_login: None,
        renewed_until: None,
        user: Some(user.id),
        agent: None,
        browser: None,
        caller: None,
        rights: grant.rights,
        plain: grant.rights == Rights::ALL,
    };
    for old in state.tokens().filter(|it| it.user == Some(user.id)) {
        if let Some(new) = old.renewed(expires, provider.token_lifetime)
            && is_covered(old)
        {
            d.push(AccessChange::Token(new));
        }
        // An expired login stays expired, because its holder could not log out.
        let Some(login) = login_of(old).filter(|_| old.expires > Some(d.now)) else {
            continue;
        };
        let new = TokenRecord {
            id: old.id,
            hash: old.hash,
            created: old.created,
            expires: Some(expires.min(login.ends)),
            logins: old.logins.clone(),
            from_login: Some(login),
            ..principal.clone()
        };
        if new != *old {
            d.push(AccessChange::Token(new));
        }
    }
    d.push(AccessChange::Token(principal.clone()));
    Ok(Some(principal))
}
