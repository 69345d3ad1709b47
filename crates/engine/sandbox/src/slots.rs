//! Pools cgroups, network namespaces and user namespaces. A slot serves one run and returns to the
//! pool after all its processes exit.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Instant;

use prism_runtime::Limits;
use prism_sys::process::SingleThread;
use prism_sys::{creds, namespaces};

use crate::cgroup::{Driver, Group};
use crate::owners::{self, OwnershipMode};
use crate::subids;
use crate::surplus_slots::SurplusSlots;

/// Ids that one slot owns.
pub const IDS: u32 = 65_536;

/// First id of slot 0; below it are the host's users and the usual sub-id ranges.
const FIRST_ID: u32 = 0x1000_0000;

/// Slots that fit between [`FIRST_ID`] and the end of 32 bits.
const WINDOW: u32 = 60_000;

/// Most slots that one supervisor uses.
pub const MAX_SLOTS: u32 = 20_000;

/// Most slots that are prepared ahead while nothing happens, and kept when nothing uses them. A node that was asked for a sandbox
/// prepares so many: they come in bursts, and the first is to be as quick as the next.
const MAX_POOLED: usize = 64;

/// Fewest slots that are prepared ahead (less where there are fewer than four processors to use them), and how many for each run that was
/// ever live beside others. Each has nine descriptors, which every plain program's start copies and closes.
const WARM: usize = 8;
const WARM_EACH: usize = 2;

/// One slot.
#[derive(Debug)]
pub struct Slot {
    /// Its number among this supervisor's.
    pub index: u32,
    /// The id outside that is 0 inside; 0 when ids are the same inside and outside.
    pub base: u32,
    /// Its cgroup.
    pub group: Option<Group>,
    /// Its network namespace, with loopback only.
    pub net: Option<OwnedFd>,
    /// Its user namespace.
    pub user: Option<OwnedFd>,
    /// Whether its descriptors were given up while its run lives on.
    parked: bool,
}

impl Slot {
    /// Begins its counts anew for another run in the same sandbox; false if it is no good for that.
    pub fn renew(&mut self, driver: Option<&dyn Driver>, limits: &Limits) -> bool {
        let grouped = driver.zip(self.group.as_mut());
        !self.parked
            && grouped.is_none_or(|(driver, group)| driver.apply(group, limits).is_ok())
            && !self.is_burdened(driver, limits)
    }

    /// Whether an earlier run has left much in memory, as files outside of its sandbox: they are not to be the next one's.
    fn is_burdened(&self, driver: Option<&dyn Driver>, limits: &Limits) -> bool {
        let (limit, little) = (limits.memory.0, limits.memory.0 / 50);
        let grouped = driver.zip(self.group.as_ref()).filter(|_| limit != 0);
        grouped.is_some_and(|(driver, group)| {
            group.held() > limit / 2
                || group.held() > little && driver.files_in_memory(group) > little
        })
    }

    /// Gives up the descriptors; the run keeps everything alive by itself. For runs that may be many or long.
    pub fn park(&mut self) {
        self.net = None;
        self.user = None;
        if let Some(group) = &mut self.group {
            group.close();
        }
        self.parked = true;
    }
}

/// What a run needs of its slot.
#[derive(Clone, Copy, Debug)]
pub struct SlotNeeds {
    /// Namespaces; only plain runs do without.
    pub namespaces: bool,
    /// A cgroup. A sandbox gets along without until its first program: nothing but our own code runs in it, and the kernel's cost
    /// of a memory cgroup grows with the number of file systems and the other way round.
    pub group: bool,
}

impl SlotNeeds {
    /// How many slots are worth preparing ahead once there is a run with these needs beside others.
    fn worth_ahead(self, live: usize) -> usize {
        let sandbox = self.namespaces && !self.group;
        if sandbox {
            MAX_POOLED
        } else {
            (WARM_EACH * live).min(MAX_POOLED)
        }
    }
}

/// The name of a slot's cgroup.
pub fn group_name(index: u32) -> String {
    format!("s{index}")
}

