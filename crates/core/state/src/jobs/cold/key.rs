//! The cold keys of jobs. A list holds the jobs that share a term, a namespace and a class, in ID
//! order. Each list has a total, so the totals are also the directory of the lists.

use std::ops::RangeInclusive;

use prism_cold::{ColdKeys, ColdRange, key_after};
use prism_types::{JobId, JobState, Name, NodeNo};
use sha2::{Digest, Sha256};

use crate::{JobSummary, OwnerRecord};

/// The start of every key in this file.
pub(super) const ALL: &str = "cold/job";
/// `ID`: the job.
pub(super) const RECORDS: &str = "cold/job/";
/// `LIST ID`: the job's summary.
pub(crate) const LISTS: &str = "cold/job-l/";
/// `LIST`: the number of jobs in the list.
pub(crate) const LIST_COUNTS: &str = "cold/job-c/";
/// `TASKS ID`: the summary of a job with several tasks.
pub(crate) const BY_TASKS: &str = "cold/job-t/";
/// `FAILED ID`: the summary of a job with failed tasks.
pub(crate) const BY_FAILED: &str = "cold/job-x/";
/// `NAMESPACE`: the size of the specs and results.
pub(super) const BYTES: &str = "cold/job-bytes/";
/// `NAMESPACE`: the size of the distinct files. See [`super::add_file_totals`].
pub(super) const FILE_BYTES: &str = "cold/job-file-bytes/";
/// `SHA NAMESPACE SIZE`: the number of jobs with the file.
pub(super) const FILES: &str = "cold/job-file/";
/// `NAMESPACE SHA`: the number of uses of the uploaded directory.
pub(super) const TREES: &str = "cold/job-tree/";
/// `REFERENCE`: the number of jobs with the image.
pub(super) const IMAGES: &str = "cold/job-image/";
/// The number of jobs that save output files.
pub(super) const OUTPUTS: &str = "cold/job-outputs";
/// `STATE`: the number of tasks.
pub(super) const TASKS: &str = "cold/job-tasks/";
/// `TIME`: the number of jobs that were created or started then, if that is after they finished.
pub(super) const CLOCK_STEPS: &str = "cold/job-stepped/";
/// `TIME`: the number of sweeps that were last resumed then.
pub(super) const REOPENED: &str = "cold/job-reopened/";

const ID_LEN: usize = 26;
const NUMBER_LEN: usize = 16;
/// A longer label is replaced by its digest.
const LABEL_LEN_MAX: usize = 64;

/// The key of a finished job that has left memory.
pub fn cold_job_key(id: JobId) -> String {
    format!("{RECORDS}{id}")
}

/// The prefix of a namespace's index by finish time. A key adds that time and the job's ID, and its
/// value is the job's summary.
pub(crate) fn by_finish(namespace: &Name) -> String {
    format!("cold/job-f/{namespace}\0")
}

/// The prefix of a namespace's index by size. A key adds the job's size and ID.
pub(super) fn by_size(namespace: &Name) -> String {
    format!("cold/job-s/{namespace}\0")
}

/// The prefix of the jobs that finished while they waited for `dependency`. A key adds the job's ID.
pub(super) fn waiting_for(dependency: JobId) -> String {
    format!("cold/job-w/{dependency}")
}

/// The prefix of the total that counts a namespace's jobs with a file. The key adds the file's size.
pub(super) fn file(sha256: &str, namespace: &Name) -> String {
    format!("{FILES}{sha256}\0{namespace}\0")
}

/// The key of the total that counts a namespace's jobs with an image digest.
pub(super) fn image_digest(namespace: &Name, digest: &str) -> String {
    format!("cold/job-digest/{namespace}\0{digest}")
}

/// The prefix of the totals that count the jobs that ran on a node, with or without output files. A key
/// adds the namespace.
pub(super) fn ran_on(node: NodeNo, has_outputs: bool) -> String {
    format!("cold/job-node/{:08x}{}", node.0, u8::from(has_outputs))
}

