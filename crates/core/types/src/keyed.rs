//! Wrappers for parts of positional records that use a different encoding.

use std::ops::{Deref, DerefMut};

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An extensible part of a positional record. It is encoded as JSON with named fields, or as one
/// byte if it has its default value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keyed<T>(pub T);

/// A field that positional formats omit, for nested records that cannot gain fields. The outermost
/// record's encoder stores it separately. Named formats encode it in place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Detached<T>(pub T);

/// Whether a value equals its type's default.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl<T: Serialize + Default + PartialEq> Serialize for Keyed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            self.0.serialize(serializer)
        } else if is_default(&self.0) {
            serializer.serialize_str("")
        } else {
            serializer.serialize_str(&serde_json::to_string(&self.0).map_err(S::Error::custom)?)
        }
    }
}

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for Keyed<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            return T::deserialize(from).map(Self);
        }
        match String::deserialize(from)?.as_str() {
            "" => Ok(Self::default()),
            text => serde_json::from_slice(text.as_bytes())
                .map(Self)
                .map_err(D::Error::custom),
        }
    }
}

impl<T: Serialize> Serialize for Detached<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => self.0.serialize(serializer),
            false => serializer.serialize_unit(),
        }
    }
}

impl<'de, T: Deserialize<'de> + Default> Deserialize<'de> for Detached<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match from.is_human_readable() {
            true => T::deserialize(from).map(Self),
            false => <()>::deserialize(from).map(|()| Self::default()),
        }
    }
}

macro_rules! transparent {
    ($($name:ident),+) => { $(
        impl<T> Deref for $name<T> {
            type Target = T;

            fn deref(&self) -> &T {
                &self.0
            }
        }

        impl<T> DerefMut for $name<T> {
            fn deref_mut(&mut self) -> &mut T {
                &mut self.0
            }
        }
    )+ };
}

transparent!(Keyed, Detached);
