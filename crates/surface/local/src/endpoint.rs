//! Lets the same user's other commands read an active local run, through a private file with the node's
//! address and token. The node waits briefly for readers before it stops.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use prism_fs::{AtomicWrite, Durability};

use crate::directory::RunDir;

/// How long a run that is over waits for its readers. Slower ones go on with a node of their own.
const READERS: Duration = Duration::from_secs(2);

/// The offer of a run that goes on; taken back when it is dropped.
#[derive(Debug)]
pub struct PublishedEndpoint {
    file: PathBuf,
    readers: PathBuf,
}

/// Held by whoever reads from another's node, which waits for that.
#[derive(Debug)]
pub struct ReaderLock {
    _file: File,
}

fn private(path: &PathBuf) -> std::io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    options.mode(0o600).open(path)
}

/// This process's loopback: which start of which machine, and which network namespace.
fn network_identity() -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let namespace = std::fs::read_link("/proc/self/ns/net").unwrap_or_default();
    format!("{}/{}", boot.trim(), namespace.display())
}

impl RunDir {
    /// Lets others look at the node of this run. Where that cannot be written, nobody else can look, and the run goes on.
    pub fn offer(&self, api: &str, token: &str) -> PublishedEndpoint {
        let offer = PublishedEndpoint {
            file: self.dir.join("api"),
            readers: self.dir.join("readers"),
        };
        let system = rustix::system::uname();
        let place = format!(
            "{} {}",
            network_identity(),
            system.nodename().to_string_lossy()
        );
        let _ = std::fs::write(self.dir.join("place"), place);
        let _ = AtomicWrite::new(&offer.file)
            .via_extension("part")
            .durability(Durability::None)
            .write(format!("{api} {token}\n").as_bytes());
        offer
    }

    /// Address and token of the node of this run, if it is offered.
    pub fn offered(&self) -> Option<(String, String, ReaderLock)> {
        let reading = private(&self.dir.join("readers")).ok()?;
        // Its node is about to end when it does not wait for readers any more.
        reading.try_lock_shared().ok()?;
        let (api, token) = self.address()?;
        Some((api, token, ReaderLock { _file: reading }))
    }

    /// The host name of the other container or machine whose node is offered: its address means nothing here.
    pub fn offered_elsewhere(&self) -> Option<String> {
        self.address().filter(|_| self.is_locked())?;
        let text = std::fs::read_to_string(self.dir.join("place")).ok()?;
        let (theirs, host) = text.split_once(' ')?;
        (theirs != network_identity()).then(|| host.to_owned())
    }

    /// Address and token that were written last.
    pub fn address(&self) -> Option<(String, String)> {
        let text = std::fs::read_to_string(self.dir.join("api")).ok()?;
        let (api, token) = text.trim_end().split_once(' ')?;
        Some((api.to_owned(), token.to_owned()))
    }
}

/// Where a run is that [`RunDir::offered_elsewhere`] tells of.
pub fn elsewhere(host: &str) -> String {
    format!("in another container or on another machine, whose host name is {host}")
}

impl PublishedEndpoint {
    /// Takes it back, and waits for those who read, for a while.
    pub async fn close(self) {
        let readers = private(&self.readers);
        drop(self);
        let Ok(readers) = readers else { return };
        let began = Instant::now();
        while readers.try_lock().is_err() && began.elapsed() < READERS {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

impl Drop for PublishedEndpoint {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.file);
    }
}
