//! Limits the output that a sandbox retains from finished commands.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use prism_protocol::Stream;
use prism_types::{InstanceId, TimeMs};

use super::{ExecRecord, InstanceTable};

/// Bytes of their output, in streams of full length; and how many of them are remembered.
const STREAMS_MAX: u64 = 4;
const COMMANDS_MAX: usize = 10_000;
/// Output up to this size goes last: a few lines are not lost because another command printed a lot.
const SMALL: u64 = 64 << 10;
/// So long a reader that has not got all yet counts after it was last heard of.
const READER_COUNTS: Duration = Duration::from_secs(30);

/// When a command ended, and its id.
type Key = (TimeMs, String);

#[derive(Debug, Default)]
pub(super) struct OldOutput {
    /// Bytes of the two streams of each.
    over: BTreeMap<Key, [u64; 2]>,
    readers: BTreeMap<(String, Stream), Instant>,
}

impl OldOutput {
    pub(super) fn add(&mut self, exec: &ExecRecord) {
        if let Some(report) = &exec.report {
            let key = (report.started.after(report.wall), exec.request.id.clone());
            self.over
                .insert(key, [report.stdout_bytes, report.stderr_bytes]);
        }
    }
}

impl InstanceTable {
    /// Drops the record of a finished command that nobody will ask about again.
    pub(crate) fn forget_exec(&self, id: InstanceId, exec: &str) {
        if let Some(entry) = self.lock().instances.get_mut(&id) {
            entry.execs.remove(exec);
            entry.output.over.retain(|(_, other), _| other != exec);
        }
    }

    /// Somebody reads a stream of a command, or has come to its end.
    pub(crate) fn reads(&self, id: InstanceId, reader: (String, Stream), ended: bool) {
        if let Some(sandbox) = self.lock().instances.get_mut(&id) {
            match ended {
                true => sandbox.output.readers.remove(&reader),
                false => sandbox.output.readers.insert(reader, Instant::now()),
            };
        }
    }

    /// The commands whose output is to be removed now, where a stream keeps `each` bytes. Never the last one.
    pub(crate) fn surplus(&self, id: InstanceId, each: u64) -> Vec<String> {
        let mut held = self.lock();
        let Some(sandbox) = held.instances.get_mut(&id) else {
            return Vec::new();
        };
        let OldOutput { over, readers } = &mut sandbox.output;
        readers.retain(|_, heard| heard.elapsed() < READER_COUNTS);
        let mut surplus = Vec::new();
        while over.len() > COMMANDS_MAX
            && let Some(((_, exec), _)) = over.pop_first()
        {
            sandbox.execs.remove(&exec);
            surplus.push(exec);
        }
        let size = |streams: &[u64; 2]| streams[0].min(each) + streams[1].min(each);
        let (mut sum, older) = (
            over.values().map(size).sum::<u64>(),
            over.len().saturating_sub(1),
        );
        for above in [SMALL, 0] {
            for ((_, exec), streams) in over.iter_mut().take(older) {
                if sum <= STREAMS_MAX * each {
                    return surplus;
                }
                if size(streams) > above && !readers.keys().any(|(read, _)| read == exec) {
                    sum -= size(&std::mem::take(streams));
                    surplus.push(exec.clone());
                }
            }
        }
        surplus
    }
}
