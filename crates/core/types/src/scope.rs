//! API token scopes, which restrict a role to certain namespaces, resource types ("nouns") and
//! operations ("verbs"). The route table defines what each request needs.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Name;

/// The namespace of a request that selects none: the token's only namespace, or else `default`.
/// `allowed` is empty for a token that may use all of them.
pub fn implied_namespace<'a>(allowed: impl IntoIterator<Item = &'a Name>) -> &'a str {
    let mut allowed = allowed.into_iter();
    match (allowed.next(), allowed.next()) {
        (Some(only), None) => only.as_str(),
        _ => "default",
    }
}

macro_rules! words {
    ($($(#[doc = $doc:literal])* pub enum $name:ident { $($(#[doc = $vdoc:literal])* $variant:ident = $text:literal),+ $(,)? })+) => { $(
        $(#[doc = $doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[doc = $vdoc])* #[serde(rename = $text)] $variant),+ }

        impl $name {
            /// Every value, in order. Only append, because stored tokens encode values by position.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The user-facing name.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text),+ }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                Self::ALL.iter().find(|v| v.as_str() == text).copied().ok_or_else(|| {
                    let known: Vec<&str> = Self::ALL.iter().map(|v| v.as_str()).collect();
                    let text: String = text.chars().take(40).collect();
                    format!("{text:?} is not one of {}", known.join(", "))
                })
            }
        }
    )+ };
}

words! {
    /// An API resource type. Each route belongs to exactly one.
    pub enum Noun {
        /// Server health, metrics and the API description. Open to all callers.
        Server = "server",
        /// The cluster as a whole.
        Cluster = "cluster",
        /// Nodes.
        Nodes = "nodes",
        /// Jobs, including sweeps when they are accessed as jobs.
        Jobs = "jobs",
        /// Sweeps, with their beams (trials).
        Sweeps = "sweeps",
        /// Sandboxes, with their execs, files and snapshots.
        Sandboxes = "sandboxes",
        /// API tokens.
        Tokens = "tokens",
        /// The nodes admitted to the cluster, and the deny list.
        Members = "members",
        /// Tokens that let nodes join.
        JoinTokens = "join-tokens",
        /// The event log.
        Events = "events",
        /// Explanations of an object's current state.
        Explain = "explain",
        /// Images on the nodes.
        Images = "images",
        /// Namespaces and their quotas.
        Namespaces = "namespaces",
        /// Secrets. Their values are never returned.
        Secrets = "secrets",
        /// Managed volumes.
        Volumes = "volumes",
        /// Webhooks that receive events.
        Webhooks = "webhooks",
        /// Workloads, with their instances and logs.
        Workloads = "workloads",
        /// Schedules of jobs and sweeps.
        Schedules = "schedules",
        /// Agents, with their approvals, topics and shared keys.
        Agents = "agents",
    }

    /// An operation on a resource.
    pub enum Verb {
        /// Read a resource.
        Read = "read",
        /// Create a resource.
        Create = "create",
        /// Modify or use a resource.
        Change = "change",
        /// Delete a resource.
        Delete = "delete",
    }
}

/// Restrictions on a token. A field that is `None` allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The allowed namespaces.
    pub namespaces: Option<BTreeSet<Name>>,
    /// The allowed resource types.
    pub nouns: Option<BTreeSet<Noun>>,
    /// The allowed operations.
    pub verbs: Option<BTreeSet<Verb>>,
}

impl Scope {
    /// Whether the scope allows `verb` on `noun`, ignoring namespaces.
    pub fn allows(&self, noun: Noun, verb: Verb) -> bool {
        let has_noun = self.nouns.as_ref().is_none_or(|all| all.contains(&noun));
        has_noun && self.verbs.as_ref().is_none_or(|all| all.contains(&verb))
    }

    /// Whether the scope includes `namespace`.
    pub fn allows_namespace(&self, namespace: &Name) -> bool {
        let named = self.namespaces.as_ref();
        named.is_none_or(|all| all.contains(namespace))
    }

    /// Whether the scope includes all namespaces, present and future.
    pub fn allows_all_namespaces(&self) -> bool {
        self.namespaces.is_none()
    }

    /// Whether this scope allows everything that `other` allows.
    pub fn covers(&self, other: &Self) -> bool {
        includes(&self.namespaces, &other.namespaces)
            && includes(&self.nouns, &other.nouns)
            && includes(&self.verbs, &other.verbs)
    }
}

/// Whether `outer` is a superset of `inner`. `None` is the universal set.
fn includes<T: Ord>(outer: &Option<BTreeSet<T>>, inner: &Option<BTreeSet<T>>) -> bool {
    match (outer, inner) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(outer), Some(inner)) => inner.is_subset(outer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn names() -> Vec<Name> {
        let all = ["a", "b", "c"];
        all.iter().map(|n| n.parse().unwrap()).collect()
    }

    fn restriction<T: Ord + Clone + fmt::Debug + 'static>(
        all: Vec<T>,
    ) -> impl Strategy<Value = Option<BTreeSet<T>>> {
        // Never empty, because token creation rejects empty scopes.
        let some = proptest::sample::subsequence(all.clone(), 1..=all.len());
        proptest::option::of(some.prop_map(|picked| picked.into_iter().collect()))
    }

    fn scope() -> impl Strategy<Value = Scope> {
        // Use proper subsets: listing every current value is narrower than `None`, which also covers future values.
        let (nouns, verbs) = (
            restriction(Noun::ALL[..4].to_vec()),
            restriction(Verb::ALL[..3].to_vec()),
        );
        (restriction(names()), nouns, verbs).prop_map(|(namespaces, nouns, verbs)| Scope {
            namespaces,
            nouns,
            verbs,
        })
    }

    /// Enumerates a scope's permissions, including those in a namespace that no scope lists.
    fn permissions(scope: &Scope) -> BTreeSet<(Name, Noun, Verb)> {
        let mut namespaces = names();
        namespaces.push("unnamed".parse().unwrap());
        let mut all = BTreeSet::new();
        for name in namespaces.iter().filter(|n| scope.allows_namespace(n)) {
            for noun in Noun::ALL {
                let verbs = Verb::ALL.iter().filter(|v| scope.allows(*noun, **v));
                all.extend(verbs.map(|verb| (name.clone(), *noun, *verb)));
            }
        }
        all
    }

    proptest! {
        #[test]
        fn covers_is_equivalent_to_a_superset_of_permissions(a in scope(), b in scope()) {
            prop_assert_eq!(a.covers(&b), permissions(&b).is_subset(&permissions(&a)));
        }

        #[test]
        fn every_scope_is_covered_by_itself_and_by_the_default(a in scope()) {
            prop_assert!(Scope::default().covers(&a));
            prop_assert!(a.covers(&a));
            prop_assert_eq!(a.covers(&Scope::default()), a == Scope::default());
        }
    }

    #[test]
    fn names_round_trip_and_errors_list_the_valid_ones() {
        for noun in Noun::ALL {
            assert_eq!(noun.as_str().parse(), Ok(*noun));
        }
        for verb in Verb::ALL {
            assert_eq!(verb.as_str().parse(), Ok(*verb));
        }
        let why = "job".parse::<Noun>().unwrap_err();
        assert!(why.contains("jobs, sweeps"), "{why}");
    }
}
