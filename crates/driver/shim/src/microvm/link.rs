//! The connection to a microVM's init, across pauses and saves. It keeps the guest's clock set.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::{Condvar, Mutex};
use prism_vm_protocol::guest::{Identity, Reply, Request, call};
use prism_vm_protocol::mux::Mux;
use prism_vm_protocol::shim::MachineState;

use super::GUEST_TIMEOUT;
use crate::shim::Shim;

/// New streams wait this long for a paused guest, so that a snapshot does not fail them.
const PAUSE_WAIT: Duration = Duration::from_secs(30);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
const CLOCK_TOLERANCE: Duration = Duration::from_millis(250);

#[derive(Default)]
pub struct GuestLink {
    state: Mutex<LinkState>,
    resumed: Condvar,
}

#[derive(Default)]
struct LinkState {
    session: Option<(Mux, Arc<UnixStream>)>,
    /// When the guest's clock was set, unless the guest has been paused since.
    clock: Option<ClockReading>,
    paused: bool,
    disk_full: bool,
}

#[derive(Clone, Copy)]
struct ClockReading(Instant, SystemTime);

impl ClockReading {
    fn now() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    /// Whether the host slept or its clock was set before `later`.
    fn jumped(self, later: Self) -> bool {
        let error = later.1.duration_since(self.1 + (later.0 - self.0));
        error.unwrap_or_else(|e| e.duration()) > CLOCK_TOLERANCE
    }
}

impl GuestLink {
    pub(super) fn connect(&self, shim: &Arc<Shim>) -> io::Result<Mux> {
        self.state.lock().connect(shim)
    }

    pub(super) fn identify(&self, identity: Identity) -> io::Result<()> {
        self.state.lock().refresh(Some(identity))
    }

    /// Returns the session once the guest is running with the right time.
    pub fn mux(&self) -> io::Result<Mux> {
        let mut state = self.state.lock();
        self.resumed
            .wait_while_for(&mut state, |state| state.paused, PAUSE_WAIT);
        if state.paused || state.disk_full {
            let why = if state.paused {
                ""
            } else {
                " until the node's disk has free space"
            };
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("the guest is paused{why}"),
            ));
        }
        state.correct_clock()?;
        state.mux()
    }

    pub fn pause(&self, shim: &Shim) -> io::Result<()> {
        let mut state = self.state.lock();
        shim.monitor.pause()?;
        (state.paused, state.clock) = (true, None);
        Ok(())
    }

    pub fn resume(&self, shim: &Arc<Shim>) -> io::Result<()> {
        let mut state = self.state.lock();
        shim.monitor.resume()?;
        state.paused = false;
        self.resumed.notify_all();
        if state.session.is_none() {
            state.connect(shim)?;
        }
        state.correct_clock()
    }

    pub fn save(&self, shim: &Shim, directory: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        if let Some((_, transport)) = state
            .session
            .take_if(|_| shim.monitor.save_disconnects_guest())
        {
            let _ = transport.shutdown(Shutdown::Both);
        }
        shim.monitor.save(directory)
    }

    /// Retries writes that found the host's disk full, and corrects the clock after the host slept.
    pub(super) fn maintain(&self, shim: &Shim) -> io::Result<()> {
        loop {
            std::thread::sleep(MAINTENANCE_INTERVAL);
            let mut state = self.state.lock();
            if state.paused {
                continue;
            }
            // Failures are retried, because a monitor that waits for a slow disk may still recover.
            state.disk_full = shim.monitor.state().ok() == Some(MachineState::DiskFull);
            if state.disk_full {
                state.clock = None;
                let _ = shim.monitor.resume();
            } else if shim.started.get().is_some() {
                let _ = state.correct_clock();
            }
        }
    }
}

impl LinkState {
    fn connect(&mut self, shim: &Arc<Shim>) -> io::Result<Mux> {
        let connect = || Ok(shim.monitor.connect_guest().ok());
        let transport = Arc::new(prism_vmm::wait::until("the guest", GUEST_TIMEOUT, connect)?);
        let mux = Mux::connect(transport.try_clone()?, GUEST_TIMEOUT)?;
        let (watched, current) = (mux.clone(), Arc::downgrade(&transport));
        self.session = Some((mux.clone(), transport));
        shim.spawn(move |shim| {
            let error = watched.wait();
            // A save that closes the session holds the lock until it has dropped the transport.
            let _state = shim.link.state.lock();
            match current.upgrade() {
                Some(_) => Err(io::Error::other(format!(
                    "the connection to the guest failed: {error}"
                ))),
                None => Ok(()),
            }
        })?;
        Ok(mux)
    }

    fn mux(&self) -> io::Result<Mux> {
        let mux = self.session.as_ref().map(|(mux, _)| mux.clone());
        mux.ok_or_else(|| io::Error::other("the guest is not connected"))
    }

    fn correct_clock(&mut self) -> io::Result<()> {
        if !self.disk_full && self.clock.is_none_or(|set| set.jumped(ClockReading::now())) {
            self.refresh(None)?;
        }
        Ok(())
    }

    fn refresh(&mut self, identity: Option<Identity>) -> io::Result<()> {
        let now = ClockReading::now();
        let since_epoch = now
            .1
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        let unix_nanos = u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX);
        request(
            &self.mux()?,
            &Request::Refresh {
                unix_nanos,
                identity,
            },
        )?;
        self.clock = Some(now);
        Ok(())
    }
}

/// Opens a stream with timeouts.
pub fn open(mux: &Mux) -> io::Result<UnixStream> {
    let stream = mux.open()?;
    stream.set_read_timeout(Some(GUEST_TIMEOUT))?;
    stream.set_write_timeout(Some(GUEST_TIMEOUT))?;
    Ok(stream)
}

pub fn request(mux: &Mux, request: &Request) -> io::Result<Reply> {
    call(open(mux)?, request).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_sleep_and_clock_steps_are_jumps() {
        let (set, hour) = (ClockReading::now(), Duration::from_secs(3600));
        assert!(!set.jumped(ClockReading(set.0 + hour, set.1 + hour)));
        assert!(set.jumped(ClockReading(set.0, set.1 + hour)));
        assert!(set.jumped(ClockReading(set.0, set.1 - hour)));
    }
}
