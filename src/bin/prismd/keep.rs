//! Retention settings: `--keep`, and `keep_jobs` and `keep_size` in the configuration file.

use prism_daemon::Retention;
use prism_types::Bytes;
use serde::Deserialize;

/// The keys of the file.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct KeepFile {
    keep: Option<String>,
    keep_jobs: Option<toml::Value>,
    keep_size: Option<toml::Value>,
}

pub(crate) const FILE_KEYS: [&str; 3] = ["keep", "keep_jobs", "keep_size"];

pub(crate) fn read(flag: Option<String>, file: KeepFile) -> Result<Retention, String> {
    let age = flag
        .or(file.keep)
        .map(|text| prism_types::parse_retention_age(&text));
    Ok(Retention {
        age: age.transpose().map_err(|why| format!("--keep: {why}"))?,
        jobs: limit("keep_jobs", file.keep_jobs, u32::MAX)?,
        size: limit("keep_size", file.keep_size, Bytes(u64::MAX))?,
    })
}

fn limit<T>(key: &str, given: Option<toml::Value>, none: T) -> Result<Option<T>, String>
where
    T: std::str::FromStr<Err: std::fmt::Display>,
{
    let text = given.map(|value| value.as_str().map_or(value.to_string(), str::to_owned));
    let limit = text.map(|text| Retention::parse_limit(&text, none));
    limit.transpose().map_err(|why| format!("{key}: {why}"))
}
