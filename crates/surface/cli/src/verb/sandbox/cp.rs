//! `sandbox cp`: stream files and directories into or out of a sandbox.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use clap::Args;
use prism_api::routes;
use prism_client::{Channel, ClientError};
use prism_transfer::{self as transfer, CopySummary, Target};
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

/// Number of chunks buffered between the disk and the connection.
const BUFFERED_CHUNKS: usize = 4;

/// Splits `box:path` into sandbox and path. Returns `None` for local paths such as `./box:path` and `/x:y`.
fn parse_remote(text: &Path) -> Option<(&str, String)> {
    let (sandbox, path) = text.to_str()?.split_once(':')?;
    let path = match path.strip_prefix('~') {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("/root{rest}"),
        _ if path.is_empty() => ".".to_owned(),
        _ => path.to_owned(),
    };
    (!sandbox.is_empty() && !sandbox.contains(['/', '.'])).then_some((sandbox, path))
}

/// Copies files into or out of a sandbox.
///
/// # Errors
/// Fails if a path is invalid or inaccessible, or a request fails. Files already copied are kept.
pub async fn run(args: &CpArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let failure = match copy(args, server, out).await {
        Err(failure) if failure.reason() == Some(Reason::NotFound) => failure,
        done => return done,
    };
    // A missing sandbox and a missing path have the same code, so ask whether the sandbox exists.
    let remote = parse_remote(&args.to).or_else(|| parse_remote(args.from.first()?));
    let Some((sandbox, path)) = remote else {
        return Err(failure);
    };
    let exists = server
        .client()
        .call(routes::SandboxGet.at(sandbox))
        .await
        .is_ok();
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
    let client = server.client();
    // A local file name can contain a colon, as in `run-10:30.log`.
    let is_local = |from: &Path| parse_remote(&args.to).is_some() && from.exists();
    let candidates = args.from.iter().filter(|from| !is_local(from));
    let remote: Vec<(&str, String)> = candidates.filter_map(|from| parse_remote(from)).collect();
    let same_sandbox = remote.len() == args.from.len()
        && remote.iter().all(|(sandbox, _)| *sandbox == remote[0].0);
    let copied = match (parse_remote(&args.to), &remote[..]) {
        (Some((sandbox, to)), []) => {
            let to = destination(&args.from, &to).to_owned();
            let any_exists = args.from.iter().any(|from| from.exists());
            let sources = args
                .from
                .iter()
                // If other sources exist, a missing one is reported during packing.
                .map(
                    |from| match any_exists && !from.exists() && !is_stream(from) {
                        true => Ok(from.clone()),
                        false => source(from),
                    },
                )
                .collect::<Result<_, _>>()?;
            upload(
                sources,
                &client.channel(sandbox, Endpoint::Unpack(to)).await?,
            )
            .await?
        }
        (None, [(sandbox, path)]) if same_sandbox && is_stream(&args.to) => {
            return print(server, (sandbox, path), &args.to).await;
        }
        (None, [(sandbox, _), ..]) if same_sandbox => {
            let paths = remote.iter().map(|(_, path)| path.clone()).collect();
            download(
                &client.channel(sandbox, Endpoint::Pack(paths)).await?,
                args.to.clone(),
            )
            .await?
        }
        _ => {
            return Err(Failure::usage("exactly one of the two sides must be in a sandbox, as NAME:PATH; nothing was copied").next("prismctl sandbox cp ./file box:file"));
        }
    };
    print_summary(&copied, out)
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
    let file = routes::FileGet.at(sandbox).query("path", path);
    let opened = server.client().stream(file.clone()).await;
    let mut bytes = opened.map_err(|e| match path.contains(['*', '?', '[', '{']) {
        true => Failure::from(e).next("only a single file can be copied to a stream; for a pattern: prismctl sandbox exec NAME -- sh -c 'cat PATTERN'"),
        false => e.into(),
    })?;
    // Use the inherited descriptors. Reopening a redirected file would give a separate offset and overwrite data.
    let mut to: Box<dyn Write> = match to.to_str() {
        Some("-" | "/dev/stdout" | "/dev/fd/1") => Box::new(crate::stdio::BlockingIo(io::stdout())),
        Some("/dev/stderr" | "/dev/fd/2") => Box::new(crate::stdio::BlockingIo(io::stderr())),
        _ => Box::new(
            std::fs::File::options()
                .append(true)
                .open(to)
                .map_err(copy_failure)?,
        ),
    };
    loop {
        match bytes.next().await {
            Ok(Some(data)) => to.write_all(&data)?,
            Ok(None) => return Ok(to.flush()?),
            // A streaming response cannot carry an error. If `stat` reveals none, the file itself
            // was probably the cause.
            Err(_) => {
                server.client().request(file.query("stat", true)).await?;
                let text = format!(
                    "{sandbox}:{path} changed while it was being read, or the read was interrupted; discard the output"
                );
                return Err(Failure::failed(Fault::Output, text)
                    .next("copy it again when nothing writes to it"));
            }
        }
    }
}

