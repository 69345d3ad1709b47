//! The environment variables that frameworks read, at build time and behind a route.

use crate::DetectError;

/// Frameworks copy variables with these prefixes into the files that browsers download.
const PUBLIC_PREFIXES: &[&str] = &[
    "EXPO_PUBLIC_",
    "GATSBY_",
    "NEXT_PUBLIC_",
    "NG_APP_",
    "NUXT_PUBLIC_",
    "PUBLIC_",
    "REACT_APP_",
    "VITE_",
    "VUE_APP_",
];

/// Default variables for an app that has routes and no published port. They make Gunicorn and Uvicorn trust the proxy's headers.
///
/// A published port connects from the same addresses but passes the client's own headers on, so no image sets these.
/// The addresses are listed singly, because older releases of both servers accept no ranges.
pub const ROUTE_VARIABLES: &[(&str, &str)] =
    &[("FORWARDED_ALLOW_IPS", "127.0.0.1,10.212.0.1,10.212.0.2")];

/// Whether an app's variable is by convention public and read at build time, such as `VITE_API_URL`.
pub fn is_build_variable(name: &str) -> bool {
    is_variable_name(name)
        && PUBLIC_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(*prefix))
}

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

pub(crate) fn check_names(build_args: &[String]) -> Result<(), DetectError> {
    match build_args.iter().find(|name| !is_variable_name(name)) {
        Some(name) => Err(DetectError(format!(
            "{name:?} is not the name of a build argument; use letters, digits and underscores, and do not start with a digit"
        ))),
        None => Ok(()),
    }
}
