//! The single-machine examples from `examples/`, embedded in the binary so that they need no checkout.

use prism_api::WorkType;

/// An embedded example.
#[derive(Clone, Copy, Debug)]
pub struct Example {
    /// The name of the example and its directory.
    pub name: &'static str,
    /// The kind of work that it shows.
    pub kind: WorkType,
    /// A short description.
    pub about: &'static str,
    /// The `prismctl` subcommand that starts it.
    pub command: &'static str,
    /// The file for that subcommand.
    pub run: &'static str,
    /// A setup command to run in the example's directory first.
    pub prepare: Option<&'static str>,
    /// The names and contents of its files.
    pub files: &'static [(&'static str, &'static [u8])],
}

/// Names of files of one example, with their contents.
macro_rules! files {
    ($example:literal: $($name:literal),+) => {
        &[$(($name, include_bytes!(concat!(
            env!("CARGO_MANIFEST_DIR"), "/../../../examples/", $example, "/", $name
        )))),+]
    };
}

/// All examples, in the recommended order.
pub const ALL: &[Example] = &[
    Example {
        name: "digits",
        kind: WorkType::Sweep,
        about: "a sweep that trains 24 small neural networks on handwritten digits",
        command: "run",
        run: "sweep.yaml",
        prepare: None,
        files: files!("digits": "README.md", "bayes.yaml", "digits.csv.gz", "sweep.yaml", "train.py"),
    },
    Example {
        name: "digits-pipeline",
        kind: WorkType::Pipeline,
        about: "three stages that prepare the digits, sweep and evaluate the best trial",
        command: "run",
        run: "pipeline.yaml",
        prepare: None,
        files: files!(
            "digits-pipeline": "README.md", "digits.csv.gz", "evaluate.py", "model.py", "pipeline.yaml", "prepare.py", "train.py"
        ),
    },
    Example {
        name: "hello-job",
        kind: WorkType::Job,
        about: "a minimal job that runs one command eight times",
        command: "run",
        run: "job.yaml",
        prepare: None,
        files: files!("hello-job": "README.md", "job.yaml"),
    },
    Example {
        name: "map-job",
        kind: WorkType::Job,
        about: "one task for each line of a file",
        command: "run",
        run: "job.yaml",
        prepare: None,
        files: files!("map-job": "README.md", "count.py", "job.yaml", "lines.txt"),
    },
    Example {
        name: "runners",
        kind: WorkType::Sweep,
        about: "a sweep that compares three programs and summarises their results",
        command: "run",
        run: "sweep.yaml",
        prepare: None,
        files: files!(
            "runners": "README.md", "grid.py", "random_search.py", "sgd.py", "summarise.py", "sweep.yaml"
        ),
    },
    Example {
        name: "turbine",
        kind: WorkType::Sweep,
        about: "a project with PyPI packages, a data set and a saved model",
        command: "run",
        run: "sweep.yaml",
        prepare: Some(
            "python3 -m venv .venv && .venv/bin/pip install -r requirements.txt && .venv/bin/python simulate.py",
        ),
        files: files!(
            "turbine": ".gitignore", "README.md", "features.py", "requirements.txt", "simulate.py", "sweep.yaml", "train.py"
        ),
    },
    Example {
        name: "service",
        kind: WorkType::Workload,
        about: "a web server with a health check; needs prismd",
        command: "workload apply",
        run: "workload.yaml",
        prepare: None,
        files: files!("service": "README.md", "container.yaml", "docker.yaml", "workload.yaml"),
    },
    Example {
        name: "hello-agent",
        kind: WorkType::Agent,
        about: "a durable agent that survives a crash; needs prismd",
        command: "agent run",
        run: "agent.yaml",
        prepare: None,
        files: files!("hello-agent": "README.md", "agent.py", "agent.yaml"),
    },
    Example {
        name: "hello-sandbox",
        kind: WorkType::Sandbox,
        about: "an isolated environment for commands; needs prismd",
        command: "apply",
        run: "sandbox.yaml",
        prepare: None,
        files: files!("hello-sandbox": "README.md", "sandbox.yaml"),
    },
    Example {
        name: "nightly",
        kind: WorkType::Schedule,
        about: "a job that runs every night; needs prismd",
        command: "apply",
        run: "job.yaml",
        prepare: None,
        files: files!("nightly": "README.md", "job.yaml"),
    },
    Example {
        name: "hello-build",
        kind: WorkType::Build,
        about: "an image of a small web site; needs prismd",
        command: "build hello-build -t hello-build -f",
        run: "Dockerfile",
        prepare: None,
        files: files!("hello-build": "README.md", "Dockerfile", "index.html"),
    },
    Example {
        name: "hello-stack",
        kind: WorkType::Stack,
        about: "a Compose file with two services; needs prismd",
        command: "apply",
        run: "compose.yaml",
        prepare: None,
        files: files!("hello-stack": "README.md", "Dockerfile", "compose.yaml"),
    },
];

/// Whether a file has a shebang and should be executable.
pub fn is_program(content: &[u8]) -> bool {
    content.starts_with(b"#!")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    #[test]
    fn every_example_file_is_embedded() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../examples");
        for example in ALL {
            let embedded: BTreeMap<_, _> = example.files.iter().copied().collect();
            assert!(embedded.contains_key(example.run), "{}", example.name);
            let on_disk = std::fs::read_dir(root.join(example.name)).unwrap();
            let on_disk: Vec<_> = on_disk.map(|e| e.unwrap()).collect();
            let on_disk = on_disk.iter().filter(|e| e.file_type().unwrap().is_file());
            let mut count = 0;
            for file in on_disk {
                let (name, mode) = (file.file_name(), file.metadata().unwrap().permissions());
                let content = embedded.get(name.to_str().unwrap());
                let content = content.unwrap_or_else(|| panic!("{}: {name:?}", example.name));
                assert_eq!(is_program(content), mode.mode() & 0o100 != 0, "{name:?}");
                count += 1;
            }
            assert_eq!(count, embedded.len(), "{}", example.name);
        }
    }
}