/// Prints what was copied, skipped and failed.
fn print_summary(copied: &CopySummary, out: &CliOutput) -> Result<(), Failure> {
    for path in &copied.skipped {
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

/// Whether the path is a standard stream, pipe or device, which must be written to instead of replaced.
fn is_stream(to: &Path) -> bool {
    let standard = ["-", "/dev/stdout", "/dev/stderr", "/dev/fd"]
        .iter()
        .any(|name| to.starts_with(name));
    standard
        || to
            .metadata()
            .is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

/// Checks that a source exists, and resolves `.` and `..` to the directory's real name.
fn source(from: &Path) -> Result<PathBuf, Failure> {
    let read_error = |e| {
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
    let canonical = from.canonicalize().map_err(read_error)?;
    let is_named =
        from.file_name().is_some() || from.as_os_str().as_encoded_bytes().ends_with(b"/.");
    Ok(if is_named { from.to_owned() } else { canonical })
}

fn copy_failure(e: io::Error) -> Failure {
    Failure::file(format!("cannot copy: {e}; files already copied are kept"))
}

/// Cancels `work` on Ctrl-C, so that the partially copied file is removed.
async fn unless_interrupted(
    work: impl Future<Output = Result<(), ClientError>>,
) -> Result<Result<(), ClientError>, Failure> {
    tokio::select! {
        done = work => Ok(done),
        () = crate::signals::termination() => Err(Failure::new(Exit::Interrupted, Fault::ResponseLost, "interrupted; files already copied are kept")),
    }
}

async fn upload(sources: Vec<PathBuf>, channel: &Channel) -> Result<CopySummary, Failure> {
    let (to, mut chunks) = mpsc::channel(BUFFERED_CHUNKS);
    let packed = prism_spawn::blocking(move || transfer::pack(&sources, ChannelWriter(to)));
    let sent = unless_interrupted(async move {
        let mut ready = Vec::new();
        while chunks.recv_many(&mut ready, BUFFERED_CHUNKS).await > 0 {
            channel
                .write(std::mem::take(&mut ready).concat().into(), false)
                .await?;
        }
        Ok(())
    })
    .await;
    let (packed, unpacked) = (
        packed.await.map_err(|e| copy_failure(e.into()))?,
        channel.close().await.map_err(without_outcome_note),
    );
    // Prefer the receiver's error: it failed first and knows the cause.
    if let Err(e) = sent? {
        return Err(unpacked.err().unwrap_or(e).into());
    }
    let copied = packed.map_err(copy_failure)?;
    unpacked?;
    Ok(copied)
}

async fn download(channel: &Channel, path: PathBuf) -> Result<CopySummary, Failure> {
    let (to, chunks) = mpsc::channel(BUFFERED_CHUNKS);
    let target = Target {
        // Follow a destination symlink given on the command line.
        path: path.canonicalize().unwrap_or(path),
        bytes_available: u64::MAX,
        inherits_owner: false,
        renames_directory: true,
    };
    let unpacked = prism_spawn::blocking(move || {
        transfer::unpack(ChannelReader(chunks, Bytes::new()), target)
    });
    let received = unless_interrupted(async move {
        let mut bytes = channel.read().await?;
        while let Some(chunk) = bytes.next().await?
            && to.send(chunk).await.is_ok()
        {}
        Ok(())
    })
    .await;
    let (unpacked, packed) = (
        unpacked.await.map_err(|e| copy_failure(e.into()))?,
        channel.close().await.map_err(without_outcome_note),
    );
    if unpacked
        .as_ref()
        .is_err_and(|e| e.kind() == io::ErrorKind::UnexpectedEof)
    {
        received?.and(packed)?;
    }
    unpacked.map_err(copy_failure)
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

/// Suppresses the generic outcome note on a 4xx error, whose message already says what was copied.
fn without_outcome_note(mut error: prism_client::ClientError) -> prism_client::ClientError {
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
