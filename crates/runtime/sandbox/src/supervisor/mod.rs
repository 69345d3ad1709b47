//! The supervisor: a single-threaded process that owns all runs (tasks, sandboxes and commands) on
//! a node, so that they survive a daemon restart. This file has its entry point and event loop.
//!
//! Each epoll iteration batches its events into one journal write and one message to the daemon.
//! Handlers must not block.

mod background_output;
mod bootstrap;
mod children;
mod claims;
mod cpu_pinning;
mod cpu_reservations;
mod discovery;
mod disk;
mod ending;
mod error;
mod event_delivery;
mod freezing;
mod idle_disk;
mod inside;
mod journal;
mod killing;
mod launch;
mod leases;
pub(crate) mod leftover_processes;
mod limits;
mod lock_holder;
mod mapped_files;
mod memory_guard;
mod missing_program;
mod oom_kills;
mod oom_marks;
mod orphan_reaper;
mod output;
mod output_backlog;
mod output_throttle;
mod output_times;
mod pausing;
mod peers;
mod plain;
mod privileges;
pub(crate) mod report;
mod requests;
mod returning;
mod reuse;
mod run;
mod scratch_reuse;
mod self_test;
mod setup_time;
mod shared_limits;
mod shortage;
mod shutdown;
mod signal_freezer;
mod signals;
mod spawner_pool;
mod start_capacity;
mod start_polling;
mod started;
mod state;
mod streams;
mod survivors;
mod thrashing;
mod time_limits;
mod token;
mod usage;
mod waiting;
mod write_blocking;

pub use discovery::supervised_directories;
pub use output::Segments as LogSegments;
pub use privileges::is_full_root;
pub use survivors::take_survivors;

pub(crate) use bootstrap::{COMMAND, instance};
pub(crate) use disk::{FILE_SIZE_MARGIN, available_bytes, file_count_limit};
pub use lock_holder::{has_running_work, moved_from, shared_service};
pub(crate) use privileges::has_file_capabilities;
pub(crate) use state::now;

use std::ffi::OsString;
use std::io::Write;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use rustix::event::epoll;

use self::state::Supervisor;
use self::token::Token;
use crate::file_ops;
use crate::step::{During, StepError};

/// Writes a line to the supervisor's log. Unlike `eprintln`, does not panic if the disk is full.
fn log_line(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Runs the supervisor if the command line asks for it: `<program> supervise <directory> [idle-milliseconds]`, or
/// `<program> supervise --probe`. Call it first thing in `main`, before any thread exists; it returns when this is another
/// command.
pub fn maybe_supervise() {
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|arg| arg == bootstrap::COMMAND) {
        bootstrap::reexec_without_preload();
        supervisor_main(args);
    }
    // Other commands will start a supervisor and must be able to wait for it.
    prism_sys::process::reset_inherited_signals();
}

/// Entry point of the supervisor and its helpers. `args` are the arguments after `supervise`.
pub fn supervisor_main(args: impl Iterator<Item = OsString>) -> ! {
    let mut args = args.peekable();
    if args.peek().is_some_and(|a| a == "--probe") {
        crate::probe::print_and_exit();
    }
    if args.next_if(|a| a == file_ops::HELPER_FLAG).is_some() {
        file_ops::serve(&args.next().unwrap_or_default().to_string_lossy());
    }
    if args
        .next_if(|a| a == crate::channel::CHANNEL_FLAG)
        .is_some()
    {
        crate::channel::serve();
    }
    if args.next_if(|a| a == crate::launcher::FLAG).is_some() {
        crate::launcher::serve();
    }
    if args.next_if(|a| a == orphan_reaper::FLAG).is_some() {
        let supervisor = args.next().and_then(|pid| pid.to_str()?.parse().ok());
        match supervisor {
            Some(supervisor) => orphan_reaper::reap_orphans(supervisor),
            None => prism_sys::process::exit(1),
        }
    }
    prism_sys::process::restore_default_signals();
    let error = match bootstrap::Arguments::read(args) {
        Ok(args) => match bootstrap::detach(&args) {
            Ok(detached) => serve(detached, &args),
            Err(error) => error,
        },
        Err(error) => error,
    };
    log_line(&error.to_string());
    prism_sys::process::exit(1)
}

fn serve(detached: bootstrap::DetachedProcess, args: &bootstrap::Arguments) -> ! {
    let bootstrap::DetachedProcess {
        single_thread: proof,
        ready,
        no_namespaces,
        launcher,
    } = detached;
    let home = match bootstrap::acquire_dir(args) {
        Ok(Some(home)) => home,
        // Another supervisor started first, which the caller can use instead.
        Ok(None) => {
            ready.succeed();
            prism_sys::process::exit(0)
        }
        Err(error) => ready.fail(&error),
    };
    // This fails before Linux 5.3. A child can then miss the supervisor's death, but only if it
    // dies right after the fork.
    let _ = prism_sys::process::init_parent_pidfd();
    let created = bootstrap::configure_process(&home.dir, no_namespaces.is_none())
        .and_then(|()| Supervisor::new(proof, home, args, no_namespaces, launcher));
    match created {
        Ok(mut supervisor) => {
            ready.succeed();
            match supervisor.run_event_loop() {
                Ok(()) => prism_sys::process::exit(0),
                Err(error) => {
                    log_line(&format!("the supervisor is stopping: {error}"));
                    prism_sys::process::exit(1)
                }
            }
        }
        Err(error) => {
            log_line(&format!("the supervisor cannot start: {error}"));
            ready.fail(&error)
        }
    }
}

