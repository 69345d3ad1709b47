//! Single-threaded process that owns all runs on a node so that the daemon can restart. Each epoll
//! iteration batches its events into one journal write and one frame. Handlers must not block.

mod background_output;
mod bootstrap;
mod children;
mod claims;
mod cpu_pinning;
mod cpu_reservations;
mod discovery;
mod disk;
mod ending;
mod event_delivery;
mod freezing;
mod holder;
mod inside;
mod journal;
mod killing;
mod launch;
mod leases;
pub(crate) mod leftover_processes;
mod limits;
mod missing_program;
mod oom_kills;
mod orphan_reaper;
mod output;
mod output_backlog;
mod output_throttle;
mod pausing;
mod peers;
mod plain;
mod preparing;
pub(crate) mod report;
mod requests;
mod returning;
mod reuse;
mod rights;
mod run;
mod scratch_reuse;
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
mod token;
mod trial;
mod waiting;
mod write_blocking;

pub use discovery::supervised_directories;
pub use output::Segments as LogSegments;
pub use rights::is_full_root;
pub use survivors::take_survivors;

pub(crate) use bootstrap::{COMMAND, instance};
pub(crate) use disk::{BEYOND, files, room_in};
pub use holder::{moved_from, shared_service, still_runs};
pub(crate) use rights::has_powers_over_files;
pub(crate) use state::now;

use std::ffi::OsString;
use std::io::Write;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use rustix::event::epoll;

use self::state::Supervisor;
use self::token::Token;
use crate::file_ops;

/// Writes a line to the supervisor's log. One that cannot be written, because the disk is full, must not be what ends it, as
/// `eprintln` would.
fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Runs the supervisor if the command line asks for it: `<program> supervise <directory> [idle-milliseconds]`, or
/// `<program> supervise --probe`. Call it first thing in `main`, before any thread exists; it returns when this is another
/// command.
pub fn maybe_supervise() {
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|arg| arg == bootstrap::COMMAND) {
        bootstrap::shed_preloaded_threads();
        supervisor_main(args);
    }
    // Any other will start one, and wait for it.
    prism_sys::process::reset_inherited_signals();
}

/// The supervisor itself, with the arguments that follow `supervise`. Returns to nobody.
pub fn supervisor_main(args: impl Iterator<Item = OsString>) -> ! {
    let mut args = args.peekable();
    if args.peek().is_some_and(|a| a == "--probe") {
        crate::probe::print_and_exit();
    }
    if args.next_if(|a| a == file_ops::WORD).is_some() {
        file_ops::serve(&args.next().unwrap_or_default().to_string_lossy());
    }
    if args.next_if(|a| a == crate::channel::WORD).is_some() {
        crate::channel::serve();
    }
    if args.next_if(|a| a == crate::launcher::WORD).is_some() {
        crate::launcher::serve();
    }
    if args.next_if(|a| a == orphan_reaper::WORD).is_some() {
        let supervisor = args.next().and_then(|pid| pid.to_str()?.parse().ok());
        match supervisor {
            Some(supervisor) => orphan_reaper::inherit(supervisor),
            None => prism_sys::process::exit(1),
        }
    }
    prism_sys::process::heed_signals();
    let why = match bootstrap::Arguments::read(args) {
        Ok(args) => match bootstrap::detach(&args) {
            Ok(detached) => serve(detached, &args),
            Err(why) => why,
        },
        Err(why) => why,
    };
    say(&why);
    prism_sys::process::exit(1)
}

fn serve(detached: bootstrap::DetachedProcess, args: &bootstrap::Arguments) -> ! {
    let bootstrap::DetachedProcess {
        proof,
        ready,
        no_namespaces,
        launcher,
    } = detached;
    let home = match bootstrap::settle(args) {
        Ok(Some(home)) => home,
        // Another one was quicker, which serves as well.
        Ok(None) => {
            ready.well();
            prism_sys::process::exit(0)
        }
        Err(why) => ready.fail(&why),
    };
    // Without it (before Linux 5.3) only the rare child of a supervisor that dies at once is missed.
    let _ = prism_sys::process::will_fork();
    let made = bootstrap::compose(&home.dir, no_namespaces.is_none())
        .and_then(|()| Supervisor::new(proof, home, args, no_namespaces, launcher));
    match made {
        Ok(mut supervisor) => {
            ready.well();
            match supervisor.work() {
                Ok(()) => prism_sys::process::exit(0),
                Err(why) => {
                    say(&format!("the supervisor is stopping: {why}"));
                    prism_sys::process::exit(1)
                }
            }
        }
        Err(why) => {
            say(&format!("the supervisor cannot start: {why}"));
            ready.fail(&why)
        }
    }
}

/// Events taken from epoll in one round.
const ROUND: usize = 256;

