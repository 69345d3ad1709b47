//! Changes to the records of templates, and their encoding.

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A change to the records of templates.
#[derive(Clone, Debug, PartialEq)]
pub enum TemplateChange {
    /// A sandbox template was written.
    Put(Box<crate::TemplateRecord>),
    /// The template with this namespace and name was removed.
    Removed(prism_types::Name, prism_types::Name),
}

impl AreaChange for TemplateChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(r) => drop(
                state
                    .templates
                    .insert((r.namespace.clone(), r.name.clone()), (**r).clone()),
            ),
            Self::Removed(namespace, name) => {
                drop(state.templates.remove(&(namespace.clone(), name.clone())))
            }
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(r) => put(key::template(&r.namespace, &r.name), encode_named(r)),
            Self::Removed(namespace, name) => delete(key::template(namespace, name)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
