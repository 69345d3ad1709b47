//! Converts a node's run reports, execs and file entries to API types.

use prism_api::{ExecView, ExitView, FileEntryView, FileType, Stream};
use prism_protocol::{ExecInfo, FileEntry, FileKind};
use prism_types::{ExitStatus, RunReport};

use super::non_empty;

pub(crate) fn exit(report: &RunReport) -> ExitView {
    let (code, signal) = match report.program_exit() {
        ExitStatus::Code(code) => (Some(code), None),
        ExitStatus::Signal(signal) => (None, Some(signal)),
        ExitStatus::Unknown => (None, None),
    };
    ExitView {
        code,
        signal,
        reason: report.failure(),
        message: non_empty(&report.detail),
        notes: (!report.detail.is_empty() || !report.notes.is_empty()).then_some(report.notes),
        started: report.started,
        wall_ms: report.wall.0,
        cpu_us: report.cpu_us,
        memory_peak: report.memory_peak,
        stdout_bytes: report.stdout_bytes,
        stderr_bytes: report.stderr_bytes,
    }
}

pub(crate) fn exec(info: ExecInfo) -> ExecView {
    ExecView {
        exit: info.report.as_ref().map(exit),
        id: info.id,
        argv: prism_types::split_user(&info.argv).1.to_vec(),
        started: info.started,
        pid: info.pid,
        tag: info.tag,
        cwd: info.cwd,
        terminal: info.terminal.then_some(true),
    }
}

pub(crate) fn file(entry: FileEntry) -> FileEntryView {
    FileEntryView {
        name: entry.name,
        kind: match entry.kind {
            FileKind::File => FileType::File,
            FileKind::Dir => FileType::Dir,
            FileKind::Symlink => FileType::Symlink,
            FileKind::Other => FileType::Other,
        },
        size: entry.size,
        mode: entry.mode,
        mode_octal: Some(format!("{:03o}", entry.mode & 0o777)),
        modified: entry.modified,
        target: entry.target,
    }
}

pub(crate) fn link_stream(stream: Stream) -> prism_protocol::Stream {
    match stream {
        Stream::Stdout => prism_protocol::Stream::Stdout,
        Stream::Stderr => prism_protocol::Stream::Stderr,
    }
}