/// The pool.
pub struct Slots {
    proof: SingleThread,
    offset: u32,
    mapped: bool,
    /// The maps of those that all share.
    same: Option<[String; 2]>,
    /// Whether all slots have the same ids; see [`crate::owners`].
    share_ids: bool,
    free: Vec<Slot>,
    surplus: SurplusSlots<Slot>,
    next: u32,
    returned: BTreeSet<u32>,
    /// Slots in use.
    live: usize,
    /// How many are worth preparing ahead, by what was ever in use at once.
    warm: usize,
    /// Slots of plain runs whose processes are being killed.
    draining: Vec<Slot>,
}

impl Slots {
    /// `mapped`: whether every slot gets ids of its own (root), or all share those of the user. `seed` spreads the ids of several
    /// supervisors on one host.
    pub fn new(proof: SingleThread, mapped: bool, seed: u32) -> Self {
        Self {
            proof,
            offset: seed % WINDOW,
            mapped,
            same: (!mapped).then(subids::inherited),
            share_ids: false,
            free: Vec::new(),
            surplus: SurplusSlots::new(),
            next: 0,
            returned: BTreeSet::new(),
            live: 0,
            warm: WARM.min(WARM_EACH * std::thread::available_parallelism().map_or(1, usize::from)),
            draining: Vec::new(),
        }
    }

    /// The first id of a slot.
    fn base(&self, index: u32) -> u32 {
        match (self.mapped, self.share_ids) {
            (false, _) => 0,
            (true, false) => FIRST_ID + (self.offset + index) % WINDOW * IDS,
            (true, true) => FIRST_ID + self.offset * IDS,
        }
    }

    /// Finds out how files in this directory become a sandbox's own, and makes the slots' ids fit that. To be asked first.
    ///
    /// # Errors
    /// When there can be no user namespace.
    pub fn settle_owners(&mut self, home: &Path) -> io::Result<OwnershipMode> {
        if !self.mapped {
            return Ok(OwnershipMode::Same);
        }
        let base = self.base(0);
        let ids = namespaces::users(self.proof, |pid| map_child(pid, &range(base)))?;
        let owners = owners::choose(self.proof, home, ids.as_fd(), base);
        self.share_ids = matches!(owners, OwnershipMode::Given(_));
        Ok(owners)
    }

    /// Whether sandboxes have users other than root.
    pub fn have_users(&self) -> bool {
        let several = |maps: &[String; 2]| maps.iter().all(|map| map.trim() != "0 0 1");
        self.same.as_ref().is_none_or(several)
    }

    /// A slot for a run with these limits.
    ///
    /// # Errors
    /// What could not be made, and why.
    pub fn take(
        &mut self,
        driver: Option<&dyn Driver>,
        limits: &Limits,
        needs: SlotNeeds,
    ) -> Result<Slot, String> {
        let mut slot = match self.free.pop() {
            Some(slot) => slot,
            None => self.make(driver, needs.group)?,
        };
        let mut ready = self.prepare(&mut slot, driver, limits, needs);
        if ready.is_ok() && slot.is_burdened(driver, limits) {
            self.discard(slot, driver);
            slot = self.make_unused(driver, needs.group)?;
            ready = self.prepare(&mut slot, driver, limits, needs);
        }
        match ready {
            Ok(()) => {
                self.live += 1;
                self.warm = self.warm.max(needs.worth_ahead(self.live));
                Ok(slot)
            }
            Err(e) => {
                self.discard(slot, driver);
                Err(e)
            }
        }
    }

    fn make(&mut self, driver: Option<&dyn Driver>, group: bool) -> Result<Slot, String> {
        if let Some(mut slot) = self.surplus.pop() {
            if reopen(&mut slot, driver) {
                return Ok(slot);
            }
            self.discard(slot, driver);
        }
        self.make_unused(driver, group)
    }