/// Maximum number of epoll events per iteration.
const EPOLL_EVENTS_MAX: usize = 256;

/// Poll interval for slots whose processes are being killed.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(3);

/// Idle time after which a slot is prewarmed.
const PREWARM_IDLE_DELAY: Duration = Duration::from_millis(1);

impl Supervisor {
    /// The event loop. Returns after a shutdown or the idle timeout.
    fn run_event_loop(&mut self) -> Result<(), StepError> {
        let mut events = Vec::with_capacity(EPOLL_EVENTS_MAX);
        loop {
            let events_before = self.events.len();
            self.retry_pending_starts();
            self.return_stuck();
            // Rejected launches add events that are sent at the end of the iteration, so epoll must not block.
            let has_more_work = self.launch_queued() || self.events.len() > events_before;
            let draining = self.slots.drain(self.cgroup_driver.as_deref());
            let wait = self.wait_time(has_more_work, draining);
            events.clear();
            let timeout = wait.map(|d| rustix::event::Timespec {
                tv_sec: i64::try_from(d.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: i64::from(d.subsec_nanos()),
            });
            let buffer = rustix::buffer::spare_capacity(&mut events);
            match epoll::wait(self.epoll.as_fd(), buffer, timeout.as_ref()) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(e) => return Err(e).during("wait for events"),
            }
            if events.is_empty() && !has_more_work && !draining && self.is_quiet() {
                self.slots.prewarm(self.cgroup_driver.as_deref());
            }
            for event in &events {
                self.on_event(Token::unpack(event.data.u64()));
            }
            self.resume_throttled(Instant::now());
            self.resume_background_output(Instant::now());
            self.flush_output_backlog(Instant::now());
            self.stop_if_dir_removed(Instant::now());
            self.poll_due_starts(Instant::now());
            self.fire_timers(Instant::now());
            self.leases.arm();
            self.reap_all(Instant::now());
            self.retire_spawners(Instant::now());
            self.relays.refill(Instant::now());
            self.retire_idle(Instant::now());
            self.slots
                .remove_surplus(self.cgroup_driver.as_deref(), Instant::now());
            self.start_disk_scan(Instant::now());
            self.sample_due_cpus(Instant::now());
            self.publish_freed_cpus();
            self.poll_oom_kills(Instant::now());
            self.guard_memory(Instant::now());
            self.stop_next_services();
            self.flush_events();
            if self.should_exit() {
                self.clean_up();
                return Ok(());
            }
        }
    }

    fn wait_time(&self, has_more_work: bool, draining: bool) -> Option<Duration> {
        if has_more_work {
            return Some(Duration::ZERO);
        }
        let mut at = self.next_timer();
        let now = Instant::now();
        let mut wake_by = |t: Instant| at = Some(at.map_or(t, |a| a.min(t)));
        if let Some(poll_at) = self.next_start_poll() {
            wake_by(poll_at);
        }
        if draining {
            wake_by(now + DRAIN_POLL_INTERVAL);
        }
        if let Some(due) = self.slots.prewarm_due(now).filter(|_| self.is_quiet()) {
            wake_by(due.max(now + PREWARM_IDLE_DELAY));
        }
        if let Some(since) = self.idle_since {
            wake_by(since + self.idle_timeout);
        }
        if let Some(due) = self.slots.surplus_due() {
            wake_by(due);
        }
        if let Some(due) = self.relays.due() {
            wake_by(due);
        }
        if let Some(due) = self.disks.due() {
            wake_by(due);
        }
        if let Some(due) = self.reusable.due() {
            wake_by(due);
        }
        if let Some(due) = self.throttle.due() {
            wake_by(due);
        }
        if let Some(due) = self.background_output.due() {
            wake_by(due);
        }
        if let Some(due) = self.backlog.due() {
            wake_by(due);
        }
        if let Some(due) = self.home.next_check {
            wake_by(due);
        }
        if let Some(due) = self.pinning.due() {
            wake_by(due);
        }
        for due in [self.oom_check_due, self.memory_guard.due]
            .into_iter()
            .flatten()
        {
            wake_by(due);
        }
        if let Some(flush_at) = self.event_flush_due() {
            wake_by(flush_at);
        }
        if let Some(retry_at) = self.journal_retry_at {
            wake_by(retry_at);
        }
        if let Some(at) = self.queue.stuck_at().filter(|_| !self.stopping) {
            wake_by(at);
        }
        if let Some(due) = self.start_retries.due() {
            wake_by(due);
        }
        if let Some(at) = self.reap_all_at {
            wake_by(at);
        }
        if let Some(due) = self.spawners.due().filter(|_| self.starting.is_empty()) {
            wake_by(due);
        }
        at.map(|t| t.saturating_duration_since(now))
    }

    fn on_event(&mut self, token: Token) {
        match token {
            Token::Listener => self.accept(),
            Token::Signals => self.reap(),
            Token::Wake | Token::InitRecords => self.process_child_updates(),
            Token::Peer(n) => self.serve_peer(n),
            Token::Stream(index, n) => self.pump(index, n),
            Token::Input(index) => self.push_input(index),
            Token::Terminal(index) => self.receive_terminal(index),
            Token::ExecPipe(index) => self.on_unsandboxed_exec(index),
            Token::Lease => self.expire_leases(),
            Token::BackgroundOutput(n) => self.discard_output(n),
        }
    }
}
