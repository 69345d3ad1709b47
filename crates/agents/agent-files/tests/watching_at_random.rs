//! Compares every saved version with the disk, while a program changes watched trees at random.

use std::fs;
use std::path::Path;

use prism_agent_files::{AgentDirectory, RootLayout};

use crate::fixture::{Python, SavedDirectory, options};

const PROGRAM: &str = include_str!("random_writer.py");
const STEPS: usize = 60;

/// Plain directories stand in for the layers of a sandbox's root.
fn select(directory: &mut AgentDirectory, home: &Path) {
    let root = RootLayout {
        upper: home.join("upper"),
        lower: vec![home.join("lower")],
        workdir: "/work".to_owned(),
        mounts: Vec::new(),
    };
    for layer in ["upper/work", "lower/work"] {
        fs::create_dir_all(home.join(layer)).unwrap();
    }
    let ignore = vec!["ignored/".to_owned()];
    directory.select(ignore, Some(root)).unwrap();
    directory.allow_pages();
}

fn start(parent: &Path) -> SavedDirectory {
    let mut saved = SavedDirectory::within(parent);
    select(&mut saved.directory, saved.root.path());
    saved
}

fn start_writer(saved: &SavedDirectory, seed: u64) -> Python {
    saved.write("../random_writer.py", PROGRAM);
    let mut python = Python::start(saved.root.path());
    python.run("sys.dont_write_bytecode = True; import random_writer");
    python.run(&format!("writer = random_writer.Writer({seed}, map_file)"));
    python
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("PRISM_AGENT_FILE_SEEDS").map_or(2, |count| count.parse().unwrap())
}

fn check_seed(seed: u64, parent: &Path) {
    let mut saved = start(parent);
    let mut python = start_writer(&saved, seed);
    for step in 0..STEPS {
        saved.directory.enter_step();
        python.run("writer.step()");
        if step % 7 == 3 {
            drop(saved.directory.capture().unwrap());
            python.run("writer.step()");
        }
        if let Some(version) = saved.end_step() {
            let copy = options(&saved.root.path().join("copy"));
            AgentDirectory::restore(copy, Some(version), &saved.blobs).unwrap();
        }
        saved.directory.leave_steps();
        python.run("writer.compare()");
    }
}

#[test]
fn every_version_equals_the_files_on_disk() {
    let parents = ["/dev/shm".into(), std::env::temp_dir()];
    for (seed, parent) in seeds().zip(parents.iter().cycle()) {
        check_seed(seed, parent);
    }
}

/// A second `AgentDirectory` scans the same trees. Setup code and uploaded files take part.
#[test]
fn watching_and_scanning_save_the_same_versions() {
    for seed in seeds() {
        let mut saved = start(Path::new("/dev/shm"));
        let mut other = AgentDirectory::restore(options(&saved.path), None, &saved.blobs).unwrap();
        select(&mut other, saved.root.path());
        let mut python = start_writer(&saved, seed);
        python.run("writer.create_originals('lower/work')");
        for step in 0..STEPS {
            other.suspend_watching();
            for directory in [&mut saved.directory, &mut other] {
                directory.set_step(&step.to_string());
                directory.enter_step();
            }
            python.run("writer.step()");
            let watched = saved.end_step();
            std::mem::swap(&mut saved.directory, &mut other);
            assert_eq!(watched, saved.end_step(), "seed {seed}, step {step}");
            std::mem::swap(&mut saved.directory, &mut other);
            for directory in [&mut saved.directory, &mut other] {
                match step % 5 {
                    4 => directory.leave_steps_to_background(),
                    _ => directory.leave_steps(),
                }
            }
            if step % 3 == 1 {
                python.run("writer.step()");
            }
        }
    }
}

#[test]
fn a_step_examines_the_same_entries_beside_100_and_1000_files_in_the_working_directory() {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version = Vec::from_iter(release.split('.').map_while(|it| it.parse::<u32>().ok()));
    if version < vec![6, 6] {
        prism_test_kit::skip_optional!("overlays report opens only from Linux 6.6");
    }
    let costs = [100, 1000].map(|files| {
        let mut saved = start(Path::new("/dev/shm"));
        let repo = saved.root.path().join("upper/work/repo");
        let mut step = |names: std::ops::Range<usize>| {
            let before = saved.directory.examined_entries();
            saved.directory.enter_step();
            fs::create_dir_all(&repo).unwrap();
            for name in names {
                fs::write(repo.join(name.to_string()), before.to_string()).unwrap();
            }
            saved.end_step();
            saved.directory.leave_steps();
            saved.directory.examined_entries() - before
        };
        step(0..files);
        [step(0..0), step(0..1), step(files..files + 1)]
    });
    assert_eq!(costs, [[0, 2, 4]; 2]);
}
