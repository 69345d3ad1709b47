//! Tests build arguments.

use prism_detect::{DetectOptions, detect, is_build_variable};

use crate::{FLASK, GO_MOD, GO_SERVER, MemoryFiles, assert_in_order, recipe, recipe_with};

fn options(build_args: &[String]) -> DetectOptions<'_> {
    DetectOptions {
        build_args,
        ..DetectOptions::default()
    }
}

#[test]
fn arguments_are_declared_between_the_installation_and_the_build() {
    let names = ["VITE_B", "A", "A"].map(str::to_owned);
    let node = r#"{"scripts": {"build": "vite build"}, "dependencies": {"vite": "8"}}"#;
    let django = vec![
        ("requirements.txt", "whitenoise"),
        ("manage.py", ""),
        ("a/wsgi.py", "application = get_wsgi_application()"),
    ];
    for (files, before, after) in [
        (vec![("package.json", node)], "npm install", "npm run build"),
        (django, "-r requirements.txt", "collectstatic"),
        (vec![GO_MOD, ("main.go", GO_SERVER)], "COPY . .", "go build"),
    ] {
        let recipe = recipe_with(&files, options(&names));
        assert_in_order(&recipe, &[before, "\nARG A VITE_B\n", after]);
    }
}

#[test]
fn an_installers_settings_are_declared_before_the_installation() {
    let names = ["PIP_TIMEOUT", "OTHER"].map(str::to_owned);
    assert_in_order(
        &recipe_with(&[FLASK], options(&names)),
        &["ARG PIP_TIMEOUT\n", "install gunicorn"],
    );
}

#[test]
fn an_invalid_argument_name_is_refused() {
    for name in ["", "1A", "A B", "A=b", "A\nUSER x", "$A"] {
        let error = detect(&MemoryFiles(&[FLASK]), options(&[name.to_owned()])).unwrap_err();
        assert!(error.0.contains("build argument"), "{error}");
    }
}

#[test]
fn only_public_variables_reach_the_build() {
    for name in ["VITE_API", "NEXT_PUBLIC_KEY", "PUBLIC_URL", "REACT_APP_A"] {
        assert!(is_build_variable(name), "{name}");
    }
    for name in [
        "DATABASE_URL",
        "NEXT_SECRET",
        "MY_PUBLIC_KEY",
        "vite_a",
        "VITE_A-B",
    ] {
        assert!(!is_build_variable(name), "{name}");
    }
}

#[test]
fn an_image_does_not_trust_forwarded_addresses() {
    let recipe = recipe(&[("main.py", "app = FastAPI()")]);
    assert!(!recipe.dockerfile.to_lowercase().contains("forwarded"));
}