/// The prefix of the totals that count jobs by how far their `time` is from the time in their ID. A key
/// adds the bit length of that difference.
pub(crate) fn skew(time: &str, is_later: bool) -> String {
    format!("cold/job-skew/{time}{}", u8::from(is_later))
}

pub(crate) fn numbered(prefix: &str, number: u64) -> String {
    format!("{prefix}{number:016x}")
}

pub(crate) fn ranked(prefix: &str, number: u64, id: JobId) -> String {
    format!("{prefix}{number:016x}{id}")
}

/// The keys that consist of `prefix` and one of `ids`.
pub(crate) fn with_ids<'a>(
    keys: &'a ColdKeys,
    prefix: &str,
    ids: &RangeInclusive<JobId>,
) -> ColdRange<'a> {
    let last = format!("{prefix}{}", ids.end());
    keys.range(format!("{prefix}{}", ids.start()), key_after(&last))
}

/// The ID at the end of a key.
pub(crate) fn id_of(keys: &ColdKeys, key: &str) -> Option<JobId> {
    let text = key.get(key.len().saturating_sub(ID_LEN)..);
    keys.or_fault(key, text.unwrap_or_default().parse())
}

/// The number at the end of a [`numbered`] key.
pub(super) fn number_of(keys: &ColdKeys, key: &str) -> Option<u64> {
    let text = key.get(key.len().saturating_sub(NUMBER_LEN)..);
    keys.or_fault(key, u64::from_str_radix(text.unwrap_or_default(), 16))
}

/// The number and the ID of a [`ranked`] key.
pub(super) fn rank_of(keys: &ColdKeys, key: &str) -> Option<(u64, JobId)> {
    let id = id_of(keys, key)?;
    Some((number_of(keys, &key[..key.len() - ID_LEN])?, id))
}

/// The highest number of the [`numbered`] keys with this prefix.
pub(crate) fn last_number(keys: &ColdKeys, prefix: &str) -> Option<u64> {
    number_of(keys, &keys.prefix(prefix).next_back()?.0)
}

/// A property by which cold jobs can be listed.
#[derive(Clone, Copy)]
pub(crate) enum JobTerm<'a> {
    All,
    Name(&'a Name),
    Group(&'a Name),
    Label(&'a str, &'a str),
    /// The owner's token and user. The agent is left out, because there can be millions.
    Owner(&'a OwnerRecord),
    /// The agent that submitted the job, and the job's owner.
    Agent(&'a str, &'a OwnerRecord),
    /// Uploaded directories or output files.
    ProjectFiles,
    /// The job's name, and a name in its `after` list.
    After(&'a Name, &'a Name),
}

impl JobTerm<'_> {
    pub const NAMES: &'static str = "n";
    pub const OWNERS: &'static str = "o";

    /// The start of the term's lists. JSON escapes the terminator in free text.
    pub fn prefix(self) -> String {
        match self {
            Self::All => "*\0".to_owned(),
            Self::Name(name) => format!("{}{name}\0", Self::NAMES),
            Self::Group(group) => format!("g{group}\0"),
            Self::Label(key, value) => match json(&(key, value)) {
                text if text.len() <= LABEL_LEN_MAX => format!("l{text}\0"),
                text => format!("l{}\0", hex::encode(Sha256::digest(text))),
            },
            Self::Owner(owner) => format!("{}{}\0", Self::OWNERS, owner_json(owner)),
            Self::Agent(agent, owner) => format!("{}{}\0", agent_lists(agent), owner_json(owner)),
            Self::ProjectFiles => "p\0".to_owned(),
            Self::After(name, target) => format!("a{name}/{target}\0"),
        }
    }
}

/// The start of the names of an agent's lists. The closing quote ends the agent's name.
fn agent_lists(agent: &str) -> String {
    format!("e{}", json(&agent))
}

fn owner_json(owner: &OwnerRecord) -> String {
    json(&(owner.token, &owner.name, owner.user))
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("strings and IDs are valid JSON")
}

/// The properties with few values, which split a term's jobs into lists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobClass {
    pub state: JobState,
    pub is_sweep: bool,
    pub has_failures: bool,
    pub has_several_tasks: bool,
}

