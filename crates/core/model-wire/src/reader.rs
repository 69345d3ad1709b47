//! Reads a reply as it passes, in bounded memory however long the reply or one of its events is.

use std::borrow::Cow;
use std::mem::take;

use prism_types::model::{ModelPrice, ModelProvider, TokenCounts};

use crate::abandoned::{SeenUsage, ServerTimes};
use crate::event_stream::{EventSplitter, Piece};
use crate::reply::Reply;
use crate::scanner::Scanner;
use crate::{ModelRequest, ReplyUsage};

/// A longer event is not the one that has only usage, so it is passed on before its end.
const HELD_BYTES_MAX: usize = 8 << 10;

/// Servers mislabel their replies, so the first byte decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Unknown,
    Object,
    Array,
    Events,
}

/// Reads the decoded body of one reply.
#[derive(Debug)]
pub struct ReplyReader {
    format: Format,
    splitter: EventSplitter,
    scanner: Scanner,
    reply: Reply,
    /// Whether there was text that is neither JSON nor an event.
    is_foreign: bool,
    filter: Option<UsageFilter>,
}

impl ReplyReader {
    /// A reader that leaves the reply as it is.
    pub fn new(provider: ModelProvider) -> Self {
        Self {
            format: Format::Unknown,
            splitter: EventSplitter::default(),
            scanner: Scanner::default(),
            reply: Reply::new(provider),
            is_foreign: false,
            filter: None,
        }
    }

    /// Removes the event that has only usage. A client that did not ask for it may fail on it.
    pub fn hide_usage_event(&mut self) {
        self.filter = Some(UsageFilter::default());
    }

    /// Reads the next bytes, and returns those for the client. While usage is hidden, an unfinished
    /// event is held back, which a client could not use yet either.
    pub fn read<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        let mut rest = bytes;
        if self.format == Format::Unknown {
            // Whitespace, or a byte order mark.
            let is_padding = |byte: &&u8| b" \t\r\n\xef\xbb\xbf".contains(byte);
            rest = &bytes[bytes.iter().take_while(is_padding).count()..];
            self.format = match rest.first() {
                None => return bytes.into(),
                Some(b'{') => Format::Object,
                Some(b'[') => Format::Array,
                Some(_) => Format::Events,
            };
        }
        if self.format != Format::Events {
            self.scanner.feed(rest, &mut self.reply);
            return bytes.into();
        }
        let mut passed = bytes[..bytes.len() - rest.len()].to_vec();
        while !rest.is_empty() {
            let (len, piece) = self.splitter.next(rest);
            match piece {
                Piece::Data(data) => self.scanner.feed(data, &mut self.reply),
                Piece::End => self.scanner.reset(),
                Piece::Foreign => self.is_foreign = true,
                Piece::AfterEnd | Piece::Syntax => {}
            }
            let is_hidden = piece == Piece::End && take(&mut self.reply.was_only_usage);
            if let Some(filter) = &mut self.filter {
                filter.add(&rest[..len], piece, is_hidden, &mut passed);
            }
            rest = &rest[len..];
        }
        if self.filter.is_some() {
            passed.into()
        } else {
            bytes.into()
        }
    }

    /// Returns the bytes that are still held back when the reply ends.
    pub fn flush(&mut self) -> Vec<u8> {
        let held = self.filter.as_mut().map(|filter| take(&mut filter.held));
        held.filter(|_| !self.reply.was_only_usage)
            .unwrap_or_default()
    }

    /// Whether the reply arrives in parts.
    pub fn is_stream(&self) -> bool {
        self.format == Format::Array || self.format == Format::Events && !self.is_unreadable()
    }

    /// Whether the model has produced text, reasoning or a tool call.
    pub fn has_output(&self) -> bool {
        self.reply.has_output
    }

    /// Whether the usage is final. A client may stop reading here, before the body ends.
    pub fn is_finished(&self) -> bool {
        let is_last = self.format == Format::Object || self.reply.has_last_event;
        is_last && self.reported().is_some()
    }

    /// The model that the reply names.
    pub fn model(&self) -> Option<&str> {
        self.reply.model.as_deref()
    }

    /// The code or type of an error in the reply.
    pub fn error(&self) -> Option<&str> {
        self.reply.error.as_deref()
    }

    /// The latest usage that the server reported.
    pub fn reported(&self) -> Option<TokenCounts> {
        self.reply.reported()
    }

    /// The usage of a call whose status is not an error. `is_whole` tells whether the body ended.
    pub fn usage(&self, request: &ModelRequest, is_whole: bool) -> ReplyUsage {
        let has_document = self.format == Format::Object && self.reply.events > 0;
        let is_whole = is_whole || has_document || self.is_unreadable();
        self.reply.usage(request, is_whole, self.is_stream())
    }

    /// Whether the server has stopped generating, so that at most the usage is still to come.
    pub fn has_all_output(&self, request: &ModelRequest) -> bool {
        self.reply.has_last_event || (self.reply.has_stopped && request.bounds.answers == 1)
    }

    /// Like [`Self::usage`], for a reply that the server was still working on when its reader left.
    pub fn abandoned_usage(
        &self,
        request: &ModelRequest,
        price: Option<&ModelPrice>,
        times: ServerTimes,
    ) -> ReplyUsage {
        let has_all_output = self.has_all_output(request);
        let tokens = match self.usage(request, false) {
            // Gemini reports the counts so far with each event.
            ReplyUsage::Reported(tokens) if self.is_stream() && !has_all_output => tokens,
            ReplyUsage::Estimated(tokens) => tokens,
            known => return known,
        };
        let seen = SeenUsage {
            tokens,
            has_input: self.reply.tokens().input > 0,
        };
        ReplyUsage::Estimated(seen.with_unseen(request, price, times))
    }

    fn is_unreadable(&self) -> bool {
        self.is_foreign && self.reply.events == 0
    }
}

/// Holds each event until its end shows whether the client gets it.
#[derive(Debug, Default)]
struct UsageFilter {
    held: Vec<u8>,
    is_too_long: bool,
    hid_last_event: bool,
}

impl UsageFilter {
    fn add(&mut self, bytes: &[u8], piece: Piece<'_>, is_hidden: bool, passed: &mut Vec<u8>) {
        self.is_too_long |=
            piece == Piece::Foreign || self.held.len() + bytes.len() > HELD_BYTES_MAX;
        let passes = match piece {
            Piece::AfterEnd => !self.hid_last_event,
            Piece::End => {
                self.hid_last_event = !take(&mut self.is_too_long) && is_hidden;
                !self.hid_last_event
            }
            _ if self.is_too_long => true,
            _ => return self.held.extend_from_slice(bytes),
        };
        if passes {
            passed.extend_from_slice(&self.held);
            passed.extend_from_slice(bytes);
        }
        self.held.clear();
    }
}
