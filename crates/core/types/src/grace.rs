//! The grace period in which a task can save its work before it is killed.

use crate::{Env, Millis};

/// The default grace period.
pub const GRACE: Millis = Millis(5_000);

/// The longest grace period of a task or agent whose node shuts down. It is shorter than the node's
/// lease, after which the work runs elsewhere. Workloads have no such limit.
pub const SHUTDOWN_GRACE_MAX: Millis = Millis(8_000);

/// The environment variable that holds a program's grace period in seconds.
pub const GRACE_VARIABLE: &str = "PRISM_GRACE";

/// The value of that variable.
pub fn grace_text(grace: Millis) -> String {
    match (grace.0 / 1_000, grace.0 % 1_000) {
        (whole, 0) => whole.to_string(),
        (whole, part) => format!("{whole}.{part:03}"),
    }
}

/// What a program with these variables has.
pub fn grace_of(env: &Env) -> Millis {
    env.get(GRACE_VARIABLE)
        .and_then(|text| {
            let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
            Some(Millis(
                whole.parse::<u64>().ok()? * 1_000 + part.parse::<u64>().ok()?,
            ))
        })
        .unwrap_or(GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_comes_back() {
        for grace in [0, 30_000, 1_500, 7] {
            let env = Env::from_iter([(GRACE_VARIABLE, grace_text(Millis(grace)))]);
            assert_eq!(grace_of(&env), Millis(grace));
        }
        assert_eq!(grace_of(&Env::default()), GRACE);
    }
}
