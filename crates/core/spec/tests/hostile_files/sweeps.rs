//! Tests invalid sweep and sandbox fields.

use super::{YAML_FILE, check};

#[test]
fn fields_of_sweeps() {
    let sweep = |line: &str| format!("sweep: a\ncommand: [x]\n{line}\n");
    for (line, expected) in SWEEP_FIELDS {
        check(&[(YAML_FILE, &sweep(line), expected)]);
    }
    check(SWEEPS);
}

const SWEEP_FIELDS: &[(&str, &[&str])] = &[
    ("spaec: {}", &["s.yaml:3:1:", "did you mean \"space\"?"]),
    (
        "space: [a]",
        &["space", "a table of parameters", "found a list"],
    ),
    ("space: {1x: [1]}", &["space.1x", "not a valid parameter"]),
    ("space: {a+b: [1]}", &["not a valid parameter"]),
    (
        "space: {lr: [1], LR: [2]}",
        &["space.LR", "differs from lr only by case"],
    ),
    (
        "space: {y: {choice: [1], when: {x: 0}}}\nsearch: {list: [{x: 0.0}]}",
        &["the same way in both"],
    ),
    ("space: {x: []}", &["space.x", "at least one value"]),
    (
        "space: {x: {log_range: [1, 9]}}",
        &["log_range", "steps: N"],
    ),
    (
        "space: {x: {uniform: [0, 1], step: 1e-9}}",
        &["space.x.step", "1 to 10000"],
    ),
    (
        "space: {x: {}}",
        &["space.x", "expected a value, a list of values"],
    ),
    (
        "space: {x: {chioce: [1]}}",
        &["s.yaml:3:13:", "did you mean \"choice\"?"],
    ),
    (
        "space: {x: {choice: [1], range: [1, 2]}}",
        &["space.x", "expected a value, a list of values"],
    ),
    ("space: {x: [{a: 1}]}", &["space.x[0]", "found a table"]),
    ("space: {x: [.nan]}", &["space.x[0]", "finite number"]),
    (
        "space: {x: [-99999999999999999999]}",
        &["space.x[0]", "64 bits"],
    ),
    (
        "early_stop: {halving: {metric: loss, rounds: 1}}\nobjective: {maximize: acc}",
        &["early_stop.halving", "direction: minimize"],
    ),
    (
        "timeout: 1h\nearly_stop: {after: 1h}",
        &["timeout", "early_stop: {after}"],
    ),
    ("space: {x: {range: [1]}}", &["space.x.range", "[from, to]"]),
    (
        "space: {x: {range: [5, 1]}}",
        &["space.x.range", "the lower bound first"],
    ),
    (
        "space: {x: {range: [1, 5, 0]}}",
        &["space.x.range[2]", "from 1 to"],
    ),
    (
        "space: {x: {range: [0.5, 1.5]}}",
        &["space.x.range[0]", "a whole number"],
    ),
    (
        "space: {x: {range: [1, 2, 3, 4]}}",
        &["4 entries; the limit is 3"],
    ),
    (
        "space: {x: {range: [1, 2], steps: 3}}",
        &["space.x.steps", "steps requires uniform"],
    ),
    (
        "space: {x: {uniform: [1, 1]}}",
        &["space.x.uniform", "the lower bound first"],
    ),
    (
        "space: {x: {uniform: [0, .inf]}}",
        &["space.x.uniform[1]", "a finite number"],
    ),
    (
        "space: {x: {uniform: [a, b]}}",
        &["space.x.uniform[0]", "found the text \"a\""],
    ),
    (
        "space: {x: {log_uniform: [0, 1]}}",
        &["space.x.log_uniform[0]", "a finite number above 0"],
    ),
    (
        "space: {x: {log_uniform: [-1, 1]}}",
        &["space.x.log_uniform[0]"],
    ),
    (
        "space: {x: {uniform: [0, 1]}}",
        &["continuous parameter x", "steps: N", "search: {random: N"],
    ),
    (
        "space: {x: {uniform: [0, 1]}}\nsearch: grid",
        &["s.yaml:4:9:", "search", "continuous parameter x"],
    ),
    (
        "space: {x: {range: [1, 2000000]}}",
        &["2000000 points; the limit is 1000000"],
    ),
    (
        "space: {x: {range: [0, 9007199254740992]}, y: {range: [0, 9007199254740992]}}",
        &["the limit is 1000000"],
    ),
    (
        "search: gird",
        &[
            "search",
            "expected grid, or {random: N, seed: S}",
            "found \"gird\"",
        ],
    ),
    (
        "search: {random: 0}",
        &["search.random", "from 1 to 1000000"],
    ),
    ("search: {random: 1000001}", &["from 1 to 1000000"]),
    ("search: {random: 3, sed: 1}", &["did you mean \"seed\"?"]),
    ("search: {random: 3, seed: -1}", &["search.seed"]),
    (
        "search: {random: 3, grid: true}",
        &["search", "expected grid, or"],
    ),
    ("search: {seed: 3}", &["search", "expected grid, or"]),
    (
        "objective: accuracy",
        &["objective", "{maximize: field}", "found the text"],
    ),
    (
        "objective: {maximise: accuracy}",
        &["s.yaml:3:13:", "did you mean \"maximize\"?"],
    ),
    (
        "objective: {maximize: a, minimize: b}",
        &["objective", "{maximize: field} or"],
    ),
    (
        "objective: {maximize: \"\"}",
        &["objective.maximize", "name of a result field"],
    ),
    (
        "early_stop: {halving: {rounds: 3}}",
        &["early_stop.halving", "\"metric\" is missing"],
    ),
    (
        "early_stop: {halving: {metric: a}}",
        &["\"rounds\" is missing"],
    ),
    (
        "early_stop: {halving: {metric: a, rounds: 0}}",
        &["early_stop.halving.rounds", "from 1 to 16"],
    ),
    (
        "early_stop: {halving: {metric: a, rounds: 2, factor: 1}}",
        &["factor", "from 2 to 16"],
    ),
    ("early_stop: {halfing: {}}", &["did you mean \"halving\"?"]),
    (
        "early_stop: {halving: {metric: a, rounds: 2, direction: up}}",
        &["direction", "found \"up\""],
    ),
    (
        "runners: {a: {command: [x]}}",
        &["runners", "combined with command or script"],
    ),
    ("aggregate: []", &["aggregate", "command is empty"]),
    (
        "aggregate: {}",
        &["aggregate", "expected a command or a script"],
    ),
    (
        "aggregate: {command: [x], fles: []}",
        &["did you mean \"files\"?"],
    ),
    (
        "files: [{path: params.json, content: x}]",
        &["params.json is reserved"],
    ),
    (
        "aggregate: {command: [x], files: [{path: results.json, content: x}]}",
        &["results.json is reserved"],
    ),
    ("array: 3", &["unknown field \"array\""]),
];

