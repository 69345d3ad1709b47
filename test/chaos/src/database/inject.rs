//! Injects and reverts the faults that target the database.

use std::sync::atomic::Ordering;

use anyhow::{Result, ensure};
use prism_e2e::chaos::Random;

use super::{DatabaseFault, service};
use crate::fault::{heal_after_drop, hold, kill, leader};
use crate::operator::eventually;
use crate::revert;
use crate::site::TestCluster;
use crate::stateful::StatefulLoad;

impl DatabaseFault {
    /// Injects, holds and reverts the fault. Returns the name of the affected node.
    pub(crate) fn inject(
        self,
        site: &mut TestCluster,
        load: &StatefulLoad,
        random: &mut Random,
    ) -> Result<String> {
        let target = match self {
            Self::UpdateKillLeader => leader(site)?,
            _ => load.node,
        };
        let name = site.members[target].name.clone();
        let operator = &load.operator;
        match self {
            Self::Update => service::apply(operator, random.next_u64())?,
            Self::UpdateKillLeader | Self::UpdateKillDaemon => {
                service::apply(operator, random.next_u64())?;
                // The rollout takes at least two seconds: one to stop, and one for `min_healthy`.
                std::thread::sleep(random.duration_below(1_800));
                kill(site, random, target)?;
            }
            Self::Drain => {
                operator.retry(&["node", "drain", &name, "--deadline=1s"])?;
                operator.retry(&["node", "uncordon", &name])?;
            }
            Self::KillDaemon => kill(site, random, target)?,
            Self::KillNode => {
                site.members[target].kill_all()?;
                hold(random);
                site.members[target].start(&[])?;
            }
            Self::Partition | Self::PartitionUpdate => {
                site.partition(&[target])?;
                eventually("the node to go offline", || {
                    let state = &operator.get("node", &name)?["state"];
                    ensure!(state == "OFFLINE", "{name} is {state}");
                    Ok(())
                })?;
                if self == Self::PartitionUpdate {
                    service::apply(operator, random.next_u64())?;
                }
                hold(random);
                heal_after_drop(site)?;
            }
            Self::FullDisk => fill_disk(site, load, random)?,
            Self::RevertDisk => {
                let remedy = revert::database_node(site, load, random)?;
                return Ok(format!("{name} ({remedy})"));
            }
        }
        Ok(name)
    }
}

fn fill_disk(site: &TestCluster, load: &StatefulLoad, random: &mut Random) -> Result<()> {
    let disk = &site.members[load.node].disk;
    let errors = || load.rows.disk_errors.load(Ordering::Relaxed);
    let before = errors();
    load.rows.pad_rows.store(true, Ordering::Relaxed);
    let refused = eventually("PostgreSQL to run out of space", || {
        // Finished tasks keep freeing space.
        disk.fill();
        ensure!(
            errors() > before,
            "last insert error: {}",
            load.rows.last_error()
        );
        Ok(())
    });
    hold(random);
    load.rows.pad_rows.store(false, Ordering::Relaxed);
    disk.free();
    refused
}
