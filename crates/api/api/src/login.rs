//! API types for the caller's identity, dashboard sessions and login links.

use prism_types::{Name, Noun, Scope, TimeMs, TokenId, Verb};

use crate::{Op, Role, Route};

/// Path of the dashboard's login page.
pub const LOGIN_PATH: &str = "/ui/login";

wire! {
    /// The identity and permissions of the caller.
    pub struct CallerView {
        /// ID of the token.
        pub token: TokenId,
        /// Name of the token.
        pub name: String,
        /// Granted role.
        pub role: Role,
        /// Allowed namespaces; `null` means all.
        pub namespaces: Option<Vec<Name>>,
        /// Allowed resource types; `null` means all.
        pub resources: Option<Vec<Noun>>,
        /// Allowed actions; `null` means all that the role permits.
        pub verbs: Option<Vec<Verb>>,
        /// Expiry time; `null` if the token never expires.
        pub expires: Option<TimeMs>,
        /// Granted rights.
        pub allow: Option<Vec<prism_types::Right>>,
        /// ID of the user for whom the token acts.
        pub user: Option<TokenId>,
        /// Whether a login created the token.
        pub from_login: Option<bool>,
        /// For a user in several groups, the access that each gives. It adds to the fields above.
        pub groups: Option<Vec<crate::GroupMapping>>,
        /// For a caller token, which can only use the tasks of one agent type, the caller's name.
        pub caller: Option<String>,
    }

    /// A link that logs one browser in to the dashboard.
    pub struct LoginLink {
        /// Path and query to append to any server's address.
        pub path: String,
        /// The complete link, if the leader has a `--public-url`.
        pub url: Option<String>,
        /// Expiry time.
        pub expires: TimeMs,
    }

    /// A new dashboard session.
    pub struct SessionCreated {
        /// Value of the session cookie. The API does not accept it as a token.
        pub secret: String,
        /// Lifetime in seconds, unless the token ends sooner.
        pub max_age: u64,
    }

    /// The key for one API token's sandbox tokens.
    pub struct SandboxKey {
        /// ID of the API token.
        pub token: TokenId,
        /// Secret that gives access to commands and files in every sandbox that the token can use.
        pub key: String,
    }
}

impl CallerView {
    /// Like [`Self::may`], for a resource in a namespace that the caller can see.
    pub fn may_in(&self, op: Op, namespace: &str) -> bool {
        let Some(groups) = &self.groups else {
            return self.may(op);
        };
        groups.iter().any(|group| {
            let names = group.namespaces.as_ref();
            self.may(op)
                && names.is_none_or(|all| all.iter().any(|name| name.as_str() == namespace))
                && Route::of(op)
                    .authorize(group.role, &Scope::default())
                    .is_ok()
        })
    }

    /// Whether the caller's role and scope allow an operation in any namespace.
    pub fn may(&self, op: Op) -> bool {
        let scope = Scope {
            namespaces: self.namespaces.clone().map(FromIterator::from_iter),
            nouns: self.resources.clone().map(FromIterator::from_iter),
            verbs: self.verbs.clone().map(FromIterator::from_iter),
        };
        let is_user_login = self.user.is_some() && self.from_login == Some(true);
        (is_user_login && Route::of(op).is_self_service())
            || Route::of(op).authorize(self.role, &scope).is_ok()
            || self.groups.iter().flatten().any(|group| {
                let scope = Scope {
                    namespaces: group.namespaces.clone().map(FromIterator::from_iter),
                    ..Scope::default()
                };
                Route::of(op).authorize(group.role, &scope).is_ok()
            })
    }
}
