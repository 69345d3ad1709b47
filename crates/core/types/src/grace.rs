//! The grace period in which a task can save its work before it is killed.

use crate::{Env, Millis};

/// The default grace period.
pub const GRACE: Millis = Millis(5_000);

/// The longest grace period of a task or agent whose node shuts down. It is shorter than the node's
/// lease, after which the work runs elsewhere. Workloads have no such limit.
pub const SHUTDOWN_GRACE_MAX: Millis = Millis(8_000);

/// The environment variable that holds a program's grace period in seconds.
pub const GRACE_VARIABLE: &str = "PRISM_GRACE";

/// Formats a grace period for [`GRACE_VARIABLE`].
pub fn grace_text(grace: Millis) -> String {
    match (grace.0 / 1_000, grace.0 % 1_000) {
        (seconds, 0) => seconds.to_string(),
        (seconds, millis) => format!("{seconds}.{millis:03}"),
    }
}

/// Reads the grace period from a program's environment, or returns the default.
pub fn grace_of(env: &Env) -> Millis {
    env.get(GRACE_VARIABLE)
        .and_then(|text| {
            let (seconds, millis) = text.split_once('.').unwrap_or((text, "0"));
            Some(Millis(
                seconds.parse::<u64>().ok()? * 1_000 + millis.parse::<u64>().ok()?,
            ))
        })
        .unwrap_or(GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grace_period_round_trips() {
        for grace in [0, 30_000, 1_500, 7] {
            let env = Env::from_iter([(GRACE_VARIABLE, grace_text(Millis(grace)))]);
            assert_eq!(grace_of(&env), Millis(grace));
        }
        assert_eq!(grace_of(&Env::default()), GRACE);
    }
}
