//! The name of a method's tool. It depends only on the type and the method, so a deploy never
//! gives one tool's name, and the permission that a user granted to it, to another method.

use sha2::{Digest, Sha256};

pub(super) const PREFIX: &str = "agent_";
/// Model APIs allow 64 characters, and clients put the server's name in front.
const NAME_MAX: usize = 48;
const DIGEST_DIGITS: usize = 16;

/// Returns `agent_TYPE_METHOD`, which is unambiguous because a type's name has no underscore.
/// If that would be invalid, returns `agent__STEM_DIGEST`, which no type can produce.
pub(super) fn encode(of: &str, method: &str) -> String {
    let plain = format!("{PREFIX}{of}_{method}");
    if plain.len() <= NAME_MAX && plain.chars().all(is_allowed) {
        return plain;
    }
    let stem: String = (plain.chars().skip(PREFIX.len()))
        .map(|c| if is_allowed(c) { c } else { '-' })
        .take(NAME_MAX - PREFIX.len() - DIGEST_DIGITS - 2)
        .collect();
    let digest = (Sha256::digest(plain.as_bytes()).iter())
        .take(DIGEST_DIGITS / 2)
        .fold(0_u64, |all, byte| (all << 8) | u64::from(*byte));
    format!("{PREFIX}_{stem}_{digest:016x}")
}

/// Returns the type and the method, unless the name has a digest.
pub(super) fn decode(name: &str) -> Option<(&str, &str)> {
    let (of, method) = name.strip_prefix(PREFIX)?.split_once('_')?;
    (!of.is_empty() && encode(of, method) == name).then_some((of, method))
}

fn is_allowed(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-')
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_plain_name_shows_its_type_and_method() {
        let name = encode("help-desk", "_open_ticket");
        assert_eq!(name, "agent_help-desk__open_ticket");
        assert_eq!(decode(&name), Some(("help-desk", "_open_ticket")));
    }

    #[test]
    fn similar_methods_get_distinct_valid_names() {
        let long = "x".repeat(62);
        let types = ["a", "a-b", "1", &format!("{long}a"), &format!("{long}b")];
        let methods = ["b_c", "c", "b.c", "b c", "b-c", "größe", "grüße", &long];
        let mut seen = BTreeSet::new();
        for of in types {
            for method in methods {
                let name = encode(of, method);
                assert!(name.len() <= NAME_MAX, "{name}");
                assert!(name.chars().all(is_allowed), "{name}");
                assert!(decode(&name).is_none_or(|it| it == (of, method)), "{name}");
                assert!(seen.insert(name));
            }
        }
    }

    #[test]
    fn no_fixed_tool_has_the_prefix() {
        assert!(crate::tools::all().all(|tool| !tool.describe().name.starts_with(PREFIX)));
    }
}
