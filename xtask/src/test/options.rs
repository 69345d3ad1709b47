//! The command line of `cargo xtask test`.

use anyhow::{Context, Result, bail};

use super::groups::{GROUPS, Group, GroupWork};
use super::shard::Shard;
use crate::profile::Profile;

/// What to build and run.
pub struct TestOptions {
    /// Fail if a tool is missing or cannot be hidden.
    pub require_all: bool,
    /// Print the duration of each phase and slow test.
    pub times: bool,
    /// Print each skipped test.
    pub skips: bool,
    /// Run clippy even if the build was not linted, which compiles the workspace a second time.
    pub clippy_pass: bool,
    /// Run the long tier too.
    pub long: bool,
    /// Stop after the build.
    pub no_run: bool,
    /// The share of the tests and checks to run.
    pub shard: Shard,
    /// The profile to build with.
    pub profile: Profile,
    /// Test only this crate.
    pub package: Option<String>,
    /// With `package`: run only tests whose name contains one of these.
    pub filters: Vec<String>,
    /// The groups to run.
    pub groups: Vec<&'static Group>,
}

impl TestOptions {
    /// Parses the arguments after `test`.
    pub fn parse(args: &[String]) -> Result<Self> {
        let (mut require_all, mut times, mut long) = (false, false, false);
        let (mut profile, mut package, mut words) = (None, None, Vec::new());
        let (mut no_run, mut skips, mut shard) = (false, false, Shard::WHOLE);
        let mut args = args.iter().map(String::as_str);
        while let Some(arg) = args.next() {
            match arg {
                "--require" => match args.next() {
                    Some("all") => require_all = true,
                    other => bail!("--require expects all, found {other:?}"),
                },
                "--require=all" => require_all = true,
                "--times" => times = true,
                "--skips" => skips = true,
                "--long" => long = true,
                "--no-run" => no_run = true,
                "--shard" => shard = Shard::parse(args.next().unwrap_or_default())?,
                "--release" => profile = Some(Profile::Release),
                "--dev" => profile = Some(Profile::Dev),
                "-p" | "--package" if package.is_some() => bail!("{arg} can be given only once"),
                "-p" | "--package" => {
                    package = Some(args.next().context("-p expects a crate")?.to_owned());
                }
                flag if flag.starts_with('-') => {
                    bail!("unknown option {flag}; see `cargo xtask help`")
                }
                word => words.push(word.to_owned()),
            }
        }
        let clippy_pass = long || require_all || !words.is_empty();
        let all = GROUPS.iter();
        let groups = if package.is_some() {
            all.filter(|g| matches!(g.work, GroupWork::Tests(..)))
                .collect()
        } else if words.is_empty() {
            all.filter(|g| long || !g.long_only).collect()
        } else {
            words
                .drain(..)
                .map(|name| group(&name))
                .collect::<Result<_>>()?
        };
        let default = if long { Profile::Release } else { Profile::Dev };
        Ok(Self {
            require_all,
            times,
            skips,
            clippy_pass,
            long,
            no_run,
            shard,
            profile: profile.unwrap_or(default),
            package,
            filters: words,
            groups: in_shard(groups, shard),
        })
    }

    /// Whether this group will run.
    pub fn has_group(&self, name: &str) -> bool {
        self.groups.iter().any(|group| group.name == name)
    }
}

/// Gives each check to one shard. Groups of tests stay, because their tests are divided after the build.
fn in_shard(mut groups: Vec<&'static Group>, shard: Shard) -> Vec<&'static Group> {
    let checks = GROUPS
        .iter()
        .filter(|g| matches!(g.work, GroupWork::Check(_)));
    for (position, check) in checks.enumerate() {
        groups.retain(|group| group.name != check.name || shard.has_position(position));
    }
    groups
}

fn group(name: &str) -> Result<&'static Group> {
    GROUPS.iter().find(|g| g.name == name).with_context(|| {
        let names: Vec<_> = GROUPS.iter().map(|g| g.name).collect();
        format!("no group {name:?}: expected {}", names.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<TestOptions> {
        TestOptions::parse(
            &line
                .split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn words_are_filters_with_a_crate_and_groups_without() {
        let options = parse("-p gateway auth").unwrap();
        assert_eq!(options.filters, ["auth"]);
        assert!(!options.has_group("tidy"));
        assert!(parse("auth").is_err());
    }

    #[test]
    fn each_check_is_in_one_shard_and_each_group_of_tests_in_all() {
        for count in [1, 2, 3, 50] {
            let shards: Vec<_> = (1..=count)
                .map(|number| parse(&format!("--long --shard {number}/{count}")).unwrap())
                .collect();
            for group in GROUPS {
                let expected: usize = match group.work {
                    GroupWork::Check(_) => 1,
                    GroupWork::Tests(..) | GroupWork::Rerun(_) => count,
                };
                let found = shards.iter().filter(|s| s.has_group(group.name)).count();
                assert_eq!(found, expected, "{}", group.name);
            }
        }
    }

    #[test]
    fn the_long_tier_adds_groups_and_optimises() {
        let (default, long) = (parse("").unwrap(), parse("--long").unwrap());
        assert_eq!(
            (default.profile, default.has_group("containers")),
            (Profile::Dev, false)
        );
        assert_eq!(
            (long.profile, long.has_group("containers")),
            (Profile::Release, true)
        );
    }
}
