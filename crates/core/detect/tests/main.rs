//! Tests of project detection. Every generated Dockerfile must also pass the planner.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod go;
mod node;
mod procfile;
mod python;
mod variables;

use prism_detect::{
    BUILDERS, BuildRecipe, DetectError, DetectOptions, ProjectType, SourceFiles, detect, is_project,
};
use prism_dockerfile::{BuildPlan, PlanOptions};

const FLASK: (&str, &str) = ("app.py", "app = Flask(__name__)");
const EXPRESS: (&str, &str) = (
    "package.json",
    r#"{"scripts": {"start": "node a.js"}, "dependencies": {"express": "5"}}"#,
);
const GO_MOD: (&str, &str) = ("go.mod", "module example.test/shop/v2\n\ngo 1.22\n");
const GO_SERVER: &str = "package main\nfunc main() { http.ListenAndServe(address, nil) }";

struct MemoryFiles<'a>(&'a [(&'a str, &'a str)]);

impl SourceFiles for MemoryFiles<'_> {
    fn paths(&self) -> Vec<&str> {
        self.0.iter().map(|file| file.0).collect()
    }

    fn has(&self, path: &str) -> bool {
        self.0.iter().any(|file| file.0 == path)
    }

    fn text(&self, path: &str) -> Result<Option<String>, DetectError> {
        Ok(self
            .0
            .iter()
            .find(|file| file.0 == path)
            .map(|file| file.1.to_owned()))
    }
}

fn recipe_with(files: &[(&str, &str)], options: DetectOptions<'_>) -> BuildRecipe {
    let recipe = detect(&MemoryFiles(files), options).unwrap();
    let plan = BuildPlan::new(&recipe.dockerfile, &PlanOptions::default())
        .unwrap_or_else(|e| panic!("{e}\n{}", recipe.dockerfile));
    assert_eq!(plan.exposed_ports().len(), usize::from(recipe.has_web));
    recipe
}

fn recipe(files: &[(&str, &str)]) -> BuildRecipe {
    recipe_with(files, DetectOptions::default())
}

fn refusal(files: &[(&str, &str)]) -> String {
    let result = detect(&MemoryFiles(files), DetectOptions::default());
    result.unwrap_err().0
}

#[track_caller]
fn assert_in_order(recipe: &BuildRecipe, parts: &[&str]) {
    let mut rest = recipe.dockerfile.as_str();
    for part in parts {
        rest = rest
            .split_once(*part)
            .unwrap_or_else(|| panic!("no {part} in\n{}", recipe.dockerfile))
            .1;
    }
}

#[test]
fn dependencies_are_installed_before_the_code_is_copied() {
    assert_in_order(
        &recipe(&[FLASK, ("requirements.txt", "Flask==3")]),
        &[
            "ARG PIP_INDEX_URL",
            "-r requirements.txt",
            "install gunicorn\n",
            "COPY . .",
        ],
    );
    assert_in_order(
        &recipe(&[FLASK, ("pyproject.toml", "[project]"), ("uv.lock", "")]),
        &["ARG UV_DEFAULT_INDEX", "uv sync --locked", "COPY . ."],
    );
    assert_in_order(
        &recipe(&[EXPRESS, ("package-lock.json", "")]),
        &[
            "ARG NPM_CONFIG_REGISTRY",
            "npm ci",
            "COPY . .",
            "exec node a.js",
        ],
    );
}

#[test]
fn an_installation_that_reads_the_project_gets_all_files() {
    assert_in_order(
        &recipe(&[FLASK, ("requirements.txt", "-r base.txt")]),
        &["COPY . .", "-r requirements.txt"],
    );
    assert_in_order(
        &recipe(&[EXPRESS, ("yarn.lock", ""), (".yarnrc.yml", "")]),
        &["COPY . .", "yarn install --immutable"],
    );
}

#[test]
fn python_applications_are_found_in_the_usual_layouts() {
    for (path, source, expected) in [
        ("hello.py", "web = flask.Flask('a')", ":$PORT hello:web"),
        (
            "src/shop/main.py",
            "v1 = FastAPI()\napp: FastAPI = FastAPI()",
            "--port $PORT shop.main:app",
        ),
        (
            "shop/__init__.py",
            "def create_app():\n    app = Flask('a')",
            "'shop:create_app()'",
        ),
        (
            "shop/wsgi.py",
            "application = get_wsgi_application()",
            "shop.wsgi:application",
        ),
        (
            "app/main.py",
            "def build() -> FastAPI:\n    api = FastAPI()\n    return api\napp = build()",
            "--port $PORT app.main:app",
        ),
        ("server.py", "import http.server", "python server.py"),
    ] {
        assert_in_order(
            &recipe(&[
                ("requirements.txt", ""),
                ("tests/app.py", FLASK.1),
                (path, source),
            ]),
            &[expected],
        );
    }
}

#[test]
fn a_wsgi_module_is_preferred_to_the_application_that_it_imports() {
    for (source, expected) in [
        ("from app import app\nimport views", " wsgi:app"),
        ("from app import app as application", " wsgi:application"),
    ] {
        assert_in_order(&recipe(&[FLASK, ("wsgi.py", source)]), &[expected]);
    }
}

#[test]
fn django_is_rooted_at_its_manage_script_and_sees_included_requirements() {
    let recipe = recipe(&[
        ("requirements.txt", "-r needs/prod.txt"),
        ("needs/prod.txt", "-r ../needs/base.txt\n-r prod.txt"),
        ("needs/base.txt", "Django\nwhitenoise"),
        ("site/manage.py", ""),
        ("site/shop/wsgi.py", "application = get_wsgi_application()"),
    ]);
    assert_in_order(
        &recipe,
        &[
            "install gunicorn\n",
            "PYTHONPATH=/app/site",
            "python site/manage.py collectstatic",
            r#"load("shop.wsgi:application")"#,
        ],
    );
}

