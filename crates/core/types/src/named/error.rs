//! The error of encoding and decoding.

use std::fmt;

/// Why a value could not be encoded or decoded.
// One pointer wide, because every generated function returns it.
#[derive(Debug, PartialEq, Eq)]
pub struct CodecError(Box<CodecProblem>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum CodecProblem {
    Truncated,
    TooDeep,
    TooLong(usize),
    TrailingBytes(usize),
    UnreadItems(u32),
    UnsupportedMarker(u8),
    Invalid(String),
}

impl From<CodecProblem> for CodecError {
    #[cold]
    fn from(problem: CodecProblem) -> Self {
        Self(Box::new(problem))
    }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            CodecProblem::Truncated => f.write_str("the input ends in the middle of a value"),
            CodecProblem::TooDeep => f.write_str("values are nested too deeply"),
            CodecProblem::TooLong(length) => write!(f, "a length of {length} exceeds 32 bits"),
            CodecProblem::TrailingBytes(count) => write!(f, "{count} unexpected trailing bytes"),
            CodecProblem::UnreadItems(count) => {
                write!(f, "an array or map has {count} more items than expected")
            }
            CodecProblem::UnsupportedMarker(byte) => {
                write!(f, "unsupported MessagePack marker {byte:#04x}")
            }
            CodecProblem::Invalid(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for CodecError {}

impl serde::de::Error for CodecError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        invalid(&message)
    }
}

impl serde::ser::Error for CodecError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        invalid(&message)
    }
}

#[cold]
pub(super) fn invalid(message: &dyn fmt::Display) -> CodecError {
    CodecProblem::Invalid(message.to_string()).into()
}
