//! Login commands, which start in a sandbox the way a user's remote shell command does.

/// The user of a login command if neither the command nor its sandbox selects one.
pub const LOGIN_USER: &str = "user";

/// Holds a login command's `PATH`, so that it can be restored after `/etc/profile`.
pub const LOGIN_PATH_VARIABLE: &str = "PRISM_LOGIN_PATH";

/// Marks a login command in the arguments sent to a supervisor or guest. As with
/// [`crate::with_user`], an older supervisor fails to find the marker as a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Login {
    /// The working directory is a default, and is created if it is missing.
    DefaultDirectory,
    /// The caller chose the working directory, which must exist.
    ExistingDirectory,
}

impl Login {
    /// The argument that precedes the program.
    pub const fn marker(self) -> &'static str {
        match self {
            Self::DefaultDirectory => "prism:login",
            Self::ExistingDirectory => "prism:login-in",
        }
    }

    /// Separates the marker from the command.
    pub fn split(argv: &[String]) -> (Option<Self>, &[String]) {
        let found = [Self::DefaultDirectory, Self::ExistingDirectory]
            .into_iter()
            .find(|login| argv.first().is_some_and(|first| first == login.marker()));
        (found, &argv[usize::from(found.is_some())..])
    }
}
