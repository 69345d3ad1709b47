//! `sandbox cp`: stream files and directories into or out of a sandbox.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use clap::Args;
use prism_client::{Channel, ClientError};
use prism_sandbox::transfer::{self, CopySummary, Target};
use prism_types::{Endpoint, Fault, Reason};
use tokio::sync::mpsc;

use crate::exit::{Exit, Failure};
use crate::output::{CliOutput, human, text};
use crate::server::Server;

/// Copy files and directories into or out of a sandbox.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl sandbox cp ./data.csv box:data.csv      # into /work
  prismctl sandbox cp src Makefile box:project/    # several paths, recursively
  prismctl sandbox cp ./project/. box:             # the directory's contents
  prismctl sandbox cp 'box:out/*.png' box:~/log .  # out of the sandbox

Write sandbox paths as NAME:PATH. A source copied into an existing directory
keeps its name. Links, modes, timestamps and empty directories are preserved.")]
pub struct CpArgs {
    /// Source files or directories
    #[arg(required = true)]
    from: Vec<PathBuf>,
    /// Destination path
    to: PathBuf,
    /// Accepted for compatibility with scp; directories are always copied recursively
    #[arg(short = 'r', hide = true)]
    _recursive: bool,
}

/// Pieces between the disk and the connection.
const AHEAD: usize = 4;

/// `box:path` is in a sandbox; `./box:path` and `/x:y` are here.
fn there(text: &Path) -> Option<(&str, String)> {
    let (sandbox, path) = text.to_str()?.split_once(':')?;
    let path = match path.strip_prefix('~') {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("/root{rest}"),
        _ if path.is_empty() => ".".to_owned(),
        _ => path.to_owned(),
    };
    (!sandbox.is_empty() && !sandbox.contains(['/', '.'])).then_some((sandbox, path))
}

/// Copies.
///
/// # Errors
/// When a path is wrong or cannot be read or written, or what the server says; what was copied before stays.
pub async fn run(args: &CpArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let failure = match copy(args, server, out).await {
        Err(failure) if failure.reason() == Some(Reason::NotFound) => failure,
        done => return done,
    };
    // A missing sandbox and a missing path have the same code, so ask whether the sandbox exists.
    let remote = there(&args.to).or_else(|| there(args.from.first()?));
    let Some((sandbox, path)) = remote else {
        return Err(failure);
    };
    let exists = server.client().sandboxes().get(sandbox).await.is_ok();
    Err(failure.or_next(exists.then(|| missing_path_advice(sandbox, &path))))
}

/// Suggests listing the closest parent of `path` that has no wildcard.
fn missing_path_advice(sandbox: &str, path: &str) -> String {
    let mut parents = Path::new(path).ancestors().skip(1).filter_map(Path::to_str);
    let parent = parents.find(|dir| !dir.is_empty() && !dir.contains(['*', '?', '[', '{']));
    let parent = text::quoted(parent.unwrap_or("."));
    format!("check the path: prismctl sandbox exec {sandbox} -- ls -la {parent}")
}

async fn copy(args: &CpArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let sandboxes = server.client().sandboxes();
    // Such as `run-10:30.log`.
    let is_here = |from: &Path| there(&args.to).is_some() && from.exists();
    let theirs = args.from.iter().filter(|from| !is_here(from));
    let inside: Vec<(&str, String)> = theirs.filter_map(|from| there(from)).collect();
    let of_one = inside.len() == args.from.len()
        && inside.iter().all(|(sandbox, _)| *sandbox == inside[0].0);
    let copied = match (there(&args.to), &inside[..]) {
        (Some((sandbox, to)), []) => {
            let to = destination(&args.from, &to).to_owned();
            let any = args.from.iter().any(|from| from.exists());
            let sources = args
                .from
                .iter()
                // One that is missing beside others is told of as they are packed.
                .map(|from| match any && !from.exists() && !is_stream(from) {
                    true => Ok(from.clone()),
                    false => source(from),
                })
                .collect::<Result<_, _>>()?;
            put(
                sources,
                &sandboxes.channel(sandbox, Endpoint::Unpack(to)).await?,
            )
            .await?
        }
        (None, [(sandbox, path)]) if of_one && is_stream(&args.to) => {
            return print(server, (sandbox, path), &args.to).await;
        }
        (None, [(sandbox, _), ..]) if of_one => {
            let paths = inside.iter().map(|(_, path)| path.clone()).collect();
            get(
                &sandboxes.channel(sandbox, Endpoint::Pack(paths)).await?,
                args.to.clone(),
            )
            .await?
        }
        _ => {
            return Err(Failure::usage("exactly one of the two sides must be in a sandbox, as NAME:PATH; nothing was copied").next("prismctl sandbox cp ./file box:file"));
        }
    };
    tell(&copied, out)
}

