//! Encodes and decodes job specs, results and files.

use prism_spec::JobSpec;

use super::notes;
use crate::codec::{VERSION, body_of, corrupt, pack_as, read, read_with};
use crate::{CorruptRecord, ResultRecord};

/// Encodes a spec, with its layout number as the version byte.
pub(crate) fn pack_spec(spec: &JobSpec) -> Vec<u8> {
    let mut bytes = pack_as(VERSION, spec);
    bytes[0] = spec.min_layout();
    JobSpec::truncate_to_layout(bytes[0], &mut bytes);
    bytes
}

pub(crate) fn unpack_spec(key: &[u8], value: &[u8]) -> Result<JobSpec, CorruptRecord> {
    match value.split_first() {
        Some((form @ 1..=JobSpec::LAYOUT_COUNT, body)) => {
            read_with(key, body, |deserializer| JobSpec::read(*form, deserializer))
        }
        _ => body_of(key, value).and_then(|body| read(key, body)),
    }
}

/// Decodes a value under [`crate::results_prefix`].
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_results(key: &[u8], value: &[u8]) -> Result<Vec<ResultRecord>, CorruptRecord> {
    notes::unpack_results::<std::sync::Arc<str>>(key, value, |_| true, |text| text.as_bytes())
}

/// Like [`decode_results`], but only for the `wanted` tasks. The strings of other tasks are neither
/// validated nor copied.
///
/// # Errors
/// Fails if the value is corrupt or has an unsupported version.
pub fn decode_results_of(
    key: &[u8],
    value: &[u8],
    wanted: std::ops::Range<u32>,
) -> Result<Vec<ResultRecord>, CorruptRecord> {
    let all = notes::unpack_results::<&[u8]>(key, value, |i| wanted.contains(&i), |text| text)?;
    let text = |bytes| std::str::from_utf8(bytes).map_err(|e| corrupt(key, e));
    let owned = all.into_iter().map(|r| {
        Ok(ResultRecord {
            index: r.index,
            attempt: r.attempt,
            node: r.node,
            state: r.state,
            reason: r.reason,
            recorded: r.recorded,
            report: r.report,
            result: r.result.map(text).transpose()?.map(Into::into),
            stderr_tail: text(r.stderr_tail)?.into(),
            output: r.output,
        })
    });
    owned.collect()
}

/// Returns the content stored under a [`crate::blob_key`].
///
/// # Errors
/// Fails if the value is empty or has an unsupported version.
pub fn decode_blob<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], CorruptRecord> {
    body_of(key, value)
}
