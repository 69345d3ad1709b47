//! Prepares a Django project, whose development server does things that Gunicorn does not.

use super::packages::PythonPackages;
use super::server::{GUNICORN, manage_script};
use crate::{BuildRecipe, SourceFiles, optional_text};

/// Serves the module that [`write`] adds.
pub(super) fn command() -> String {
    format!("{GUNICORN} --pythonpath /tools/django prism_django:application")
}

/// `application` is the WSGI application to wrap, unless the project has its own command.
pub(super) fn write(
    files: &dyn SourceFiles,
    application: Option<&str>,
    packages: &PythonPackages,
    recipe: &mut BuildRecipe,
) {
    if let Some(script) = manage_script(files) {
        if packages.lists("whitenoise") {
            recipe.line(&format!("RUN python {script} collectstatic --noinput"));
        }
        if recipe.release.is_none() {
            recipe.choose(format!(
                "migrations: not run; to run them, add `release: python {script} migrate` to a Procfile"
            ));
        }
    }
    let is_debug = |path: &&str| {
        path.ends_with("/settings.py") && {
            let source = optional_text(files, path);
            let has = |setting: &str| source.lines().any(|line| line.trim_end() == setting);
            // Behind a route, the wrapper turns debugging off for a project that lists no hosts.
            has("DEBUG = True") && !(application.is_some() && has("ALLOWED_HOSTS = []"))
        }
    };
    if let Some(path) = files.paths().into_iter().find(is_debug) {
        recipe.choose(format!(
            "warning: {path} sets DEBUG = True, so error pages show visitors your code and settings"
        ));
    }
    if let Some(application) = application {
        recipe.choose(format!(
            "Django: {application} with its static files; behind a route, an empty ALLOWED_HOSTS accepts the route's hosts and turns DEBUG off"
        ));
        recipe.line(&format!(
            "COPY <<'EOF' /tools/django/prism_django.py\n{}\n\napplication = load(\"{application}\")\nEOF",
            include_str!("prism_django.py")
        ));
    }
}