    /// A slot whose cgroup no earlier run has used.
    fn make_unused(&mut self, driver: Option<&dyn Driver>, group: bool) -> Result<Slot, String> {
        let index = match self.returned.pop_first() {
            Some(index) => index,
            None if self.next < MAX_SLOTS => {
                self.next += 1;
                self.next - 1
            }
            None => {
                return Err(format!(
                    "this node has reached its limit of {MAX_SLOTS} running tasks and sandboxes"
                ));
            }
        };
        let wanted = driver.filter(|_| group);
        let group = match wanted.map(|d| d.make(&group_name(index))).transpose() {
            Ok(group) => group,
            Err(e) => {
                self.returned.insert(index);
                return Err(format!("create a cgroup: {e}"));
            }
        };
        Ok(Slot {
            index,
            base: self.base(index),
            group,
            net: None,
            user: None,
            parked: false,
        })
    }

    fn prepare(
        &self,
        slot: &mut Slot,
        driver: Option<&dyn Driver>,
        limits: &Limits,
        needs: SlotNeeds,
    ) -> Result<(), String> {
        if let (Some(driver), true) = (driver, needs.group) {
            if slot.group.is_none() {
                let made = driver.make(&group_name(slot.index));
                slot.group = Some(made.map_err(|e| format!("create a cgroup: {e}"))?);
            }
            if let Some(group) = &mut slot.group {
                driver.apply(group, limits)?;
            }
        } else if let (Some(driver), Some(group)) = (driver, &mut slot.group) {
            driver.apply(group, limits)?;
        }
        if needs.namespaces && (slot.net.is_none() || slot.user.is_none()) {
            let (net, user) = self
                .make_namespaces(slot.base)
                .map_err(|e| format!("make namespaces: {}", crate::hints::of_namespace(&e)))?;
            slot.net = Some(net);
            slot.user = Some(user);
        }
        Ok(())
    }

    /// A network namespace and a user namespace. The first is not the second's: nobody in the second has any power over it.
    pub(crate) fn make_namespaces(&self, base: u32) -> io::Result<(OwnedFd, OwnedFd)> {
        let net = namespaces::network(self.proof)?;
        let maps = self.same.clone().unwrap_or_else(|| range(base));
        let user = namespaces::users(self.proof, |pid| map_child(pid, &maps))?;
        Ok((net, user))
    }

    /// Keeps the pool full from now on, as for sandboxes.
    pub fn expect_bursts(&mut self) {
        self.warm = MAX_POOLED;
    }

    /// Whether preparing a slot ahead would help.
    pub fn is_cold(&self) -> bool {
        self.free.len() < self.warm
    }

    /// Prepares one slot ahead.
    pub fn warm(&mut self, driver: Option<&dyn Driver>) {
        if self.is_cold()
            && let Ok(mut slot) = self.make(driver, true)
        {
            if let Ok((net, user)) = self.make_namespaces(slot.base) {
                slot.net = Some(net);
                slot.user = Some(user);
            }
            self.free.insert(0, slot);
        }
    }

    /// Takes a slot back whose run is over and whose processes are all dead.
    pub fn give_back(&mut self, slot: Slot, driver: Option<&dyn Driver>) {
        self.live = self.live.saturating_sub(1);
        let mut slot = slot;
        if self.free.len() < MAX_POOLED && reopen(&mut slot, driver) {
            self.free.push(slot);
        } else if slot.group.is_none() {
            self.discard(slot, driver);
        } else {
            slot.park();
            if let Some(slot) = self.surplus.defer(slot, self.live, Instant::now()) {
                self.discard(slot, driver);
            }
        }
    }

    /// When [`Slots::remove_surplus`] has work to do.
    pub fn surplus_due(&self) -> Option<Instant> {
        self.surplus.due()
    }

    /// Removes at most one deferred cgroup, so that the supervisor stays responsive.
    pub fn remove_surplus(&mut self, driver: Option<&dyn Driver>, now: Instant) {
        if let Some(slot) = self.surplus.pop_due(now) {
            self.discard(slot, driver);
        }
    }

