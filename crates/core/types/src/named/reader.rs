//! Splits MessagePack into tokens and tracks nesting. Nothing here depends on the decoded type.

use rmp::Marker;
use serde::de::{Error as _, Unexpected};

use super::error::{CodecError, CodecProblem, invalid};

/// Bounds the recursion that skips unknown fields in damaged input.
const MAX_DEPTH: u8 = 128;

/// A scalar, or the header of an array or map.
#[derive(Clone, Copy)]
pub(super) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Str(&'de str),
    Binary(&'de [u8]),
    Array(u32),
    Map(u32),
}

impl Token<'_> {
    #[cold]
    fn mismatch(self, expected: &str) -> CodecError {
        // Names the type only: the value may be a secret.
        let found = match self {
            Self::Nil => "nil",
            Self::Bool(_) => "boolean",
            Self::Unsigned(_) | Self::Signed(_) => "integer",
            Self::F32(_) | Self::F64(_) => "float",
            Self::Str(_) => "string",
            Self::Binary(_) => "binary",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
        };
        CodecError::invalid_type(Unexpected::Other(found), &expected)
    }
}

/// The number of items left in the enclosing array or map, for [`TokenReader::leave`].
pub(super) struct OuterItems(u32);

#[derive(Default)]
pub(super) struct TokenReader<'de> {
    input: &'de [u8],
    /// The rest of a binary value that is being read as an array of numbers.
    binary: &'de [u8],
    /// Items left in the innermost array or map.
    items: u32,
    depth: u8,
    /// Items that a visitor did not read. Reporting them in `finish` keeps an error path out of
    /// every generic function.
    unread: u32,
}

impl<'de> TokenReader<'de> {
    pub(super) fn new(input: &'de [u8]) -> Self {
        Self {
            input,
            ..Self::default()
        }
    }

    fn take(&mut self, length: u32) -> Result<&'de [u8], CodecError> {
        let taken = self.input.split_off(..length as usize);
        taken.ok_or_else(|| CodecProblem::Truncated.into())
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        let Some((bytes, rest)) = self.input.split_first_chunk() else {
            return Err(CodecProblem::Truncated.into());
        };
        self.input = rest;
        Ok(*bytes)
    }

    pub(super) fn token(&mut self) -> Result<Token<'de>, CodecError> {
        use Marker as M;
        if let Some(byte) = self.binary.split_off_first() {
            return Ok(Token::Unsigned((*byte).into()));
        }
        let [byte] = self.fixed()?;
        let marker = Marker::from_u8(byte);
        let number = match marker {
            M::FixPos(n) | M::FixStr(n) | M::FixArray(n) | M::FixMap(n) => n.into(),
            M::U8 | M::Str8 | M::Bin8 => u8::from_be_bytes(self.fixed()?).into(),
            M::U16 | M::Str16 | M::Bin16 | M::Array16 | M::Map16 => {
                u16::from_be_bytes(self.fixed()?).into()
            }
            M::U32 | M::Str32 | M::Bin32 | M::Array32 | M::Map32 => {
                u32::from_be_bytes(self.fixed()?)
            }
            _ => 0,
        };
        Ok(match marker {
            M::Null => Token::Nil,
            M::True => Token::Bool(true),
            M::False => Token::Bool(false),
            M::FixPos(_) | M::U8 | M::U16 | M::U32 => Token::Unsigned(number.into()),
            M::U64 => Token::Unsigned(u64::from_be_bytes(self.fixed()?)),
            M::FixNeg(n) => Token::Signed(n.into()),
            M::I8 => Token::Signed(i8::from_be_bytes(self.fixed()?).into()),
            M::I16 => Token::Signed(i16::from_be_bytes(self.fixed()?).into()),
            M::I32 => Token::Signed(i32::from_be_bytes(self.fixed()?).into()),
            M::I64 => Token::Signed(i64::from_be_bytes(self.fixed()?)),
            M::F32 => Token::F32(f32::from_be_bytes(self.fixed()?)),
            M::F64 => Token::F64(f64::from_be_bytes(self.fixed()?)),
            M::FixStr(_) | M::Str8 | M::Str16 | M::Str32 => {
                Token::Str(str::from_utf8(self.take(number)?).map_err(|e| invalid(&e))?)
            }
            M::Bin8 | M::Bin16 | M::Bin32 => Token::Binary(self.take(number)?),
            M::FixArray(_) | M::Array16 | M::Array32 => Token::Array(number),
            M::FixMap(_) | M::Map16 | M::Map32 => Token::Map(number),
            _ => return Err(CodecProblem::UnsupportedMarker(byte).into()),
        })
    }

    /// Consumes the next token if it is this one-byte marker.
    pub(super) fn accept(&mut self, marker: Marker) -> bool {
        let found = self.binary.is_empty() && self.input.first() == Some(&marker.to_u8());
        if found {
            self.input = &self.input[1..];
        }
        found
    }

    pub(super) fn name(&mut self) -> Result<&'de str, CodecError> {
        match self.token()? {
            Token::Str(name) => Ok(name),
            other => Err(other.mismatch("a field or variant name")),
        }
    }

    /// Reads the bits of a 128-bit integer.
    pub(super) fn wide_integer(&mut self) -> Result<i128, CodecError> {
        match self.token()? {
            Token::Unsigned(n) => Ok(n.into()),
            Token::Signed(n) => Ok(n.into()),
            Token::Binary(bytes) if let Ok(bytes) = bytes.try_into() => {
                Ok(i128::from_be_bytes(bytes))
            }
            other => Err(other.mismatch("a 128-bit integer")),
        }
    }

    pub(super) fn enter_array(&mut self) -> Result<OuterItems, CodecError> {
        match self.token()? {
            Token::Array(items) => self.enter(items),
            Token::Binary(bytes) => {
                self.binary = bytes;
                self.enter(bytes.len() as u32)
            }
            other => Err(other.mismatch("an array")),
        }
    }

    pub(super) fn enter_map(&mut self) -> Result<OuterItems, CodecError> {
        match self.token()? {
            Token::Map(items) => self.enter(items),
            other => Err(other.mismatch("a map")),
        }
    }

    pub(super) fn enter(&mut self, items: u32) -> Result<OuterItems, CodecError> {
        if self.depth == MAX_DEPTH {
            return Err(CodecProblem::TooDeep.into());
        }
        self.depth += 1;
        Ok(OuterItems(std::mem::replace(&mut self.items, items)))
    }

    /// Starts the next item, or returns false after the last.
    pub(super) fn next_item(&mut self) -> bool {
        let found = self.items > 0;
        self.items -= u32::from(found);
        found
    }

    /// The items left, capped so that a damaged header cannot cause a large allocation.
    pub(super) fn size_hint(&self) -> usize {
        (self.items as usize).min(self.input.len() + self.binary.len())
    }

    /// Ends an array or map. `accepted` is whether its visitor succeeded.
    pub(super) fn leave(&mut self, outer: OuterItems, accepted: bool) {
        if accepted && self.unread == 0 {
            self.unread = self.items;
        }
        self.depth -= 1;
        self.items = outer.0;
    }

    /// Checks that all input was used. `accepted` is whether the outermost visitor succeeded.
    pub(super) fn finish(&self, accepted: bool) -> Result<(), CodecError> {
        match (self.unread, self.input.len()) {
            (items @ 1.., _) => Err(CodecProblem::UnreadItems(items).into()),
            (_, bytes @ 1..) if accepted => Err(CodecProblem::TrailingBytes(bytes).into()),
            _ => Ok(()),
        }
    }
}
