//! Injects, holds and reverts faults. A fault counts as applied only with evidence: a dead or stopped process, dropped packets, a
//! full disk or an exit code.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use prism_e2e::chaos::Random;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use crate::database::DatabaseFault;
use crate::etcd::MEMBERS;
use crate::member::Kind;
use crate::site::{SERVERS, TestCluster};
use crate::soak::SoakLoad;
use crate::stateful::StatefulLoad;
use crate::{archive, bucket, clock, cold_records, revert};

/// Exit code of a server after a failed fsync.
const EXIT_DISK_FAILED: i32 = 70;
/// Timeout for evidence that a fault has taken effect.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Kills a server with SIGKILL and restarts it.
    KillServer,
    /// Kills the leader and restarts it.
    KillLeader,
    /// Kills a worker and restarts it.
    KillWorker,
    /// Suspends a server with SIGSTOP, then resumes it.
    PauseServer,
    /// Suspends the leader, then resumes it.
    PauseLeader,
    /// Suspends a worker, then resumes it.
    PauseWorker,
    /// Partitions one server and some workers from the rest of the cluster.
    Partition,
    /// Partitions the leader from all other members. Clients can still reach it.
    IsolateLeader,
    /// Drops either all incoming or all outgoing cluster traffic of a server.
    OneWay,
    /// Repeatedly disconnects and reconnects a server.
    Flapping,
    /// Partitions a worker from the cluster.
    CutWorker,
    /// Restarts the NAT router in front of two workers, which loses its mappings and gets a new address.
    RouterRestart,
    /// Fills a server's disk completely.
    FullDisk,
    /// Fails an fsync of a server's log. The server must exit, and is then restarted.
    SyncFails,
    /// Kills a server, or fails its write, at a failpoint in a flush of its database.
    FlushFails,
    /// Corrupts, truncates or deletes a stopped server's database. The server must rebuild it.
    DamageStore,
    /// Delays each packet to and from a server or etcd member independently, which also reorders them.
    Delay,
    /// Restarts a server from an earlier copy of its disk.
    RevertServer,
    /// Moves the wall clock of one node, or of all nodes, and then corrects it.
    ClockJump,
    /// Moves the leader's wall clock, and then corrects it.
    ClockJumpLeader,
    /// Corrupts, truncates or deletes a file of the backup repository.
    DamageRepository,
    /// Interrupts the bucket during a backup, which must still complete.
    BucketOutage,
    /// Makes the bucket fail until a condition reports the missing backup.
    BucketDown,
    /// Kills an etcd member with SIGKILL and restarts it.
    KillEtcd,
    /// Kills two of the three etcd members, so that nothing commits until they restart.
    KillEtcds,
    /// Suspends an etcd member, then resumes it.
    PauseEtcd,
    /// Suspends all etcd members. Requests get no response, and in-flight writes may be applied later.
    PauseEtcds,
    /// Partitions an etcd member from everything else.
    CutEtcd,
    /// A fault that targets the database.
    Database(DatabaseFault),
}

