//! Changes to the usage ledger, and their encoding.

use prism_types::{InstanceId, NodeId, TokenId};

use super::record::{RemovedInstance, RunMark, UsageAccount, UsageAmount, UsageKey};
use super::set_entry;
use crate::area::AreaChange;
use crate::codec::encode_named;
use crate::{DataFormat, KeyValue, State};

/// Replaces a record of the usage ledger. `None` or an empty list removes it.
#[derive(Clone, Debug, PartialEq)]
pub enum LedgerChange {
    /// A row.
    Row(Box<UsageKey>, Option<UsageAmount>),
    /// The marks of a node's runs, sorted by run.
    Marks(NodeId, Vec<RunMark>),
    /// The attribution of a removed instance.
    Instance(InstanceId, Option<Box<RemovedInstance>>),
    /// The account that a token inherited from its creator.
    Account(TokenId, Option<UsageAccount>),
}

impl LedgerChange {
    pub(super) fn key(&self) -> String {
        match self {
            Self::Row(key, _) => format!("usage/{}", key.path()),
            Self::Marks(node, _) => format!("usagemarks/{node}"),
            Self::Instance(id, _) => format!("usageinstances/{id}"),
            Self::Account(id, _) => format!("usageaccounts/{id}"),
        }
    }
}

impl AreaChange for LedgerChange {
    fn apply(&self, state: &mut State) {
        let ledger = &mut state.ledger;
        match self {
            Self::Row(key, amount) => ledger.set_row(key, *amount),
            Self::Marks(node, marks) => {
                set_entry(
                    &mut ledger.marks,
                    *node,
                    (!marks.is_empty()).then(|| marks.clone()),
                );
            }
            Self::Instance(id, removed) => {
                set_entry(&mut ledger.removed, *id, removed.as_deref().cloned());
            }
            Self::Account(id, account) => {
                set_entry(&mut ledger.inherited, *id, account.clone());
            }
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        let value = match self {
            Self::Row(key, amount) => amount.map(|amount| encode_named(&(key, amount))),
            Self::Marks(_, marks) => (!marks.is_empty()).then(|| encode_named(marks)),
            Self::Instance(_, removed) => removed.as_ref().map(encode_named),
            Self::Account(_, account) => account.as_ref().map(encode_named),
        };
        vec![(self.key().into_bytes(), value)]
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
