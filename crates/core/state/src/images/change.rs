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
        let old = match self {
            Self::Put(it) => {
                state.add_image_usage(&it.namespace, &it.image);
                let key = (it.namespace.clone(), it.image.digest.clone());
                state.images.insert(key, (**it).clone())
            }
            Self::Removed(namespace, digest) => {
                state.images.remove(&(namespace.clone(), digest.clone()))
            }
        };
        if let Some(old) = old {
            state.remove_image_usage(&old.namespace, &old.image);
        }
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