const SWEEPS: &[(&str, &str, &[&str])] = &[
    (YAML_FILE, "sweep: a\n", &["expected a command or a script"]),
    (
        YAML_FILE,
        "sweep: a\nrunners: {}\n",
        &["runners", "0 runners; expected 1"],
    ),
    (
        YAML_FILE,
        "sweep: a\nrunners: [a]\n",
        &["runners", "a table of runners"],
    ),
    (
        YAML_FILE,
        "sweep: a\nrunners: {\"a b\": {command: [x]}}\n",
        &["not a valid runner"],
    ),
    (
        YAML_FILE,
        "sweep: a\nrunners: {b: {}}\n",
        &[
            "s.yaml:2:14:",
            "runners.b",
            "expected a command or a script",
        ],
    ),
    (
        YAML_FILE,
        "sweep: a\nrunners: {b: {comand: [x]}}\n",
        &["runners.b", "did you mean \"command\"?"],
    ),
    (
        YAML_FILE,
        "sweep: a\ncommand: [x, \"{rl}\"]\nspace: {lr: [1]}\n",
        &["{rl}", "did you mean {lr}?"],
    ),
    (
        YAML_FILE,
        "sweep: a\ncommand: [x]\nspace: {p: {range: [1, 1000000]}}\nrunners: {}\n",
        &["combined with command"],
    ),
    (
        YAML_FILE,
        "sweep: a\nspace: {p: {range: [1, 1000000]}}\nrunners: {a: {command: [x]}, b: {command: [x]}, c: {command: [x]}, d: {command: [x]}, e: {command: [x]}, f: {command: [x]}, g: {command: [x]}, h: {command: [x]}, i: {command: [x]}, j: {command: [x]}}\n",
        &["1000000 points for each of 10 runners; a sweep can have at most 10000000"],
    ),
];

#[test]
fn fields_of_sandboxes() {
    check(&[
        (YAML_FILE, "sandbox: Box\n", &["sandbox", "is not a name"]),
        (YAML_FILE, "sandbox: a\nname: b\n", &["set twice"]),
        (
            YAML_FILE,
            "sandbox: a\nsnapshot: ../x\n",
            &["snapshot", "is not a snapshot"],
        ),
        (
            YAML_FILE,
            "sandbox: a\ntimeout: soon\n",
            &["timeout", "is not a duration"],
        ),
        (
            YAML_FILE,
            "sandbox: a\ncommand: [x]\n",
            &["s.yaml:2:1:", "unknown field \"command\""],
        ),
        (
            YAML_FILE,
            "sandbox: a\nresources: {cpu: 5000}\n",
            &["resources.cpu", "up to 4096 cores"],
        ),
    ]);
}
