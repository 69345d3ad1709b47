//! Tests Node's package managers and frameworks.

use crate::{EXPRESS, assert_in_order, recipe, refusal};

#[test]
fn scripts_run_under_the_declared_package_manager() {
    for (field, package, tool) in [
        (
            r#""packageManager": "pnpm@12.1.0+sha512.a""#,
            "pnpm@12.1.0",
            "pnpm",
        ),
        (
            r#""devEngines": {"packageManager": [{"name": "pnpm", "version": "^11"}]}"#,
            "pnpm@^11",
            "pnpm",
        ),
        (
            r#""packageManager": "yarn@4.1.0""#,
            "cli-dist@4.1.0",
            "yarn",
        ),
        (
            r#""packageManager": "yarn@1.22.22""#,
            "yarn@1.22.22",
            "yarn",
        ),
    ] {
        let text = format!(r#"{{"scripts": {{"build": "tsc", "start": "serve"}}, {field}}}"#);
        assert_in_order(
            &recipe(&[("package.json", &text)]),
            &[
                package,
                &format!("RUN {tool} run build"),
                &format!("exec {tool} start"),
            ],
        );
    }
}

#[test]
fn the_lock_file_and_settings_select_the_version() {
    let current = ("pnpm-lock.yaml", "lockfileVersion: '9.0'");
    for (mut files, package) in [
        (vec![("pnpm-lock.yaml", "lockfileVersion: 5.4")], "pnpm@7"),
        (vec![("pnpm-lock.yaml", "lockfileVersion: '6.0'")], "pnpm@8"),
        (vec![current], "pnpm@9"),
        (
            vec![
                current,
                ("pnpm-workspace.yaml", "onlyBuiltDependencies: []"),
            ],
            "pnpm@10",
        ),
        (
            vec![current, ("pnpm-workspace.yaml", "allowBuilds: {}")],
            "pnpm@11",
        ),
        (vec![("yarn.lock", "# yarn lockfile v1")], "yarn@1"),
        (
            vec![("yarn.lock", "__metadata:\n  version: 6")],
            "cli-dist@3",
        ),
        (
            vec![("yarn.lock", "__metadata:\n  version: 8")],
            "cli-dist@4",
        ),
    ] {
        files.push(EXPRESS);
        assert_in_order(&recipe(&files), &[package]);
    }
}

fn package(build: &str, dependency: &str) -> String {
    format!(r#"{{"scripts": {{"build": "{build}"}}, "devDependencies": {{"{dependency}": "1"}}}}"#)
}

#[test]
fn sveltekit_follows_its_adapter() {
    let package = package("vite build", "@sveltejs/kit");
    for (config, expected) in [
        (
            "import a from '@sveltejs/adapter-node'",
            vec!["RUN npm run build", ".cjs build/index.js"],
        ),
        (
            "import a from '@sveltejs/adapter-node'; a({out: 'srv'})",
            vec![".cjs srv/index.js"],
        ),
        (
            "import a from '@sveltejs/adapter-auto'",
            vec!["GCP_BUILDPACKS=1 npm run build", ".cjs build/"],
        ),
        (
            "// '@sveltejs/adapter-auto'\nimport a from '@sveltejs/adapter-static'; a({fallback: '200.html'})",
            vec!["COPY --from=0 /app/build .", "serve.py --fallback 200.html"],
        ),
    ] {
        assert_in_order(
            &recipe(&[("package.json", &package), ("vite.config.ts", config)]),
            &expected,
        );
    }
    let config = (
        "svelte.config.js",
        "import a from '@sveltejs/adapter-vercel'",
    );
    assert!(refusal(&[("package.json", &package), config]).contains("adapter-node"));
}

#[test]
fn the_build_output_of_other_frameworks_is_found() {
    for (build, dependency, config, expected) in [
        (
            "nuxt build",
            "nuxt",
            ("a", ""),
            "exec node .output/server/index.mjs",
        ),
        (
            "astro build",
            "@astrojs/node",
            ("a", ""),
            "exec node dist/server/entry.mjs",
        ),
        (
            "next build",
            "next",
            ("next.config.ts", "{output: \"export\"}"),
            "/app/out .",
        ),
        (
            "vite build",
            "vite",
            ("vite.config.js", "{build: {outDir: 'www'}}"),
            "/app/www .",
        ),
    ] {
        assert_in_order(
            &recipe(&[("package.json", &package(build, dependency)), config]),
            &[expected],
        );
    }
}
