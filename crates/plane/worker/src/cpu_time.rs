//! Measures CPU busy time for the host, or relative to the CPU quota inside a container.

use std::fs;

use rustix::time::{ClockId, clock_gettime};

use crate::own_cgroups::group_of_v1;

/// The time that was used and the time that there was, in one unit and since some start.
pub(crate) fn now() -> Option<(u64, u64)> {
    of_container().or_else(jiffies)
}

fn read(name: &str) -> String {
    fs::read_to_string(format!("/sys/fs/cgroup/{name}")).unwrap_or_default()
}

fn read_v1(controller: &str, name: &str) -> String {
    fs::read_to_string(group_of_v1(controller).join(name)).unwrap_or_default()
}

/// `QUOTA PERIOD` of cgroup v1.
pub(crate) fn quota_of_v1() -> String {
    read_v1("cpu", "cpu.cfs_quota_us") + &read_v1("cpu", "cpu.cfs_period_us")
}

/// Thousandths of a processor, of `QUOTA PERIOD`.
pub fn quota_in(text: &str) -> Option<u32> {
    let mut numbers = text.split_whitespace().map(|n| n.parse::<u64>().ok());
    let share = numbers
        .next()??
        .saturating_mul(1000)
        .checked_div(numbers.next()??)?;
    u32::try_from(share).ok()
}

/// In microseconds of its quota. Only a container has one at the root of its groups.
fn of_container() -> Option<(u64, u64)> {
    let quota = quota_in(&read("cpu.max")).or_else(|| quota_in(&quota_of_v1()))?;
    let stat = read("cpu.stat");
    let used: u64 = match stat.lines().find_map(|l| l.strip_prefix("usage_usec ")) {
        Some(micros) => micros.parse().ok()?,
        None => {
            read_v1("cpuacct", "cpuacct.usage")
                .trim()
                .parse::<u64>()
                .ok()?
                / 1_000
        }
    };
    let time = clock_gettime(ClockId::Monotonic);
    let time = u64::try_from(time.tv_sec * 1_000_000 + time.tv_nsec / 1_000).ok()?;
    Some((used.saturating_mul(1_000).checked_div(quota.into())?, time))
}

/// Busy and total jiffies of all processors.
fn jiffies() -> Option<(u64, u64)> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    let numbers: Vec<u64> = text
        .lines()
        .next()?
        .split_whitespace()
        .skip(1)
        .take(8)
        .filter_map(|n| n.parse().ok())
        .collect();
    let total: u64 = numbers.iter().sum();
    let idle = numbers.get(3)? + numbers.get(4)?;
    Some((total.saturating_sub(idle), total))
}