#[test]
fn the_requested_version_selects_the_base_image() {
    for (request, tag) in [
        ("3.11", "3.11"),
        ("python-3.10.4", "3.10.4"),
        (">= 3.9, <3.12", "3.11"),
        ("~=3.10.2", "3.10"),
        (">=3.9,!=3.13.*", "3.12"),
        ("3.20", "3.20"),
    ] {
        assert_in_order(
            &recipe(&[FLASK, (".python-version", request)]),
            &[&format!("FROM python:{tag}-slim")],
        );
    }
    for (request, tag) in [
        ("v20.11.1", "20.11.1"),
        ("^18.2 || 20.x", "20"),
        ("lts/jod", "22"),
        ("16 - 18", "18"),
        ("~21.1", "21.1"),
    ] {
        assert_in_order(
            &recipe(&[EXPRESS, (".nvmrc", request)]),
            &[&format!("FROM node:{tag}-slim")],
        );
    }
}

#[test]
fn a_chosen_base_is_checked_against_the_requested_version() {
    let options = DetectOptions {
        base: Some("host"),
        ..DetectOptions::default()
    };
    assert_in_order(
        &recipe_with(&[FLASK, (".python-version", "3.12")], options),
        &["FROM host", "v >= 3012000 && v < 3013000", "exit 1"],
    );
}

#[test]
fn a_choice_between_two_languages_or_lock_files_can_be_overridden() {
    let files = [FLASK, EXPRESS, ("pnpm-lock.yaml", ""), ("yarn.lock", "")];
    assert!(recipe(&files).choices[0].contains("--builder node"));
    let mut options = DetectOptions {
        project: Some(ProjectType::Node),
        ..DetectOptions::default()
    };
    assert!(
        recipe_with(&files, options)
            .choices
            .concat()
            .contains("--builder yarn")
    );
    options.installer = Some("yarn");
    assert_in_order(
        &recipe_with(&files, options),
        &["yarn --non-interactive install --frozen-lockfile"],
    );
}

#[test]
fn a_port_in_the_source_is_exposed() {
    for source in [
        "app.listen(4000)",
        "const DB_PORT = 5432; const port = 4000;",
    ] {
        assert_in_order(&recipe(&[EXPRESS, ("a.js", source)]), &["EXPOSE 4000"]);
    }
}

#[test]
fn only_the_directory_of_a_site_is_served() {
    assert_in_order(&recipe(&[("public/index.html", "")]), &["COPY public ."]);
    let vite = (
        "package.json",
        r#"{"scripts": {"build": "vite build", "start": "vite"}}"#,
    );
    assert_in_order(
        &recipe(&[vite]),
        &["npm run build", "COPY --from=0 /app/dist ."],
    );
}

#[test]
fn a_built_site_is_not_served_from_a_node_image() {
    let vite = ("package.json", r#"{"scripts": {"build": "vite build"}}"#);
    for (base, server) in [("library/node:22", "FROM python:"), ("host", "FROM host")] {
        let options = DetectOptions {
            base: Some(base),
            ..DetectOptions::default()
        };
        assert_in_order(&recipe_with(&[vite], options), &["npm run build", server]);
    }
}

#[test]
fn text_from_the_project_adds_no_instruction() {
    let pyproject = (
        "pyproject.toml",
        r#"project.dependencies = ["a; b<'3'\nUSER x"]"#,
    );
    assert_in_order(
        &recipe(&[FLASK, pyproject]),
        &[r"-- 'a; b<'\''3'\'' USER x'"],
    );
}

#[test]
fn a_project_that_cannot_be_built_as_written_is_refused() {
    for (files, expected) in [
        (vec![], "nothing to deploy"),
        (vec![("go.mod", ""), ("index.html", "")], "go.mod"),
        (vec![("package.json", "{")], "line 1"),
        (vec![("package.json", "[]")], "`start`"),
        (vec![("requirements.txt", "")], "--command"),
        (vec![FLASK, ("pdm.lock", "")], "pdm.lock"),
        (vec![FLASK, (".python-version", "pypy3")], ".python-version"),
        (vec![EXPRESS, (".nvmrc", ">20 <18")], ".nvmrc"),
    ] {
        let error = refusal(&files);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn every_builder_selects_a_project_and_only_a_tool_selects_an_installer() {
    let choice = |builder| {
        let options = DetectOptions::default().with_builder(builder);
        (options.project, options.installer)
    };
    assert!(BUILDERS.iter().all(|builder| choice(*builder).0.is_some()));
    assert_eq!(
        choice("poetry"),
        (Some(ProjectType::Python), Some("poetry"))
    );
    assert_eq!(choice("go"), (Some(ProjectType::Go), None));
    assert_eq!(choice("auto"), (None, None));
}

#[test]
fn only_code_in_a_known_language_is_a_project() {
    for (files, expected) in [
        (vec![FLASK], true),
        (vec![EXPRESS], true),
        (vec![GO_MOD, ("main.go", GO_SERVER)], true),
        (vec![GO_MOD], false),
        (vec![EXPRESS, ("Gemfile", "")], false),
        (vec![("index.html", "")], false),
    ] {
        assert_eq!(is_project(&MemoryFiles(&files)), expected, "{files:?}");
    }
}

#[test]
fn the_code_is_the_top_files_and_the_directories_of_the_projects_language() {
    let found = recipe(&[
        ("Procfile", "web: python app.py"),
        ("app.py", ""),
        ("requirements.txt", ""),
        ("src/shop/views.py", ""),
        ("uploads/widget.js", ""),
    ]);
    assert_eq!(found.code_paths, ["app.py", "src/shop"]);
}