/// How soon processes that are being killed are looked at again.
const DRAIN_AGAIN: Duration = Duration::from_millis(3);

/// How long nothing must happen before a slot is prepared ahead.
const QUIET: Duration = Duration::from_millis(1);

impl Supervisor {
    /// The loop. Returns after a shutdown, or when nobody has needed it for a while.
    fn work(&mut self) -> Result<(), String> {
        let mut events = Vec::with_capacity(ROUND);
        loop {
            let untold = self.events.len();
            self.try_again();
            self.return_stuck();
            // What is refused here is told at the end of the round, which nothing else may bring about.
            let more = self.launch_queued() || self.events.len() > untold;
            let draining = self.slots.drain(self.driver.as_deref());
            let wait = self.wait_time(more, draining);
            events.clear();
            let timeout = wait.map(|d| rustix::event::Timespec {
                tv_sec: i64::try_from(d.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: i64::from(d.subsec_nanos()),
            });
            let buffer = rustix::buffer::spare_capacity(&mut events);
            match epoll::wait(self.epoll.as_fd(), buffer, timeout.as_ref()) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(e) => return Err(format!("wait for events: {e}")),
            }
            if events.is_empty() && !more && !draining && self.is_quiet() {
                self.slots.warm(self.driver.as_deref());
            }
            for event in &events {
                self.on_event(Token::unpack(event.data.u64()));
            }
            self.end_rests(Instant::now());
            self.end_unheard_rests(Instant::now());
            self.save_more(Instant::now());
            self.end_if_removed(Instant::now());
            self.look(Instant::now());
            self.fire_timers(Instant::now());
            self.leases.arm();
            self.reap_all(Instant::now());
            self.retire_spawners(Instant::now());
            self.relays.refill(Instant::now());
            self.retire_idle(Instant::now());
            self.slots
                .remove_surplus(self.driver.as_deref(), Instant::now());
            self.count_disks(Instant::now());
            self.look_at_turns(Instant::now());
            self.settle_places();
            self.look_for_kills(Instant::now());
            self.stop_next_services();
            self.tell();
            if self.is_done() {
                self.leave();
                return Ok(());
            }
        }
    }

    fn wait_time(&self, more: bool, draining: bool) -> Option<Duration> {
        if more {
            return Some(Duration::ZERO);
        }
        let mut at = self.next_timer();
        let now = Instant::now();
        let mut sooner = |t: Instant| at = Some(at.map_or(t, |a| a.min(t)));
        if let Some(look) = self.next_look() {
            sooner(look);
        }
        if draining {
            sooner(now + DRAIN_AGAIN);
        }
        if self.is_quiet() && self.slots.is_cold() {
            sooner(now + QUIET);
        }
        if let Some(since) = self.unneeded_since {
            sooner(since + self.idle);
        }
        if let Some(due) = self.slots.surplus_due() {
            sooner(due);
        }
        if let Some(due) = self.relays.due() {
            sooner(due);
        }
        if let Some(due) = self.accounts.due() {
            sooner(due);
        }
        if let Some(due) = self.reusable.due() {
            sooner(due);
        }
        if let Some(due) = self.floods.due() {
            sooner(due);
        }
        if let Some(due) = self.unheard.due() {
            sooner(due);
        }
        if let Some(due) = self.unsaved.due() {
            sooner(due);
        }
        if let Some(due) = self.home.due {
            sooner(due);
        }
        if let Some(due) = self.neighbours.due() {
            sooner(due);
        }
        if let Some(due) = self.kills_due {
            sooner(due);
        }
        if let Some(held) = self.held_until() {
            sooner(held);
        }
        if let Some(again) = self.journal_again {
            sooner(again);
        }
        if let Some(at) = self.queue.stuck_at().filter(|_| !self.stopping) {
            sooner(at);
        }
        if let Some(due) = self.shortage.due() {
            sooner(due);
        }
        if let Some(at) = self.reap_all_at {
            sooner(at);
        }
        if let Some(due) = self.spawners.due().filter(|_| self.starting.is_empty()) {
            sooner(due);
        }
        at.map(|t| t.saturating_duration_since(now))
    }

    fn on_event(&mut self, token: Token) {
        match token {
            Token::Listener => self.accept(),
            Token::Signals => self.reap(),
            Token::Wake | Token::News => self.hear_children(),
            Token::Peer(n) => self.serve_peer(n),
            Token::Stream(index, n) => self.pump(index, n),
            Token::Input(index) => self.push_input(index),
            Token::Terminal(index) => self.take_terminal(index),
            Token::Beginning(index) => self.hear_beginning(index),
            Token::Lease => self.end_leases(),
            Token::Unheard(n) => self.throw_away(n),
        }
    }
}
