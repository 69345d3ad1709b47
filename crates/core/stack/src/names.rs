//! Maps Compose names to Prism names. Existing data is found by these names, so they must not change.

use prism_spec::SecretUse;
use prism_types::Name;
use sha2::{Digest, Sha256};

/// Leaves space for a hyphen and the hash in a 63-byte name.
const SLUG_MAX: usize = 54;

/// The stack name of a Compose project. A valid name is kept; any other gets a hash.
pub fn stack_name(project: &str) -> Name {
    valid_name(project)
}

/// The hash keeps names such as `a_b`, `a.b` and `a-b` apart.
pub(crate) fn valid_name(text: &str) -> Name {
    text.parse().unwrap_or_else(|_| {
        let words = text
            .split(|c: char| !c.is_ascii_alphanumeric())
            .filter(|word| !word.is_empty());
        let mut slug = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
        slug.truncate(SLUG_MAX);
        let name = format!("{slug}-{}", short_hash(text));
        name.trim_start_matches('-')
            .parse()
            .expect("the parts are valid and at most 63 bytes long")
    })
}

pub(crate) fn workload_name(stack: &Name, service: &str) -> Name {
    valid_name(&format!("{stack}-{service}"))
}

/// The managed volume for the copy of a bind source.
///
/// Volume keys cannot contain `/`, so `./data` and the volume `data` get different names.
pub fn bind_volume_name(stack: &Name, source: &str) -> Name {
    valid_name(&format!("{stack}/{source}"))
}

pub(crate) fn secret_name(stack: &Name, key: &str) -> String {
    let name = format!("stack.{stack}.secret.{key}");
    match SecretUse::check_name(&name) {
        Ok(()) => name,
        Err(_) => format!("stack.{stack}.secret-{}", short_hash(key)),
    }
}

fn short_hash(text: &str) -> String {
    let hash = Sha256::digest(text);
    format!(
        "{:08x}",
        u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
    )
}
