//! Tests invalid job fields.

use super::{YAML_FILE, check};

#[test]
fn fields_of_jobs() {
    let job = |line: &str| format!("job: a\ncommand: [x]\n{line}\n");
    for (line, expected) in JOB_FIELDS {
        check(&[(YAML_FILE, &job(line), expected)]);
    }
    check(JOBS);
}

const JOB_FIELDS: &[(&str, &[&str])] = &[
    (
        "retires: 2",
        &[
            "s.yaml:3:1:",
            "unknown field \"retires\"; did you mean \"retries\"?",
        ],
    ),
    (
        "colour: red",
        &[
            "s.yaml:3:1:",
            "unknown field \"colour\"; expected one of job, namespace",
        ],
    ),
    ("space: {}", &["unknown field \"space\""]),
    (
        "retries: two",
        &[
            "s.yaml:3:10:",
            "retries",
            "a whole number from 0 to 100",
            "found the text \"two\"",
        ],
    ),
    (
        "retries: 101",
        &["a whole number from 0 to 100, found the number 101"],
    ),
    ("retries: -1", &["a whole number from 0 to 100"]),
    ("retries: 1.5", &["a whole number from 0 to 100"]),
    (
        "retries: 99999999999999999999999999999999999999999999",
        &["retries", "whole number"],
    ),
    ("retries: .inf", &["whole number"]),
    ("retries: {initial: 1s}", &["retries", "\"max\" is missing"]),
    (
        "retries: {max: 2, jiter: 1}",
        &["s.yaml:3:19:", "did you mean \"jitter\""],
    ),
    (
        "backoff: {factor: .nan}",
        &["backoff.factor", "a number from 1 to 10"],
    ),
    (
        "backoff: {factor: 1e400}",
        &["backoff.factor", "a number from 1 to 10"],
    ),
    (
        "backoff: {initial: 10s, max: 1s}",
        &["backoff.max", "shorter than the initial delay"],
    ),
    ("array: 0", &["s.yaml:3:8:", "array", "from 1 to 10000000"]),
    ("array: 10000001", &["from 1 to 10000000"]),
    ("array: [3]", &["found a list"]),
    (
        "array: 2\nmap: x.txt",
        &["only one of array, tasks and map"],
    ),
    ("tasks: []", &["tasks", "at least one task"]),
    (
        "tasks: [{comand: [y]}]",
        &["s.yaml:3:10:", "tasks[0]", "did you mean \"command\"?"],
    ),
    (
        "tasks:\n  - name: one\n  - name: Two!",
        &["s.yaml:5:11:", "tasks[1].name", "is not a name"],
    ),
    (
        "tasks: [{env: {A: [1]}}]",
        &["tasks[0].env.A", "found a list"],
    ),
    ("map: /etc/passwd", &["s.yaml:3:6:", "map", "is absolute"]),
    ("map: ../../x", &["outside its directory"]),
    ("map: {file: a, lines: [b]}", &["map", "file and lines"]),
    ("map: {lines: []}", &["map.lines", "at least one"]),
    ("map: {line: [a]}", &["did you mean \"lines\""]),
    (
        "map: 7",
        &[
            "a path, {file: path} or {lines: [...]}",
            "found the number 7",
        ],
    ),
    ("map: {lines: [[1]]}", &["map.lines[0]", "found a list"]),
    ("namespace: Team A", &["namespace", "is not a name"]),
    ("group: ../x", &["group", "is not a name"]),
    ("task: [a]", &["task", "a sentence", "found a list"]),
    (
        "env: [A=1]",
        &["env", "a table of variables", "found a list"],
    ),
    (
        "env: {1A: x}",
        &["s.yaml:3:11:", "\"1A\" is not a valid variable name"],
    ),
    ("env: {\"A=B\": x}", &["is not a valid variable name"]),
    ("env: {\"\": x}", &["is not a valid variable name"]),
    (
        "env: {PRISM_TASK_INDEX: 3}",
        &["env.PRISM_TASK_INDEX", "reserved"],
    ),
    ("env: {A: {b: c}}", &["env.A", "found a table"]),
    ("files: train.py", &["files", "a list of files"]),
    (
        "files: [../secrets]",
        &["files[0]", "outside its directory"],
    ),
    ("files: [/etc/shadow]", &["files[0]", "is absolute"]),
    ("files: [\"a\\nb\"]", &["files[0]", "control character"]),
    ("files: [{mode: 755}]", &["files[0]", "\"path\" is missing"]),
    ("files: [{path: a, mode: 888}]", &["files[0].mode", "octal"]),
    (
        "files: [{path: a, mode: 4755}]",
        &["files[0].mode", "octal"],
    ),
    (
        "files: [{path: a, content: [1]}]",
        &["files[0].content", "found a list"],
    ),
    (
        "files: [{path: a, content_base64: \"%%\"}]",
        &["content_base64", "invalid base64"],
    ),
    (
        "files: [{path: a, content: b, content_base64: Yg==}]",
        &["content and content_base64"],
    ),
    (
        "files: [{path: a, content: x}, {path: ./a, content: y}]",
        &["\"a\" is given twice"],
    ),
    (
        "files: [{path: a, content: x}, {path: a/b, content: y}]",
        &["both a file and the directory"],
    ),
    ("image: ../../etc", &["image", "is not an image"]),
    ("image: \"a b\"", &["is not an image"]),
    (
        "isolation: vm",
        &[
            "isolation",
            "expected sandbox, microvm or none, found \"vm\"",
        ],
    ),
    (
        "resources: 2",
        &["resources", "a table of cpu, memory, disk and gpu"],
    ),
    (
        "resources: {cpu: fast}",
        &["s.yaml:3:18:", "resources.cpu", "is not an amount of cpu"],
    ),
    (
        "resources: {cpu: -1}",
        &["resources.cpu", "is not an amount of cpu"],
    ),
    ("resources: {cpu: 0}", &["resources.cpu", "at least 1m"]),
    ("resources: {cpu: .inf}", &["is not an amount of cpu"]),
    (
        "resources: {memory: 99999999Ti}",
        &["resources.memory", "is not a size"],
    ),
    (
        "resources: {memory: 1}",
        &["resources.memory", "at least 1Mi"],
    ),
    ("resources: {tpu: 1}", &["unknown field \"tpu\""]),
    ("pids: 0", &["pids", "a whole number from 1"]),
    ("timeout: 5 minutes", &["timeout", "is not a duration"]),
    ("timeout: -5s", &["timeout", "is not a duration"]),
    ("concurrency: 0", &["concurrency", "from 1 to"]),
    ("priority: 101", &["priority", "from -100 to 100"]),
    ("max_failures: -1", &["max_failures", "from 0 to"]),
    (
        "single_instance: maybe",
        &["single_instance", "true or false"],
    ),
    (
        "single_instance: true\nisolation: none",
        &["single_instance", "isolation: none"],
    ),
    ("after: [\"\"]", &["after[0]", "is not a name"]),
    ("after: {a: b}", &["after", "found a table"]),
    ("labels: {\"a b\": c}", &["labels.a b", "not a valid label"]),
    ("labels: {a: [b]}", &["labels.a", "found a list"]),
];

