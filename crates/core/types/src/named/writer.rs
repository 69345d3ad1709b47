//! Writes MessagePack for serde, with one serializer type for all values.

use rmp::Marker;
use rmp::encode::{self, ByteBuf};
use serde::ser::{self, Serialize, Serializer};

use super::error::{CodecError, CodecProblem};

type Encoded<T = ()> = Result<T, CodecError>;

pub(super) struct TokenWriter(pub(super) ByteBuf);

#[derive(Clone, Copy)]
enum ContainerKind {
    Array,
    Map,
}

fn length(length: usize) -> Encoded<u32> {
    u32::try_from(length).map_err(|_| CodecProblem::TooLong(length).into())
}

impl TokenWriter {
    fn marker(&mut self, marker: Marker) -> Encoded {
        self.0.as_mut_vec().push(marker.to_u8());
        Ok(())
    }

    fn header(&mut self, kind: ContainerKind, items: usize) -> Encoded<&mut Self> {
        let Ok(_) = match kind {
            ContainerKind::Array => encode::write_array_len(&mut self.0, length(items)?),
            ContainerKind::Map => encode::write_map_len(&mut self.0, length(items)?),
        };
        Ok(self)
    }

    fn variant(&mut self, name: &str) -> Encoded<&mut Self> {
        self.marker(Marker::FixMap(1))?;
        self.serialize_str(name)?;
        Ok(self)
    }

    fn container(&mut self, kind: ContainerKind, items: Option<usize>) -> Encoded<ItemWriter<'_>> {
        let missing_header = match items {
            Some(items) => self.header(kind, items).map(|_| None)?,
            None => Some((kind, self.0.as_slice().len())),
        };
        Ok(ItemWriter {
            writer: self,
            missing_header,
            items: 0,
        })
    }
}

macro_rules! numbers {
    ($($method:ident($number:ty) => $write:ident,)+) => { $(
        fn $method(self, value: $number) -> Encoded {
            let Ok(_) = encode::$write(&mut self.0, value.into());
            Ok(())
        }
    )+ };
}

impl<'a> Serializer for &'a mut TokenWriter {
    type Ok = ();
    type Error = CodecError;
    type SerializeSeq = ItemWriter<'a>;
    type SerializeMap = ItemWriter<'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers! {
        serialize_i8(i8) => write_sint,
        serialize_i16(i16) => write_sint,
        serialize_i32(i32) => write_sint,
        serialize_i64(i64) => write_sint,
        serialize_u8(u8) => write_uint,
        serialize_u16(u16) => write_uint,
        serialize_u32(u32) => write_uint,
        serialize_u64(u64) => write_uint,
        serialize_f32(f32) => write_f32,
        serialize_f64(f64) => write_f64,
    }

    fn serialize_i128(self, value: i128) -> Encoded {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_u128(self, value: u128) -> Encoded {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_bool(self, value: bool) -> Encoded {
        self.marker(if value { Marker::True } else { Marker::False })
    }

    fn serialize_char(self, value: char) -> Encoded {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Encoded {
        length(value.len())?;
        let Ok(()) = encode::write_str(&mut self.0, value);
        Ok(())
    }

    fn serialize_bytes(self, value: &[u8]) -> Encoded {
        length(value.len())?;
        let Ok(()) = encode::write_bin(&mut self.0, value);
        Ok(())
    }

    fn serialize_none(self) -> Encoded {
        self.marker(Marker::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Encoded {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Encoded {
        self.marker(Marker::Null)
    }

    fn serialize_unit_struct(self, _: &str) -> Encoded {
        self.marker(Marker::FixArray(0))
    }

    fn serialize_unit_variant(self, _: &str, _: u32, name: &str) -> Encoded {
        self.serialize_str(name)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Encoded {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        name: &str,
        value: &T,
    ) -> Encoded {
        value.serialize(self.variant(name)?)
    }

    fn serialize_seq(self, items: Option<usize>) -> Encoded<ItemWriter<'a>> {
        self.container(ContainerKind::Array, items)
    }

    fn serialize_map(self, items: Option<usize>) -> Encoded<ItemWriter<'a>> {
        self.container(ContainerKind::Map, items)
    }

    fn serialize_tuple(self, items: usize) -> Encoded<Self> {
        self.header(ContainerKind::Array, items)
    }

    fn serialize_tuple_struct(self, _: &str, items: usize) -> Encoded<Self> {
        self.header(ContainerKind::Array, items)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, name: &str, items: usize) -> Encoded<Self> {
        self.variant(name)?.header(ContainerKind::Array, items)
    }

    fn serialize_struct(self, _: &str, items: usize) -> Encoded<Self> {
        self.header(ContainerKind::Map, items)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, name: &str, items: usize) -> Encoded<Self> {
        self.variant(name)?.header(ContainerKind::Map, items)
    }
}

macro_rules! fields {
    ($($compound:ident::$method:ident($($name:ident)?),)+) => { $(
        impl ser::$compound for &mut TokenWriter {
            type Ok = ();
            type Error = CodecError;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Encoded {
                $(self.serialize_str($name)?;)?
                value.serialize(&mut **self)
            }

            fn end(self) -> Encoded {
                Ok(())
            }
        }
    )+ };
}

fields! {
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name),
}

/// Writes an array or map whose length may be known only at its end.
pub(super) struct ItemWriter<'a> {
    writer: &'a mut TokenWriter,
    /// The header to insert at the end, and its offset.
    missing_header: Option<(ContainerKind, usize)>,
    items: usize,
}

impl ser::SerializeSeq for ItemWriter<'_> {
    type Ok = ();
    type Error = CodecError;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Encoded {
        self.items += 1;
        value.serialize(&mut *self.writer)
    }

    fn end(self) -> Encoded {
        if let Some((kind, start)) = self.missing_header {
            let body_length = self.writer.0.as_slice().len() - start;
            self.writer.header(kind, self.items)?;
            self.writer.0.as_mut_vec()[start..].rotate_left(body_length);
        }
        Ok(())
    }
}

impl ser::SerializeMap for ItemWriter<'_> {
    type Ok = ();
    type Error = CodecError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Encoded {
        ser::SerializeSeq::serialize_element(self, key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Encoded {
        value.serialize(&mut *self.writer)
    }

    fn end(self) -> Encoded {
        ser::SerializeSeq::end(self)
    }
}
