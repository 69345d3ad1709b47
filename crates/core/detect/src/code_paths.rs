//! Finds the paths of a source that hold its program, so that no volume is mounted over them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::{ProjectType, SourceFiles};

/// Every release of an app stores the list. Deeper directories are rarely mounted.
const PATHS_MAX: usize = 100;

/// The program's files at the top, and the directories that have others, shallowest first.
pub(crate) fn find(files: &dyn SourceFiles, project: ProjectType) -> Vec<String> {
    let extensions: &[&str] = match project {
        ProjectType::Python => &["py"],
        ProjectType::Node => &["js", "cjs", "mjs", "jsx", "ts", "tsx"],
        // Their images do not run the source's files.
        ProjectType::Go | ProjectType::Static => &[],
    };
    let is_code = |path: &&str| {
        let extension = Path::new(path).extension().and_then(|it| it.to_str());
        extension.is_some_and(|it| extensions.contains(&it))
    };
    let paths = files.paths().into_iter().filter(is_code).map(|file| {
        let path = file
            .rsplit_once('/')
            .map_or(file, |(directory, _)| directory);
        (path.matches('/').count(), path)
    });
    let shallowest = BTreeSet::from_iter(paths).into_iter().take(PATHS_MAX);
    shallowest.map(|(_, path)| path.to_owned()).collect()
}