impl Fault {
    /// The fault's name in the report.
    pub const fn name(self) -> &'static str {
        match self {
            Self::KillServer => "kill_server",
            Self::KillLeader => "kill_leader",
            Self::KillWorker => "kill_worker",
            Self::PauseServer => "pause_server",
            Self::PauseLeader => "pause_leader",
            Self::PauseWorker => "pause_worker",
            Self::Partition => "partition",
            Self::IsolateLeader => "isolate_leader",
            Self::OneWay => "one_way",
            Self::Flapping => "flapping",
            Self::CutWorker => "cut_worker",
            Self::RouterRestart => "router_restart",
            Self::FullDisk => "full_disk",
            Self::SyncFails => "sync_fails",
            Self::FlushFails => "flush_fails",
            Self::DamageStore => "damage_store",
            Self::Delay => "delay",
            Self::RevertServer => "revert_server",
            Self::ClockJump => "clock_jump",
            Self::ClockJumpLeader => "clock_jump_leader",
            Self::DamageRepository => "damage_repository",
            Self::BucketOutage => "bucket_outage",
            Self::BucketDown => "bucket_down",
            Self::KillEtcd => "kill_etcd",
            Self::KillEtcds => "kill_etcds",
            Self::PauseEtcd => "pause_etcd",
            Self::PauseEtcds => "pause_etcds",
            Self::CutEtcd => "cut_etcd",
            Self::Database(fault) => fault.name(),
        }
    }

    /// Returns the database fault, if this is one.
    pub const fn database(self) -> Option<DatabaseFault> {
        match self {
            Self::Database(fault) => Some(fault),
            _ => None,
        }
    }

    /// Injects the fault, holds it and reverts it. Returns the name of its target.
    ///
    /// # Errors
    /// Fails if the fault had no observable effect, or a process exited unexpectedly.
    pub fn inject(
        self,
        site: &mut TestCluster,
        load: &StatefulLoad,
        soak: Option<&SoakLoad>,
        random: &mut Random,
    ) -> Result<String> {
        let soak = soak.context("this fault needs backups");
        let index = match self {
            Self::KillLeader | Self::PauseLeader | Self::IsolateLeader => leader(site)?,
            Self::KillWorker | Self::PauseWorker | Self::CutWorker => worker(site, random),
            _ => random.below(SERVERS as u64) as usize,
        };
        match self {
            Self::KillServer | Self::KillLeader | Self::KillWorker => kill(site, random, index)?,
            Self::PauseServer | Self::PauseLeader | Self::PauseWorker => {
                let member = &site.members[index];
                pause(&[(&member.name, member.program.pid())], random)?;
            }
            Self::Partition => partition(site, random, index)?,
            Self::IsolateLeader | Self::CutWorker => isolate(site, random, index)?,
            Self::OneWay => one_way(site, random, index)?,
            Self::Flapping => flapping(site, random, index)?,
            Self::RouterRestart => {
                site.restart_router(Duration::from_millis(200) + random.duration_below(6_000))?;
                return Ok("the router".to_owned());
            }
            Self::FullDisk => full_disk(site, random, index)?,
            Self::SyncFails => sync_fails(site, random, index)?,
            Self::FlushFails => return cold_records::fail_flush(site, random, index),
            Self::DamageStore => return cold_records::damage_database(site, random, index),
            Self::Database(fault) => return fault.inject(site, load, random),
            Self::Delay => return delay(site, random),
            Self::RevertServer => revert::server(site, random, index)?,
            Self::ClockJump => return clock::jump_any(site, &soak?.archive, random),
            Self::ClockJumpLeader => {
                return clock::jump(site, &[leader(site)?], &soak?.archive, random);
            }
            Self::DamageRepository => return archive::damage_repository(site, soak?, random),
            Self::BucketOutage => return bucket::interrupt_backup(soak?, random),
            Self::BucketDown => return bucket::fail_until_reported(site, soak?, random),
            Self::KillEtcd => return kill_etcds(site, random, 1),
            Self::KillEtcds => return kill_etcds(site, random, 2),
            Self::PauseEtcd => return pause_etcds(site, random, 1),
            Self::PauseEtcds => return pause_etcds(site, random, MEMBERS),
            Self::CutEtcd => {
                let which = random.below(MEMBERS as u64) as usize;
                isolate(site, random, site.members.len() + which)?;
                return Ok(site.start_etcd[which].name.clone());
            }
        }
        Ok(site.members[index].name.clone())
    }
}

