//! Parses a Procfile.

use crate::BuildRecipe;

#[derive(Default)]
pub(crate) struct Procfile {
    pub(crate) web: Option<String>,
    release: Option<String>,
    /// The names of the remaining processes.
    others: Vec<String>,
}

impl Procfile {
    pub(crate) fn parse(text: &str) -> Self {
        let mut procfile = Self::default();
        for (name, command) in text.lines().filter_map(|line| line.split_once(':')) {
            let command = Some(command.trim().to_owned()).filter(|it| !it.is_empty());
            match name.trim() {
                "web" => procfile.web = command,
                "release" => procfile.release = command,
                name if name.starts_with('#') => {}
                name => procfile.others.push(name.to_owned()),
            }
        }
        procfile
    }

    /// Adds the processes other than `web`.
    pub(crate) fn add_to(self, recipe: &mut BuildRecipe) {
        for name in &self.others {
            recipe.choose(format!(
                "not started: the Procfile's `{name}` process, which needs its own workload"
            ));
        }
        recipe.release = self.release;
    }
}