    /// Takes a slot back whose processes may still be dying; [`Slots::drain`] finishes it.
    pub fn give_back_dying(&mut self, slot: Slot) {
        self.draining.push(slot);
    }

    /// Gives up a slot in whose group processes stay: no other run gets that.
    pub fn abandon(&mut self, slot: Slot) {
        self.live = self.live.saturating_sub(1);
        drop(slot);
    }

    /// Kills on in slots that were given back dying; true while there are some.
    pub fn drain(&mut self, driver: Option<&dyn Driver>) -> bool {
        for slot in std::mem::take(&mut self.draining) {
            let dead = match (driver, &slot.group) {
                (Some(driver), Some(group)) => driver.is_empty(group) || driver.kill(&group.name),
                _ => true,
            };
            if dead {
                self.give_back(slot, driver);
            } else {
                self.draining.push(slot);
            }
        }
        !self.draining.is_empty()
    }

    fn discard(&mut self, slot: Slot, driver: Option<&dyn Driver>) {
        if let (Some(driver), Some(group)) = (driver, &slot.group) {
            driver.remove(&group.name);
        }
        self.returned.insert(slot.index);
    }

    /// Removes the pooled slots' groups, for a shutdown.
    pub fn clear(&mut self, driver: Option<&dyn Driver>) {
        while let Some(slot) = self.free.pop().or_else(|| self.surplus.pop()) {
            self.discard(slot, driver);
        }
    }
}

/// Opens the cgroup of a slot again, if it was parked; its namespaces are gone. To make and remove a cgroup costs the kernel by the
/// number of file systems, which is that of the sandboxes that live. Says whether the slot can be used.
fn reopen(slot: &mut Slot, driver: Option<&dyn Driver>) -> bool {
    if !slot.parked {
        return true;
    }
    let Some((driver, known)) = driver.zip(slot.group.as_ref()) else {
        return false;
    };
    let Ok(mut group) = driver.make(&known.name) else {
        return false;
    };
    group.take_limits(known);
    if driver.open_joins(&mut group).is_err() {
        return false;
    }
    slot.group = Some(group);
    slot.parked = false;
    true
}

/// The maps of users and groups for a range of ids.
fn range(base: u32) -> [String; 2] {
    let map = format!("0 {base} {IDS}\n");
    [map.clone(), map]
}

/// Gives a new user namespace its ids.
fn map_child(pid: u32, [users, groups]: &[String; 2]) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/uid_map"), users)?;
    fs::write(format!("/proc/{pid}/gid_map"), groups)
}

/// Maps one outer user and group into this new user namespace.
///
/// # Errors
/// The kernel's.
pub fn map_own(uid: u32, outer_uid: u32, gid: u32, outer_gid: u32) -> io::Result<()> {
    map_one("self", (uid, outer_uid), (gid, outer_gid))
}

/// The same for the namespace of a process.
///
/// # Errors
/// The kernel's.
pub fn map_one(process: &str, users: (u32, u32), groups: (u32, u32)) -> io::Result<()> {
    let at = Path::new("/proc").join(process);
    // Needed before a group may be mapped without privilege; already so where an outer namespace forbade it.
    let _ = fs::write(at.join("setgroups"), "deny");
    fs::write(at.join("uid_map"), format!("{} {} 1\n", users.0, users.1))?;
    fs::write(at.join("gid_map"), format!("{} {} 1\n", groups.0, groups.1))
}

/// The user and group that this process really is.
pub fn own_ids() -> (u32, u32) {
    (creds::uid(), creds::gid())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandboxes_have_slots_made_ahead_and_tasks_have_as_many_as_they_were_at_once() {
        let needs = |namespaces, group| SlotNeeds { namespaces, group };
        let (sandbox, task, plain) = (needs(true, false), needs(true, true), needs(false, true));
        assert_eq!(sandbox.worth_ahead(1), MAX_POOLED);
        for each in [task, plain] {
            assert_eq!(each.worth_ahead(3), 3 * WARM_EACH);
            assert_eq!(each.worth_ahead(10_000), MAX_POOLED);
        }
    }
}