/// As with `cp -r`, a single directory becomes a missing `new/`. The API would put it inside, so the slash is dropped.
fn destination<'a>(sources: &[PathBuf], to: &'a str) -> &'a str {
    match (sources, to.trim_end_matches('/')) {
        ([only], name) if only.is_dir() && !name.is_empty() => name,
        _ => to,
    }
}

/// Writes one file to a stream.
async fn print(server: &Server, (sandbox, path): (&str, &str), to: &Path) -> Result<(), Failure> {
    let files = server.client().sandboxes().files(sandbox);
    let mut bytes = files.read(path).await.map_err(|e| match path.contains(['*', '?', '[', '{']) {
        true => Failure::from(e).next("only a single file can be copied to a stream; for a pattern: prismctl sandbox exec NAME -- sh -c 'cat PATTERN'"),
        false => e.into(),
    })?;
    // Opened anew, a file behind one of ours would have another position, and be written over.
    let mut to: Box<dyn Write> = match to.to_str() {
        Some("-" | "/dev/stdout" | "/dev/fd/1") => Box::new(crate::stdio::BlockingIo(io::stdout())),
        Some("/dev/stderr" | "/dev/fd/2") => Box::new(crate::stdio::BlockingIo(io::stderr())),
        _ => Box::new(
            std::fs::File::options()
                .append(true)
                .open(to)
                .map_err(stays)?,
        ),
    };
    loop {
        match bytes.next().await {
            Ok(Some(data)) => to.write_all(&data)?,
            Ok(None) => return Ok(to.flush()?),
            // An answer that has begun can only break off. Who is still there says why, or the file was the cause.
            Err(_) => {
                files.stat(path).await?;
                let text = format!(
                    "{sandbox}:{path} changed while it was being read, or the read was interrupted; discard the output"
                );
                return Err(Failure::failed(Fault::Output, text)
                    .next("copy it again when nothing writes to it"));
            }
        }
    }
}

/// Says what was copied and what was not.
fn tell(copied: &CopySummary, out: &CliOutput) -> Result<(), Failure> {
    for path in &copied.left_out {
        out.note(&format!("skipped: {path}: a socket, pipe or device"));
    }
    for why in &copied.failed {
        out.note(&format!("not copied: {why}"));
    }
    out.note(&format!(
        "{} copied, {}",
        human::plural(copied.files, "file"),
        human::size(copied.bytes)
    ));
    match copied.failed.len() as u64 {
        0 => Ok(()),
        failed => Err(Failure::file(format!(
            "{} could not be copied; the others were copied",
            human::plural(failed, "path")
        ))),
    }
}

