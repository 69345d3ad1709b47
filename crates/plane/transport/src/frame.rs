//! Framing: a 16-byte header and a body. A message is one or more frames with the same kind and number; a
//! flag marks the last.

use std::collections::HashMap;

use crate::WireError;

/// Most bytes of a body.
pub const BODY_MAX: usize = 32 << 10;

/// Bytes of a head: length of the body (4), kind (1), whether it is the last (1), zero (2), number (8); little endian.
pub const HEAD: usize = 16;

/// What a frame is part of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FrameKind {
    /// A message of the session; their number is 0, and they keep their order.
    Message = 1,
    /// A call, by its number.
    Call = 2,
    /// The answer to the call of this number.
    Answer = 3,
    /// Nobody waits for this call any more.
    Cancel = 4,
    /// A sign of life, to be answered with its number.
    Ping = 5,
    /// That answer.
    Pong = 6,
}

impl FrameKind {
    fn of(byte: u8) -> Option<Self> {
        [
            Self::Message,
            Self::Call,
            Self::Answer,
            Self::Cancel,
            Self::Ping,
            Self::Pong,
        ]
        .into_iter()
        .find(|kind| *kind as u8 == byte)
    }

    /// Whether it has a body.
    fn has_body(self) -> bool {
        matches!(self, Self::Message | Self::Call | Self::Answer)
    }
}

/// The head of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    #[doc(hidden)]
    pub kind: FrameKind,
    #[doc(hidden)]
    pub last: bool,
    #[doc(hidden)]
    pub number: u64,
    #[doc(hidden)]
    pub length: usize,
}

impl FrameHeader {
    #[doc(hidden)]
    pub fn encode(self) -> [u8; HEAD] {
        let mut out = [0; HEAD];
        let length = u32::try_from(self.length).expect("a body fits");
        out[..4].copy_from_slice(&length.to_le_bytes());
        out[4] = self.kind as u8;
        out[5] = u8::from(self.last);
        out[8..].copy_from_slice(&self.number.to_le_bytes());
        out
    }

    #[doc(hidden)]
    pub fn decode(bytes: [u8; HEAD]) -> Result<Self, WireError> {
        let [a, b, c, d, kind, last, 0, 0, number @ ..] = bytes else {
            return Err(WireError::Protocol(
                "reserved bytes in a frame header are not zero",
            ));
        };
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        let kind = FrameKind::of(kind).ok_or(WireError::Protocol("a frame of an unknown kind"))?;
        if last > 1 {
            return Err(WireError::Protocol("invalid final-frame flag"));
        }
        if length > BODY_MAX {
            return Err(WireError::Protocol("a frame is too long"));
        }
        if !kind.has_body() && (length != 0 || last != 1) {
            return Err(WireError::Protocol(
                "a control frame has a body or is fragmented",
            ));
        }
        Ok(Self {
            kind,
            last: last == 1,
            number: u64::from_le_bytes(number),
            length,
        })
    }
}

/// How much may be on its way at once.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes of one message.
    pub message: usize,
    /// Bytes of all messages that are not whole yet.
    pub all: usize,
    /// How many these may be.
    pub count: usize,
}

/// Puts messages together.
#[derive(Debug)]
pub struct Assembler {
    limits: Limits,
    #[doc(hidden)]
    pub parts: HashMap<(FrameKind, u64), Vec<u8>>,
    #[doc(hidden)]
    pub held: usize,
}

impl Assembler {
    #[doc(hidden)]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            parts: HashMap::new(),
            held: 0,
        }
    }

    /// Lets go of what there is of a message.
    pub(crate) fn forget(&mut self, head: FrameHeader) {
        if let Some(parts) = self.parts.remove(&(head.kind, head.number)) {
            self.held -= parts.len();
        }
    }

    /// Takes a frame; answers the message if it is whole now.
    pub fn take(&mut self, head: FrameHeader, body: Vec<u8>) -> Result<Option<Vec<u8>>, WireError> {
        let key = (head.kind, head.number);
        let before = self.parts.get(&key).map_or(0, Vec::len);
        if before + body.len() > self.limits.message {
            return Err(WireError::Protocol("a message is too long"));
        }
        if head.last && before == 0 {
            self.parts.remove(&key);
            return Ok(Some(body));
        }
        if !head.last && body.is_empty() {
            // It would cost us and not the sender.
            return Err(WireError::Protocol("empty message fragment"));
        }
        self.held += body.len();
        if self.held > self.limits.all {
            return Err(WireError::Protocol("too many bytes in incomplete messages"));
        }
        let parts = self.parts.entry(key).or_default();
        parts.extend_from_slice(&body);
        if !head.last {
            if self.parts.len() > self.limits.count {
                return Err(WireError::Protocol("too many incomplete messages"));
            }
            return Ok(None);
        }
        let whole = self.parts.remove(&key).unwrap_or_default();
        self.held -= whole.len();
        Ok(Some(whole))
    }
}
