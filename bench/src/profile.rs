//! Finds the build profiles of the benchmark and of the binaries that it starts.

use std::fmt;
use std::path::Path;

use serde_json::Value;

const RELEASE: &str = "release";
const DEBUG: &str = "debug";

/// Each program's name and profile: `release`, `debug` or `unknown`.
#[derive(Debug)]
pub struct BuildProfiles(Vec<(&'static str, &'static str)>);

impl BuildProfiles {
    /// Covers this program and the binaries that exist in `directory`.
    pub fn detect(directory: &Path) -> Self {
        let own = match (env!("PRISM_BUILD_PROFILE"), env!("PRISM_BUILD_OPT_LEVEL")) {
            (_, "0") => DEBUG,
            (profile, _) => profile,
        };
        let mut profiles = vec![("prism-bench", own)];
        for name in ["prismd", "prismctl", "prism-vm"] {
            if let Ok(path) = directory.join(name).canonicalize() {
                profiles.push((name, profile_of(&path)));
            }
        }
        Self(profiles)
    }

    /// Whether every program is a release build.
    pub fn is_optimised(&self) -> bool {
        self.0.iter().all(|(_, profile)| *profile == RELEASE)
    }

    /// An object with a field for each program.
    pub fn json(&self) -> Value {
        self.0.iter().copied().collect()
    }
}

impl fmt::Display for BuildProfiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> = self
            .0
            .iter()
            .map(|(name, profile)| format!("{name}={profile}"))
            .collect();
        f.write_str(&parts.join(" "))
    }
}

/// Goes by cargo's directory names, which also works for the binaries of earlier versions.
fn profile_of(binary: &Path) -> &'static str {
    let directory = binary.parent().unwrap_or(binary);
    [RELEASE, DEBUG]
        .into_iter()
        .find(|profile| directory.ends_with(profile))
        .unwrap_or("unknown")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_optimised_benchmark_also_needs_release_binaries() {
        for (path, expected) in [
            ("/debug/release/prismd", true),
            ("/release/debug/prismd", false),
            ("/usr/bin/prismd", false),
        ] {
            let profiles = BuildProfiles(vec![
                ("prism-bench", RELEASE),
                ("prismd", profile_of(Path::new(path))),
            ]);
            assert_eq!(profiles.is_optimised(), expected, "{path}");
        }
    }
}
