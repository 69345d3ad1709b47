//! Decompresses a body chunk by chunk, with a bound on the output.

use std::io::{self, Write};
use std::mem::take;

use flate2::write::{MultiGzDecoder, ZlibDecoder};
use hyper::HeaderMap;
use hyper::header::CONTENT_ENCODING;
use zstd::stream::raw::{self, DParameter};

/// 8 MiB, the limit for HTTP in RFC 9659.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;

pub(crate) enum Decoder {
    Gzip(Box<MultiGzDecoder<Output>>),
    Deflate(Box<ZlibDecoder<Output>>),
    Zstd(Box<zstd::stream::write::Decoder<'static, Output>>),
}

impl Decoder {
    /// Returns `None` for a body that is not encoded, and fails for an unknown encoding.
    /// `limit` bounds the output for each chunk.
    pub(crate) fn for_headers(headers: &HeaderMap, limit: usize) -> io::Result<Option<Self>> {
        let mut values = headers.get_all(CONTENT_ENCODING).iter();
        let Some(name) = values.next() else {
            return Ok(None);
        };
        let output = Output {
            data: Vec::new(),
            limit,
        };
        let name = name.as_bytes().to_ascii_lowercase();
        Ok(Some(match (&name[..], values.next()) {
            (b"" | b"identity", None) => return Ok(None),
            (b"gzip" | b"x-gzip", None) => Self::Gzip(Box::new(MultiGzDecoder::new(output))),
            (b"deflate", None) => Self::Deflate(Box::new(ZlibDecoder::new(output))),
            (b"zstd", None) => {
                let mut raw = raw::Decoder::new()?;
                raw.set_parameter(DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX))?;
                Self::Zstd(Box::new(zstd::stream::write::Decoder::with_decoder(
                    output, raw,
                )))
            }
            _ => return Err(io::ErrorKind::Unsupported.into()),
        }))
    }

    /// Returns all the output that the input so far allows. Exceeding the limit is `FileTooLarge`.
    pub(crate) fn decode(&mut self, chunk: &[u8]) -> io::Result<Vec<u8>> {
        if chunk.is_empty() {
            return Ok(Vec::new());
        }
        let writer: &mut dyn Write = match self {
            Self::Gzip(decoder) => decoder,
            Self::Deflate(decoder) => decoder,
            Self::Zstd(decoder) => decoder,
        };
        writer.write_all(chunk)?;
        writer.flush()?;
        let output = match self {
            Self::Gzip(decoder) => decoder.get_mut(),
            Self::Deflate(decoder) => decoder.get_mut(),
            Self::Zstd(decoder) => decoder.get_mut(),
        };
        Ok(take(&mut output.data))
    }

    /// Decodes a whole body, and fails if its end is missing.
    pub(crate) fn decode_whole(mut self, body: &[u8]) -> io::Result<Vec<u8>> {
        let decoded = self.decode(body)?;
        let is_complete = match &mut self {
            _ if body.is_empty() => true,
            Self::Gzip(decoder) => decoder.try_finish().is_ok(),
            // Only a decoder that has reached its end takes no more input.
            Self::Deflate(decoder) => matches!(decoder.write(&[0]), Ok(0)),
            Self::Zstd(_) => has_only_whole_frames(body),
        };
        let truncated = || {
            io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "its end is missing or corrupt",
            )
        };
        is_complete.then_some(decoded).ok_or_else(truncated)
    }
}

fn has_only_whole_frames(mut rest: &[u8]) -> bool {
    while let Ok(len @ 1..) = zstd::zstd_safe::find_frame_compressed_size(rest) {
        rest = rest.get(len..).unwrap_or_default();
    }
    rest.is_empty()
}

pub(crate) struct Output {
    data: Vec<u8>,
    limit: usize,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.data.len() + bytes.len() > self.limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.data.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
