//! `beside-parallel`: compares `prismctl run` with GNU parallel on the "turbine" example.

use anyhow::Result;
use serde_json::{Value, json};

use crate::Scale;
use crate::host::cpus;
use crate::shell::Shell;
use crate::stats::round;

const PREPARE: &str = "prismctl example turbine; cd turbine; ln -s /opt/prism-test/venv .venv; .venv/bin/python simulate.py; .venv/bin/python train.py";
const PRISM: &str = "cd turbine; prismctl run --new sweep.yaml";
const PARALLEL: &str = "cd turbine; OMP_NUM_THREADS=1 parallel -j $(nproc) \
    'PRISM_SEED={3} .venv/bin/python train.py --lr {1} --depth {2} --out out/{#}' ::: 0.01 0.05 0.2 ::: 2 4 ::: 0 1 2";

pub fn run(scale: Scale) -> Result<Value> {
    let (shell, mut parallel, mut prism) = (Shell::new()?, Vec::new(), Vec::new());
    shell.time(PREPARE)?;
    for turn in 0..scale.pick(8, 1) {
        // Alternate which tool runs first, because the speed of a shared machine drifts.
        let mut sides = [(PARALLEL, &mut parallel), (PRISM, &mut prism)];
        sides.rotate_left(turn % 2);
        for (script, times) in sides {
            times.push(shell.time(script)?.as_secs_f64());
        }
    }
    eprintln!("parallel {parallel:.1?}, Prism {prism:.1?}");
    let mean = |times: Vec<f64>| times.iter().sum::<f64>() / times.len() as f64;
    let [parallel, prism] = [parallel, prism].map(mean);
    Ok(
        json!({"at_once": cpus(), "quick": scale.quick, "parallel_s": round(parallel), "prism_s": round(prism), "ratio": round(prism / parallel)}),
    )
}
