//! The stored records of API tokens and join tokens. Field names and order are part of the stored formats; see ADR 24.

use prism_types::{IpRange, Labels, Name, Scope, TimeMs, TokenId};
use serde::{Deserialize, Serialize};

use crate::MemberRole;

/// A token's permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Read-only access.
    Viewer,
    /// Run jobs, sweeps and sandboxes.
    Submitter,
    /// Also manage nodes and images.
    Operator,
    /// Everything, tokens and nodes included.
    Admin,
}

/// The rights of a browser token, besides following, messaging and calling its agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrowserGrant {
    /// Whether the token may answer the agent's approvals.
    pub approves: bool,
}

/// The identity and rights of a token that can only use the tasks of one agent type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallerGrant {
    /// Tokens with the same name share their tasks, so a token can be replaced.
    pub name: Name,
    /// Whether the token may answer the approvals of those tasks.
    pub approves: bool,
}

/// An API token, stored under `tokens/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    /// The public part of the token.
    pub id: TokenId,
    /// Display name.
    pub name: String,
    /// The permitted operations.
    pub role: Role,
    /// Restricts what the role applies to.
    pub scope: Scope,
    /// SHA-256 of the secret.
    #[serde(with = "crate::codec::binary")]
    pub hash: [u8; 32],
    /// Creation time.
    pub created: TimeMs,
    /// Expiry time, if any.
    pub expires: Option<TimeMs>,
    /// Dashboard sessions and login links, oldest first.
    #[serde(default, with = "prism_types::named::only")]
    pub logins: Vec<crate::LoginRecord>,
    /// Set if a login created the token.
    #[serde(default, with = "prism_types::named::only")]
    pub from_login: Option<crate::TokenLogin>,
    /// For a token that a user created, the time up to which renewal extends `expires`.
    #[serde(default, with = "prism_types::named::only")]
    pub renewed_until: Option<TimeMs>,
    /// The rights of a token without `plain`; see [`crate::State::rights`].
    #[serde(default, with = "prism_types::named::only")]
    pub rights: prism_types::Rights,
    /// The user for whom the token acts.
    #[serde(default, with = "prism_types::named::only")]
    pub user: Option<prism_types::UserId>,
    /// The only agent for which the token is valid or, with `caller`, the only agent type.
    #[serde(default, with = "prism_types::named::only")]
    pub agent: Option<prism_types::AgentId>,
    /// Set if that agent's token is for an end user's browser.
    #[serde(default, with = "prism_types::named::only")]
    pub browser: Option<BrowserGrant>,
    /// Set if the token is for a caller of that type. Needs data format 5.
    #[serde(default, with = "prism_types::named::only")]
    pub caller: Option<CallerGrant>,
    /// Whether the token has every right. The postcard layouts need this field to be last.
    #[serde(default)]
    pub plain: bool,
}

/// A token that lets nodes join the cluster, stored under `joins/ID`. It is retained until it
/// expires, even with no uses left, so that a node that missed the join response can retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenRecord {
    /// The public part of the token.
    pub id: TokenId,
    /// SHA-256 of the secret.
    #[serde(with = "crate::codec::binary")]
    pub hash: [u8; 32],
    /// The role of nodes that join with this token.
    pub role: MemberRole,
    /// If set, the name that the joining node must have.
    pub name: Option<Name>,
    /// Labels for the joining node, which override the node's own.
    pub labels: Labels,
    /// Allowed source addresses. Empty allows all.
    pub from: Vec<IpRange>,
    /// Remaining uses.
    pub uses: u32,
    /// Creation time.
    pub created: TimeMs,
    /// Expiry time.
    pub expires: TimeMs,
}
