//! Generates the list of limits.

use std::path::Path;

use anyhow::{Result, bail};

use super::{constants, template};
use crate::repo::{Repo, TextFile};

/// A placeholder is `count`, `bytes` or `time`, then a crate or module, then a constant in it.
pub const TEMPLATE: &str = "xtask/src/reference/templates/limits.md.in";

/// Returns the page.
pub fn page(repo: &Repo, sources: &[TextFile]) -> Result<String> {
    template::fill(&repo.read(TEMPLATE)?, |placeholder| {
        let words: Vec<&str> = placeholder.split(' ').collect();
        let [unit, scope, name] = words[..] else {
            bail!("expected a unit, a path and a constant");
        };
        let value = constants::value(sources, &Path::new("crates").join(scope), name)?;
        match unit {
            "count" => Ok(count(value)),
            "bytes" => Ok(bytes(value)),
            "time" => Ok(time(value)),
            _ => bail!("unknown unit `{unit}`"),
        }
    })
}

fn count(value: u64) -> String {
    match value / 1_000 {
        0 => value.to_string(),
        thousands => format!("{},{:03}", count(thousands), value % 1_000),
    }
}

fn bytes(value: u64) -> String {
    for (size, unit) in [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
        if value.is_multiple_of(size) {
            return format!("{} {unit}", count(value / size));
        }
    }
    format!("{} bytes", count(value))
}

fn time(millis: u64) -> String {
    for (size, unit) in [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute")] {
        if millis.is_multiple_of(size) {
            let plural = if millis == size { "" } else { "s" };
            return format!("{} {unit}{plural}", count(millis / size));
        }
    }
    format!("{} s", millis as f64 / 1_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_use_the_largest_exact_unit() {
        assert_eq!(bytes(16 << 20), "16 MiB");
        assert_eq!(bytes(1_025 << 10), "1,025 KiB");
        assert_eq!(time(3_600_000), "1 hour");
        assert_eq!(time(75_000), "75 s");
    }
}
