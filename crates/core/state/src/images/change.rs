//! Changes to the records of built images, and their encoding.

use prism_types::Name;

use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{ImageRecord, KeyValue, State};

/// A change to the records of built images.
#[derive(Clone, Debug, PartialEq)]
pub enum ImageChange {
    /// A record was written.
    Put(Box<ImageRecord>),
    /// The image with this namespace and digest was removed.
    Removed(Name, String),
}

fn key(namespace: &Name, digest: &str) -> String {
    format!("images/{namespace}/{digest}")
}

impl AreaChange for ImageChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(it) => state.images.insert(
                (it.namespace.clone(), it.image.digest.clone()),
                (**it).clone(),
            ),
            Self::Removed(namespace, digest) => {
                state.images.remove(&(namespace.clone(), digest.clone()))
            }
        };
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(it) => put(key(&it.namespace, &it.image.digest), encode_named(it)),
            Self::Removed(namespace, digest) => delete(key(namespace, digest)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
