//! Changes to the records of apps, and their encoding.

use prism_types::Name;

use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{AppRecord, KeyValue, State};

/// A change to the records of apps.
#[derive(Clone, Debug, PartialEq)]
pub enum AppChange {
    /// `apps/NAMESPACE/NAME`.
    Put(Box<AppRecord>),
    /// `apps/NAMESPACE/NAME` removed.
    Removed(Name, Name),
}

fn key(namespace: &Name, name: &Name) -> String {
    format!("apps/{namespace}/{name}")
}

impl AreaChange for AppChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(app) => {
                let key = (app.namespace.clone(), app.name.clone());
                state.apps.insert(key, AppRecord::clone(app))
            }
            Self::Removed(namespace, name) => state.apps.remove(&(namespace.clone(), name.clone())),
        };
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(app) => put(key(&app.namespace, &app.name), encode_named(app)),
            Self::Removed(namespace, name) => delete(key(namespace, name)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
