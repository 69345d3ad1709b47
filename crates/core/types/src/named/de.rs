//! Connects [`TokenReader`] to serde.
//!
//! These functions are compiled once for each decoded type. Each therefore calls only the one
//! visitor method that the writer's output can need, and avoids `?` and combinators, which would
//! be instantiated for each type too. Structs are read only from maps with string keys.

use rmp::Marker;
use serde::Deserialize;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::error::{CodecError, invalid};
use super::reader::{Token, TokenReader};

type Decoded<T> = Result<T, CodecError>;

/// `?` without the trait calls.
macro_rules! check {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(error) => return Err(error),
        }
    };
}

/// Passes the items of an array or map to a visitor.
macro_rules! visit_items {
    ($reader:expr, $entered:expr, $visitor:ident.$method:ident) => {{
        let outer = check!($entered);
        let result = $visitor.$method(ItemReader($reader));
        $reader.leave(outer, result.is_ok());
        result
    }};
}

impl<'de> Deserializer<'de> for &mut TokenReader<'de> {
    type Error = CodecError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match check!(self.token()) {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::F32(value) => visitor.visit_f32(value),
            Token::F64(value) => visitor.visit_f64(value),
            Token::Str(value) => visitor.visit_str(value),
            Token::Binary(value) => visitor.visit_bytes(value),
            Token::Array(items) => visit_items!(self, self.enter(items), visitor.visit_seq),
            Token::Map(items) => visit_items!(self, self.enter(items), visitor.visit_map),
        }
    }

    // Scalars have few visitor types, so the general path costs little.
    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit ignored_any
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_i128(check!(self.wide_integer()))
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_u128(check!(self.wide_integer()).cast_unsigned())
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_str(check!(self.name()))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.accept(Marker::Null) {
            true => visitor.visit_none(),
            false => visitor.visit_some(self),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Decoded<V::Value> {
        match self.accept(Marker::FixArray(0)) {
            true => visitor.visit_unit(),
            false => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Decoded<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visit_items!(self, self.enter_array(), visitor.visit_seq)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Decoded<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: usize,
        visitor: V,
    ) -> Decoded<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visit_items!(self, self.enter_map(), visitor.visit_map)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Decoded<V::Value> {
        visit_items!(self, self.enter_map(), visitor.visit_map)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Decoded<V::Value> {
        visitor.visit_enum(VariantReader {
            has_value: self.accept(Marker::FixMap(1)),
            reader: self,
        })
    }
}

struct ItemReader<'a, 'de>(&'a mut TokenReader<'de>);

/// Decodes the next element or key, if there is one.
macro_rules! next_item {
    ($reader:expr, $decoded:expr) => {
        match $reader.next_item() {
            true => Ok(Some(check!($decoded))),
            false => Ok(None),
        }
    };
}

impl<'de> SeqAccess<'de> for ItemReader<'_, 'de> {
    type Error = CodecError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Decoded<Option<S::Value>> {
        next_item!(self.0, seed.deserialize(&mut *self.0))
    }

    fn next_element<T: Deserialize<'de>>(&mut self) -> Decoded<Option<T>> {
        next_item!(self.0, T::deserialize(&mut *self.0))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.0.size_hint())
    }
}

impl<'de> MapAccess<'de> for ItemReader<'_, 'de> {
    type Error = CodecError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Decoded<Option<S::Value>> {
        next_item!(self.0, seed.deserialize(&mut *self.0))
    }

    fn next_key<T: Deserialize<'de>>(&mut self) -> Decoded<Option<T>> {
        next_item!(self.0, T::deserialize(&mut *self.0))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Decoded<S::Value> {
        seed.deserialize(&mut *self.0)
    }

    fn next_value<T: Deserialize<'de>>(&mut self) -> Decoded<T> {
        T::deserialize(&mut *self.0)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.0.size_hint())
    }
}

/// A variant is its name alone, or a map from its name to its value.
struct VariantReader<'a, 'de> {
    reader: &'a mut TokenReader<'de>,
    has_value: bool,
}

impl<'a, 'de> VariantReader<'a, 'de> {
    fn value(self) -> Decoded<&'a mut TokenReader<'de>> {
        match self.has_value {
            true => Ok(self.reader),
            false => Err(invalid(&"a variant lacks its value")),
        }
    }
}

impl<'de> EnumAccess<'de> for VariantReader<'_, 'de> {
    type Error = CodecError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Decoded<(S::Value, Self)> {
        Ok((check!(seed.deserialize(&mut *self.reader)), self))
    }

    fn variant<T: Deserialize<'de>>(self) -> Decoded<(T, Self)> {
        Ok((check!(T::deserialize(&mut *self.reader)), self))
    }
}

impl<'de> VariantAccess<'de> for VariantReader<'_, 'de> {
    type Error = CodecError;

    fn unit_variant(self) -> Decoded<()> {
        match self.has_value {
            true => <()>::deserialize(self.reader),
            false => Ok(()),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Decoded<S::Value> {
        seed.deserialize(check!(self.value()))
    }

    fn newtype_variant<T: Deserialize<'de>>(self) -> Decoded<T> {
        T::deserialize(check!(self.value()))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Decoded<V::Value> {
        check!(self.value()).deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Decoded<V::Value> {
        check!(self.value()).deserialize_map(visitor)
    }
}