const JOBS: &[(&str, &str, &[&str])] = &[
    (YAML_FILE, "job: a\n", &["expected a command or a script"]),
    (
        YAML_FILE,
        "job: A B\ncommand: [x]\n",
        &["s.yaml:1:6:", "job", "is not a name"],
    ),
    (YAML_FILE, "job:\ncommand: [x]\n", &["\"job\" is missing"]),
    (
        YAML_FILE,
        "job: [a]\ncommand: [x]\n",
        &["job", "found a list"],
    ),
    (
        YAML_FILE,
        "job: a\ncommand: []\n",
        &["s.yaml:2:10:", "command", "command is empty"],
    ),
    (
        YAML_FILE,
        "job: a\ncommand: \"  \"\n",
        &["command is empty"],
    ),
    (
        YAML_FILE,
        "job: a\ncommand: [x, [y]]\n",
        &["s.yaml:2:14:", "command[1]", "found a list"],
    ),
    (
        YAML_FILE,
        "job: a\ncommand: {a: b}\n",
        &["command", "found a table"],
    ),
    (
        YAML_FILE,
        "job: a\nscript: {path: run, content: hello}\n",
        &["script", "how to run \"run\""],
    ),
    (
        YAML_FILE,
        "job: a\nscript: run.sh\n",
        &["script", "\"run.sh\" was not read"],
    ),
    (
        YAML_FILE,
        "job: a\ntasks: [{name: b}]\n",
        &["tasks[0]", "\"command\" is missing"],
    ),
];
