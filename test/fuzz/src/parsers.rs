//! The fuzz targets and their seed inputs.

mod agents;
mod archives;
mod records;
mod resumes;
mod texts;
mod wires;

/// Runs the parser on one input and describes the result. The shape of that text guides the search.
pub type Harness = Box<dyn FnMut(&[u8]) -> String>;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Parser {
    /// The name used by `--parser` and in reports.
    pub name: &'static str,
    /// Returns the seed corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Creates the harness that runs the parser.
    pub harness: fn() -> Harness,
    /// Number of inputs in a quick run, chosen to take about half a second.
    pub quick_inputs: u64,
}

/// Every parser.
pub const PARSERS: &[Parser] = &[
    texts::YAML,
    texts::JSON,
    texts::TOML,
    texts::JOB,
    texts::SWEEP,
    texts::SANDBOX,
    texts::WORKLOAD,
    agents::SPEC,
    agents::CALL,
    texts::BODIES,
    texts::WORDS,
    texts::METRICS,
    texts::TABLE,
    texts::QUERY,
    texts::TOKEN,
    texts::CONTEXTS,
    records::LINK,
    records::RESULTS,
    records::STATE,
    records::BACKUP,
    archives::LAYER,
    archives::GZIP,
    archives::ZSTD,
    archives::MANIFEST,
    archives::ARCHIVE,
    archives::SNAPSHOT,
    wires::SESSION,
    wires::CALLS,
    resumes::RESUME,
    wires::MEMBERS,
    wires::RAFT,
    wires::GOSSIP,
    wires::CERTIFICATE,
    wires::JOIN_TOKEN,
];

/// Returns the error message, or `ok`.
fn outcome<T, E: std::fmt::Display>(result: Result<T, E>) -> String {
    match result {
        Ok(_) => "ok".to_owned(),
        Err(e) => e.to_string(),
    }
}

/// Converts strings to seed inputs.
fn texts(all: &[&str]) -> Vec<Vec<u8>> {
    all.iter().map(|text| text.as_bytes().to_vec()).collect()
}