pub fn leader(site: &TestCluster) -> Result<usize> {
    let started = Instant::now();
    loop {
        if let Some(index) = site.leader() {
            return Ok(index);
        }
        ensure!(
            started.elapsed() < EVIDENCE_TIMEOUT,
            "nobody says who leads"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn worker(site: &TestCluster, random: &mut Random) -> usize {
    SERVERS + random.below((site.members.len() - SERVERS) as u64) as usize
}

/// Holds a fault for 0.5 to 8 seconds.
pub fn hold(random: &mut Random) {
    std::thread::sleep(Duration::from_millis(500) + random.duration_below(7_500));
}

pub fn kill(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let member = &mut site.members[index];
    ensure!(member.program.kill(), "{} did not run", member.name);
    hold(random);
    member.start(&[])
}

/// The letter of a process's state, such as `T` when it is stopped.
fn state(pid: Option<u32>) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid?)).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

fn signal(pid: Option<u32>, signal: Signal) -> Result<()> {
    let pid = pid.and_then(|pid| i32::try_from(pid).ok());
    let pid = pid.and_then(Pid::from_raw).context("it does not run")?;
    Ok(kill_process(pid, signal)?)
}

/// Suspends processes for 0.2 to 20 seconds, with a log-uniform distribution.
fn pause(targets: &[(&str, Option<u32>)], random: &mut Random) -> Result<()> {
    for (name, pid) in targets {
        signal(*pid, Signal::STOP).with_context(|| format!("stopping {name}"))?;
    }
    let started = Instant::now();
    for (name, pid) in targets {
        while state(*pid) != Some('T') {
            ensure!(started.elapsed() < EVIDENCE_TIMEOUT, "{name} does not stop");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    let exponent = random.duration_below(6_600).as_secs_f64();
    std::thread::sleep(Duration::from_secs_f64(0.2 * exponent.exp2()));
    for (name, pid) in targets {
        ensure!(state(*pid) == Some('T'), "{name} went on by itself");
        signal(*pid, Signal::CONT).with_context(|| format!("continuing {name}"))?;
    }
    Ok(())
}

/// Picks `count` consecutive etcd members, starting at a random one.
fn etcds(random: &mut Random, count: usize) -> Vec<usize> {
    let first = random.below(MEMBERS as u64) as usize;
    (0..count).map(|n| (first + n) % MEMBERS).collect()
}

fn etcd_names(site: &TestCluster, etcds: &[usize]) -> String {
    let names = etcds
        .iter()
        .map(|index| site.start_etcd[*index].name.as_str());
    names.collect::<Vec<_>>().join(", ")
}

fn kill_etcds(site: &mut TestCluster, random: &mut Random, count: usize) -> Result<String> {
    let chosen = etcds(random, count);
    for index in &chosen {
        let etcd = &mut site.start_etcd[*index];
        ensure!(etcd.program.kill(), "{} did not run", etcd.name);
    }
    hold(random);
    for index in &chosen {
        site.start_etcd[*index].start()?;
    }
    Ok(etcd_names(site, &chosen))
}

fn pause_etcds(site: &TestCluster, random: &mut Random, count: usize) -> Result<String> {
    let chosen = etcds(random, count);
    let targets = chosen.iter().map(|index| &site.start_etcd[*index]);
    let targets: Vec<_> = targets
        .map(|e| (e.name.as_str(), e.program.pid()))
        .collect();
    pause(&targets, random)?;
    Ok(etcd_names(site, &chosen))
}

/// Delays the packets of a server or etcd member in both directions. The maximum delay ranges from
/// 20 ms, like a long-distance link, to 320 ms, enough to lose elections.
fn delay(site: &mut TestCluster, random: &mut Random) -> Result<String> {
    let which = random.below((SERVERS + site.start_etcd.len()) as u64) as usize;
    let (index, name) = match which.checked_sub(SERVERS) {
        Some(etcd) => (site.members.len() + etcd, &site.start_etcd[etcd].name),
        None => (which, &site.members[which].name),
    };
    let name = name.clone();
    let max_ms = 20 << random.below(5);
    site.delay(index, (max_ms / 10, max_ms))?;
    std::thread::sleep(Duration::from_secs(2));
    hold(random);
    let stats = site.remove_delay()?;
    ensure!(stats.frames > 0, "no packet of {name} was delayed");
    ensure!(stats.overtaken > 0, "no packet of {name} was overtaken");
    let (frames, overtaken) = (stats.frames, stats.overtaken);
    Ok(format!(
        "{name} ({frames} packets by up to {max_ms} ms, {overtaken} overtaken)"
    ))
}

/// Heals a partition once it has dropped a packet. An idle worker can be silent for seconds, and
/// longer during reconnect backoff.
pub fn heal_after_drop(site: &TestCluster) -> Result<()> {
    let started = Instant::now();
    while site.dropped()? == 0 {
        ensure!(
            started.elapsed() < EVIDENCE_TIMEOUT,
            "no packet was dropped"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    site.restore_links()
}

fn partition(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let mut chosen = vec![index];
    // Workers behind the router are always on the same side.
    let includes_nat = random.below(2) == 0;
    chosen.extend(
        (SERVERS..site.members.len()).filter(|index| match site.members[*index].kind {
            Kind::NatWorker => includes_nat,
            Kind::Server | Kind::Worker => random.below(2) == 0,
        }),
    );
    // Either side may get a majority of the etcd members, or none of them.
    chosen.extend((site.members.len()..site.endpoint_count()).filter(|_| random.below(2) == 0));
    site.partition(&chosen)?;
    hold(random);
    heal_after_drop(site)
}

fn isolate(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let mut chosen = vec![index];
    if site
        .members
        .get(index)
        .is_some_and(|m| m.kind == Kind::NatWorker)
    {
        let behind_nat =
            (0..site.members.len()).filter(|other| site.members[*other].kind == Kind::NatWorker);
        chosen = behind_nat.collect();
    }
    site.partition(&chosen)?;
    hold(random);
    heal_after_drop(site)
}

fn one_way(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let drops_incoming = random.below(2) == 0;
    for other in (0..site.endpoint_count()).filter(|other| *other != index) {
        match drops_incoming {
            true => site.cut(other, index)?,
            false => site.cut(index, other)?,
        }
    }
    hold(random);
    heal_after_drop(site)
}

fn flapping(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let mut dropped = 0;
    for _ in 0..4 + random.below(5) {
        site.partition(&[index])?;
        std::thread::sleep(Duration::from_millis(200) + random.duration_below(1_300));
        dropped += site.dropped()?;
        site.restore_links()?;
        std::thread::sleep(Duration::from_millis(100) + random.duration_below(900));
    }
    ensure!(dropped > 0, "no packet was dropped");
    Ok(())
}

fn full_disk(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let member = &mut site.members[index];
    member.disk.fill();
    let free = rustix::fs::statvfs(member.disk.path()).context("asking for the free space")?;
    ensure!(
        free.f_bavail == 0,
        "the disk of {} has {} blocks left",
        member.name,
        free.f_bavail
    );
    hold(random);
    member.disk.free();
    // The server must wait for free space instead of exiting.
    member.program.ensure_running()
}

fn sync_fails(site: &mut TestCluster, random: &mut Random, index: usize) -> Result<()> {
    let member = &mut site.members[index];
    let log = member.data().join("store/log");
    let shim = member.shim.as_ref().context("a server has a shim")?;
    let injected = shim.injected_count();
    let after = u32::try_from(random.below(20))?;
    shim.fail("sync", &log, Errno::IO, after);
    let started = Instant::now();
    while member.program.is_up() {
        ensure!(
            started.elapsed() < EVIDENCE_TIMEOUT,
            "{} goes on although a sync of its log failed",
            member.name
        );
        std::thread::sleep(Duration::from_millis(5));
    }
    let shim = member.shim.as_ref().context("a server has a shim")?;
    ensure!(
        shim.injected_count() > injected,
        "no sync failed at {}",
        member.name
    );
    shim.set("");
    let output = member.exit_output().context("it has ended")?;
    ensure!(
        output.code == Some(EXIT_DISK_FAILED),
        "{} ended with {:?} after a sync of its log failed: {}",
        member.name,
        output.code,
        output.stderr
    );
    hold(random);
    member.start(&[])
}
