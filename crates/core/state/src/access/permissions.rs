//! A token's role and rights in each namespace.
//!
//! A user's principal and logins have the union of the user's groups. Their records hold only the
//! strongest group, so code that reads a record directly never allows too much.

use std::collections::BTreeSet;

use prism_types::{Name, Rights, Scope};

use crate::{GroupGrant, Role, State, TokenRecord};

/// The grants of a user's groups, or the single grant of an ordinary token. Only the latter can
/// restrict resources and verbs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenPermissions(pub(crate) Vec<GroupGrant>);

impl TokenPermissions {
    /// The separate grants.
    pub fn grants(&self) -> &[GroupGrant] {
        &self.0
    }

    /// The role and rights in a namespace, or in all namespaces for `None`.
    fn level(&self, namespace: Option<&Name>) -> Option<(Role, Rights)> {
        let applies = |it: &&GroupGrant| match namespace {
            Some(name) => it.scope.allows_namespace(name),
            None => it.scope.allows_all_namespaces(),
        };
        let levels = self.0.iter().filter(applies).map(|it| (it.role, it.rights));
        levels.reduce(|a, b| (a.0.max(b.0), a.1.union(b.1)))
    }

    /// The role and rights that hold in every namespace of `scope`.
    fn common_level(&self, scope: &Scope) -> Option<(Role, Rights)> {
        let Some(names) = &scope.namespaces else {
            return self.level(None);
        };
        let mut levels = names.iter().map(|name| self.level(Some(name)));
        let first = levels.next()??;
        levels.try_fold(first, |a, b| {
            b.map(|b| (a.0.min(b.0), a.1.intersection(b.1)))
        })
    }

    /// The widest grant with at least this role and these rights.
    pub fn widest(&self, role: Role, rights: Rights) -> Option<GroupGrant> {
        let suffices = |name: Option<&Name>| {
            self.level(name)
                .is_some_and(|it| it.0 >= role && it.1.covers(rights))
        };
        let mut scope = self.0.first()?.scope.clone();
        scope.namespaces = (!suffices(None)).then(|| {
            let named: BTreeSet<&Name> = self
                .0
                .iter()
                .flat_map(|it| it.scope.namespaces.iter().flatten())
                .collect();
            named
                .into_iter()
                .filter(|&name| suffices(Some(name)))
                .cloned()
                .collect()
        });
        let (role, rights) = self.common_level(&scope)?;
        Some(GroupGrant {
            role,
            scope,
            rights,
        })
    }

    /// The full role and rights in a namespace (`None` for the whole cluster), scoped to wherever they hold.
    pub fn grant_in(&self, namespace: Option<&Name>) -> Option<GroupGrant> {
        let (role, rights) = self.level(namespace)?;
        self.widest(role, rights)
    }

    /// The rights that hold in every namespace of `scope`.
    pub fn rights_across(&self, scope: &Scope) -> Rights {
        self.common_level(scope).map_or(Rights::NONE, |it| it.1)
    }

    /// The rights in one namespace.
    pub fn rights_in(&self, namespace: &Name) -> Rights {
        self.level(Some(namespace)).map_or(Rights::NONE, |it| it.1)
    }

    pub(crate) fn can_submit(&self, namespace: Option<&Name>) -> bool {
        self.level(namespace)
            .is_some_and(|it| it.0 >= Role::Submitter)
    }

    /// Whether the role and rights hold throughout `scope`.
    pub fn allows(&self, role: Role, scope: &Scope, rights: Rights) -> bool {
        self.widest(role, rights)
            .is_some_and(|it| it.scope.covers(scope))
    }
}

impl State {
    /// A token's current permissions.
    pub fn permissions(&self, token: &TokenRecord) -> TokenPermissions {
        let user = token.user.and_then(|id| self.user(id));
        let user = user.filter(|user| user.principal() == self.principal(token.id));
        match self.identity_provider().zip(user) {
            Some((provider, user)) => provider.permissions(&user.groups),
            None => TokenPermissions(vec![GroupGrant {
                role: token.role,
                scope: token.scope.clone(),
                rights: self.rights(token),
            }]),
        }
    }
}
