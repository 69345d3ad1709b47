//! Finds `/work` paths to rewrite for unsandboxed processes. Their working directory is elsewhere,
//! and the host may have its own `/work`.

use std::path::Path;

use crate::child::DEFAULT_DIRECTORY;

/// Each place of a text at which a path in `/work` begins: in a command line, after `=`, between `:`. With it the name that follows
/// there, which is empty for the directory itself.
pub fn work_paths(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let goes_on = |c: char| c.is_alphanumeric() || "_-.~".contains(c);
    let ends = |c: char| c.is_whitespace() || "/:;,'\"&|<>()".contains(c);
    let found = text.match_indices(DEFAULT_DIRECTORY);
    found.filter_map(move |(at, found)| {
        let after = &text[at + found.len()..];
        let begins = !text[..at].ends_with(|c| goes_on(c) || "/})".contains(c));
        let name = after.strip_prefix('/').and_then(|p| p.split(ends).next());
        (begins && !after.starts_with(goes_on)).then_some((at, name.unwrap_or_default()))
    })
}

/// Whether `/work` of this machine has something of that name.
pub fn is_in_machines_work(name: &str) -> bool {
    is_in(Path::new(DEFAULT_DIRECTORY), name)
}

pub(crate) fn is_in(directory: &Path, name: &str) -> bool {
    !["", "."].contains(&name) && directory.join(name).symlink_metadata().is_ok()
}

/// A text with `work` in place of `/work`, wherever the name that follows `is_ours`.
pub(crate) fn moved(told: &str, work: &str, is_ours: impl Fn(&str) -> bool) -> String {
    let mut text = String::with_capacity(told.len());
    let mut from = 0;
    for (at, _) in work_paths(told).filter(|(_, name)| is_ours(name)) {
        text.push_str(&told[from..at]);
        text.push_str(work);
        from = at + DEFAULT_DIRECTORY.len();
    }
    text + &told[from..]
}

#[cfg(test)]
mod tests {
    use super::moved;

    #[test]
    fn only_paths_in_the_working_directory_are_moved() {
        for (told, there) in [
            ("/work", "/s/1"),
            ("/work/train.py", "/s/1/train.py"),
            ("wc -l /work/x > /work/y", "wc -l /s/1/x > /s/1/y"),
            ("--output=/work/out.csv", "--output=/s/1/out.csv"),
            ("/usr/lib:/work/lib:/work", "/usr/lib:/s/1/lib:/s/1"),
            ("cd \"/work\"; ls", "cd \"/s/1\"; ls"),
            ("/work/ann/x /work/bob", "/work/ann/x /s/1/bob"),
        ] {
            assert_eq!(moved(told, "/s/1", |name| name != "ann"), there);
        }
        let others = "/worker /home/a/work/x $HOME/work ${A}/work $(pwd)/work ./work /work.old https://host/work/x";
        assert_eq!(moved(others, "/s/1", |_| true), others);
    }
}