/// Whether it is standard output, a pipe or a device, which takes a file's bytes and must not be replaced by it.
fn is_stream(to: &Path) -> bool {
    let standard = ["-", "/dev/stdout", "/dev/stderr", "/dev/fd"]
        .iter()
        .any(|name| to.starts_with(name));
    standard
        || to
            .metadata()
            .is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

/// A source that is there; `.` and `..` by the name of their directory.
fn source(from: &Path) -> Result<PathBuf, Failure> {
    let unread = |e| {
        Failure::file(format!(
            "cannot read {}: {e}; nothing was copied",
            from.display()
        ))
    };
    if is_stream(from) {
        return Err(Failure::usage(format!(
            "{} is not a regular file or directory; nothing was copied",
            from.display()
        ))
        .next("pipe it in instead: prismctl sandbox exec -i NAME -- sh -c 'cat > FILE'"));
    }
    let whole = from.canonicalize().map_err(unread)?;
    let is_named =
        from.file_name().is_some() || from.as_os_str().as_encoded_bytes().ends_with(b"/.");
    Ok(if is_named { from.to_owned() } else { whole })
}

fn stays(e: io::Error) -> Failure {
    Failure::file(format!("cannot copy: {e}; files already copied are kept"))
}

/// Ends the work at Ctrl-C, so that the file that was on its way is removed.
async fn unless_interrupted(
    work: impl Future<Output = Result<(), ClientError>>,
) -> Result<Result<(), ClientError>, Failure> {
    tokio::select! {
        done = work => Ok(done),
        () = crate::signals::ending() => Err(Failure::new(Exit::Interrupted, Fault::AnswerLost, "interrupted; files already copied are kept")),
    }
}

async fn put(sources: Vec<PathBuf>, channel: &Channel) -> Result<CopySummary, Failure> {
    let (to, mut pieces) = mpsc::channel(AHEAD);
    let packed = prism_spawn::blocking(move || transfer::pack(&sources, ChannelWriter(to)));
    let sent = unless_interrupted(async move {
        let mut ready = Vec::new();
        while pieces.recv_many(&mut ready, AHEAD).await > 0 {
            channel
                .write(std::mem::take(&mut ready).concat().into(), false)
                .await?;
        }
        Ok(())
    })
    .await;
    let (packed, unpacked) = (
        packed.await.map_err(|e| stays(e.into()))?,
        channel.close().await.map_err(in_its_own_words),
    );
    // Whoever gave up first knows why.
    if let Err(e) = sent? {
        return Err(unpacked.err().unwrap_or(e).into());
    }
    let copied = packed.map_err(stays)?;
    unpacked?;
    Ok(copied)
}

async fn get(channel: &Channel, path: PathBuf) -> Result<CopySummary, Failure> {
    let (to, pieces) = mpsc::channel(AHEAD);
    let target = Target {
        // A link that the command line names is written through.
        path: path.canonicalize().unwrap_or(path),
        room: u64::MAX,
        inherits_owner: false,
        renames_directory: true,
    };
    let unpacked = prism_spawn::blocking(move || {
        transfer::unpack(ChannelReader(pieces, Bytes::new()), target)
    });
    let received = unless_interrupted(async move {
        let mut bytes = channel.read().await?;
        while let Some(piece) = bytes.next().await?
            && to.send(piece).await.is_ok()
        {}
        Ok(())
    })
    .await;
    let (unpacked, packed) = (
        unpacked.await.map_err(|e| stays(e.into()))?,
        channel.close().await.map_err(in_its_own_words),
    );
    if unpacked
        .as_ref()
        .is_err_and(|e| e.kind() == io::ErrorKind::UnexpectedEof)
    {
        received?.and(packed)?;
    }
    unpacked.map_err(stays)
}

struct ChannelWriter(mpsc::Sender<Vec<u8>>);

impl Write for ChannelWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.0
            .blocking_send(data.to_vec())
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct ChannelReader(mpsc::Receiver<Bytes>, Bytes);

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.is_empty() {
            self.1 = self.0.blocking_recv().unwrap_or_default();
        }
        (&mut self.1).reader().read(buffer)
    }
}

/// The failure of a copy says itself what has arrived.
fn in_its_own_words(mut error: prism_client::ClientError) -> prism_client::ClientError {
    if let prism_client::ClientError::Api {
        status: ..500,
        body,
    } = &mut error
    {
        body.outcome = prism_types::Outcome::NotApplied;
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_path_suggests_listing_its_directory() {
        for (path, directory) in [
            ("a.txt", "."),
            ("/my data/a.txt", "'/my data'"),
            ("out/*/a.png", "out"),
        ] {
            let advice = missing_path_advice("box", path);
            let command = format!("sandbox exec box -- ls -la {directory}");
            assert!(advice.ends_with(&command), "{advice}");
        }
    }
}