impl JobClass {
    pub fn of(job: &JobSummary) -> Self {
        Self {
            state: job.state,
            is_sweep: job.is_sweep,
            has_failures: job.failed > 0,
            has_several_tasks: job.tasks > 1,
        }
    }

    /// The end of a list's name.
    pub(super) fn suffix(self, namespace: &Name) -> String {
        let flags = u8::from(self.is_sweep)
            | u8::from(self.has_failures) << 1
            | u8::from(self.has_several_tasks) << 2;
        format!("{namespace}\0{:x}{flags:x}", self.state as u8)
    }

    fn parse(text: &str) -> Option<Self> {
        let bits = u8::from_str_radix(text, 16).ok()?;
        Some(Self {
            state: *JobState::ALL.get(usize::from(bits >> 4))?,
            is_sweep: bits & 1 != 0,
            has_failures: bits & 2 != 0,
            has_several_tasks: bits & 4 != 0,
        })
    }
}

/// A list that has jobs.
#[derive(Clone, Debug)]
pub(crate) struct JobList {
    /// The start of the list's keys.
    pub prefix: String,
    /// The term, without its first letter.
    pub value: String,
    pub namespace: Name,
    pub class: JobClass,
    pub count: u64,
}

impl JobList {
    /// Reads a key under [`LIST_COUNTS`].
    pub fn decode(keys: &ColdKeys, key: &str, value: &[u8]) -> Option<Self> {
        let count = keys.decode(key, value)?;
        let parse = || {
            let name = key.strip_prefix(LIST_COUNTS)?;
            let mut parts = name.split('\0');
            Some(Self {
                prefix: format!("{LISTS}{name}"),
                value: parts.next()?.get(1..)?.to_owned(),
                namespace: parts.next()?.parse().ok()?,
                class: JobClass::parse(parts.next()?)?,
                count,
            })
        };
        keys.or_fault(key, parse().ok_or("it names no list of jobs"))
    }

    /// The lists whose names begin with `prefix`.
    pub fn all<'a>(keys: &'a ColdKeys, prefix: &str) -> impl Iterator<Item = Self> + use<'a> {
        let totals = keys.prefix(&format!("{LIST_COUNTS}{prefix}"));
        totals.filter_map(|(key, value)| Self::decode(keys, &key, &value))
    }

    /// The lists of a term, in one namespace or in all.
    pub fn of(keys: &ColdKeys, term: JobTerm<'_>, namespace: Option<&Name>) -> Vec<Self> {
        let namespace = namespace.map(|it| format!("{it}\0")).unwrap_or_default();
        Self::all(keys, &(term.prefix() + &namespace)).collect()
    }

    /// The lists of the jobs that an agent submitted. The value of each is its owner.
    pub fn of_agent<'a>(keys: &'a ColdKeys, agent: &str) -> impl Iterator<Item = Self> + use<'a> {
        let name_len = json(&agent).len();
        Self::all(keys, &agent_lists(agent)).map(move |mut list| {
            list.value.drain(..name_len);
            list
        })
    }

    /// The owner without its agent, for a list under [`JobTerm::OWNERS`] or from [`Self::of_agent`].
    pub fn owner(&self, keys: &ColdKeys) -> Option<OwnerRecord> {
        let fields = serde_json::from_str(&self.value);
        let (token, name, user) = keys.or_fault(&self.prefix, fields)?;
        Some(OwnerRecord {
            token,
            name,
            user,
            agent: None,
        })
    }
}
