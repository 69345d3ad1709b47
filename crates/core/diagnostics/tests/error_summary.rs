//! Tests error summaries for typical program output.

mod recorded;

use prism_diagnostics::error_summary::{
    error_in_output, find_error_line, summarize_error, summarize_tail,
};
use recorded::RECORDED;

/// Pairs of program output and the expected error line.
const CASES: &[(&str, &str)] = &[
    (
        "a.sh: line 3: syntax error near unexpected token `echo'\na.sh: line 3: `  echo $f'\n",
        "a.sh: line 3: syntax error near unexpected token `echo'",
    ),
    (
        "no input\na.c: In function 'main':\na.c:1:16: warning: unused variable 'x'\n    1 | int x;\n",
        "no input",
    ),
    (
        "Traceback (most recent call last):\n  File \"/work/a.py\", line 6, in <module>\n    open('x')\nFileNotFoundError: [Errno 2] No such file: 'x'\n",
        "FileNotFoundError: [Errno 2] No such file: 'x'",
    ),
    (
        "Exception in thread \"main\" java.lang.Error: a\n\tat A.main(A.java:3)\nCaused by: java.io.IOException: b\n\t... 1 more\n",
        "Caused by: java.io.IOException: b",
    ),
    (
        "/work/a.js:1\nthrow new Error('b')\n^\n\nError: b\n    at Object.<anonymous> (/work/a.js:1:7)\n\nNode.js v18.19.0\n",
        "Error: b",
    ),
    (
        "thread 'main' panicked at src/main.rs:2:5:\nboom\nnote: run with `RUST_BACKTRACE=1`\n",
        "boom",
    ),
    (
        "panic: boom\n\ngoroutine 1 [running]:\nmain.main()\n\t/work/a.go:4 +0x25\nexit status 2\n",
        "panic: boom",
    ),
    (
        "Error in f(x) : object 'x' not found\nCalls: f\nExecution halted\n",
        "Error in f(x) : object 'x' not found",
    ),
    (
        "a.c:1:5: error: unknown type name 'x'\n    1 | x y;\n      | ^\nmake: *** [Makefile:2: a] Error 1\n",
        "a.c:1:5: error: unknown type name 'x'",
    ),
    (
        "Error in fit(\"a\") : no numbers\nCalls: fit\nIn addition: Warning message:\nIn fit(\"a\") : NAs\nExecution halted\n",
        "Error in fit(\"a\") : no numbers",
    ),
    (
        "Error in `mutate()`:\nCaused by error:\n! object 'prize' not found\nBacktrace:\n  1. f()\nExecution halted\n",
        "! object 'prize' not found",
    ),
    (
        "Traceback (most recent call last):\n  File \"a.py\", line 9, in <module>\nRuntimeError: CUDA error: out of memory\nCompile with `TORCH_USE_CUDA_DSA`.\n",
        "RuntimeError: CUDA error: out of memory",
    ),
    (
        "thread 'main' panicked at src/main.rs:2:5:\nthe len is 3\nstack backtrace:\n   0: begin\n",
        "the len is 3",
    ),
    ("10%\r50%\rdisk full\n", "disk full"),
    ("  only this\n", "only this"),
    ("", ""),
    // Noise from shells.
    (
        "cut: data.csv: No such file or directory\n\nreal\t0m0.003s\nuser\t0m0.001s\nsys\t0m0.000s\n",
        "cut: data.csv: No such file or directory",
    ),
    (
        "a.sh: line 2: fit: command not found\nCommand exited with non-zero status 127\n0.00user 0.00system 0:00.00elapsed 50%CPU (0avgtext+0avgdata 1664maxresident)k\n0inputs+0outputs (0major+71minor)pagefaults 0swaps\n",
        "a.sh: line 2: fit: command not found",
    ),
    (
        "+ fit data.csv\nfit: no column \"age\"\n+ rm -rf /tmp/x\n++ date\n",
        "fit: no column \"age\"",
    ),
    ("+ false\n", "+ false"),
    (
        "Error: cannot read a.csv\nCleaning up temporary files\nremoved '/tmp/x'\nDone.\n",
        "Error: cannot read a.csv",
    ),
    (
        "ERROR:root:no rows\nINFO:root:closing the pool\n2026-01-01 10:00:00 [WARNING] 3 left\n",
        "ERROR:root:no rows",
    ),
    (
        "loading\nExiting: there is no GPU\n",
        "Exiting: there is no GPU",
    ),
    (
        "port 80 is in use\nrun.sh: line 9:  4242 Terminated              sleep 100\nTerminated\n",
        "port 80 is in use",
    ),
    (
        "reading\nrun.sh: line 3:  1234 Segmentation fault      (core dumped) ./fit\n",
        "run.sh: line 3:  1234 Segmentation fault      (core dumped) ./fit",
    ),
    // Python: ignored exceptions, and exceptions that wrap other errors.
    (
        "Traceback (most recent call last):\n  File \"a.py\", line 9, in <module>\nValueError: no rows\nException ignored in: <function Pool.__del__ at 0x7f>\nTraceback (most recent call last):\n  File \"pool.py\", line 3, in __del__\nAttributeError: 'Pool' object has no attribute 'x'\n",
        "ValueError: no rows",
    ),
    (
        "cannot open the model\nException ignored in: <_io.TextIOWrapper name='<stdout>'>\nBrokenPipeError: [Errno 32] Broken pipe\n",
        "cannot open the model",
    ),
    (
        "Traceback (most recent call last):\n  File \"train.py\", line 9, in <module>\nValueError: no rows\nTraceback (most recent call last):\n  File \"run.py\", line 3, in run\ntorch.distributed.elastic.multiprocessing.errors.ChildFailedError: \n=====\ntrain.py FAILED\n-----\n",
        "ValueError: no rows",
    ),
    (
        "  + Exception Group Traceback (most recent call last):\n  |   File \"a.py\", line 1, in <module>\n  | ExceptionGroup: two (1 sub-exception)\n  +-+---------------- 1 ----------------\n    | ValueError: no rows\n    +------------------------------------\n",
        "ValueError: no rows",
    ),
    (
        "FAILED test_a.py::test_sum - assert 3 == 4\n====== 1 failed, 2 passed in 0.03s ======\n",
        "FAILED test_a.py::test_sum - assert 3 == 4",
    ),
    // Launchers and build tools.
    (
        "make: *** No rule to make target 'b', needed by 'a'.  Stop.\n",
        "make: *** No rule to make target 'b', needed by 'a'.  Stop.",
    ),
    (
        "fit: no rows\nsrun: error: n1: task 0: Exited with exit code 1\nsrun: Terminating StepId=7.0\nslurmstepd: error: *** STEP 7.0 ON n1 CANCELLED AT 2024-01-01T00:00:00 ***\n",
        "fit: no rows",
    ),
    (
        "fit: no rows\n-------\nPrimary job  terminated normally, but 1 process returned\na non-zero exit code. Per user-direction, the job has been aborted.\n-------\n",
        "fit: no rows",
    ),
    (
        "Error: Cannot find module 'x'\nnpm ERR! code ELIFECYCLE\nnpm ERR! errno 1\nnpm ERR! Exit status 1\nnpm ERR! A complete log of this run can be found in:\nnpm ERR!     /home/ann/.npm/_logs/a.log\n",
        "Error: Cannot find module 'x'",
    ),
    (
        "npm ERR! code ENOENT\nnpm ERR! path /work/package.json\nnpm ERR! errno -2\nnpm ERR! enoent ENOENT: no such file or directory, open '/work/package.json'\nnpm ERR! A complete log of this run can be found in: /x\n",
        "enoent ENOENT: no such file or directory, open '/work/package.json'",
    ),
    (
        "[AVFilterGraph @ 0x55b4] No such filter: 'scael'\nError reinitializing filters!\nFailed to inject frame into filter network: Invalid argument\nConversion failed!\n",
        "[AVFilterGraph @ 0x55b4] No such filter: 'scael'",
    ),
    (
        "[webm @ 0x55e5] Only VP8 is supported.\nCould not write header for output file #0\nError initializing output stream 0:0 -- \nStream mapping:\n  Stream #0:0 -> #0:0 (copy)\n",
        "[webm @ 0x55e5] Only VP8 is supported.",
    ),
    // Other languages.
    (
        "Error in file(file, \"rt\") : cannot open the connection\nCalls: read.csv\nIn addition: Warning message:\nIn file(file, \"rt\") :\n  cannot open file 'a.csv': No such file or directory\nExecution halted\n",
        "cannot open file 'a.csv': No such file or directory",
    ),
    (
        "forrtl: severe (24): end-of-file during read\nImage              PC                Routine\nsim                000000000040A3BB  Unknown\n",
        "forrtl: severe (24): end-of-file during read",
    ),
    (
        "gsl: qag.c:247: ERROR: roundoff\nDefault GSL error handler invoked.\n",
        "gsl: qag.c:247: ERROR: roundoff",
    ),
    (
        "terminate called after throwing an instance of 'std::runtime_error'\n  what():  no rows\nAborted (core dumped)\n",
        "what():  no rows",
    ),
    (
        "error[E0425]: cannot find value `x` in this scope\n --> src/main.rs:2:5\n\nFor more information about this error, try `rustc --explain E0425`.\nerror: could not compile `a` (bin \"a\") due to 1 previous error\n",
        "error[E0425]: cannot find value `x` in this scope",
    ),
    (
        "a.c:1:5: error: unknown type name 'x'\na.c:9:5: warning: unused variable 'y'\n",
        "a.c:1:5: error: unknown type name 'x'",
    ),
    (
        "Fortran runtime error: End of file\n\nError termination. Backtrace:\n#0  0x7f in ???\n",
        "Fortran runtime error: End of file",
    ),
    (
        "FAILURE: Build failed with an exception.\n\n* What went wrong:\nTask 'x' not found in project ':a'.\n\n* Try:\n> Run gradlew tasks\n\nBUILD FAILED in 1s\n",
        "Task 'x' not found in project ':a'.",
    ),
];

#[test]
fn finds_the_error_line() {
    for (text, line) in CASES {
        assert_eq!(find_error_line(text), *line);
    }
}

#[test]
fn finds_the_error_line_in_recorded_output() {
    for (command, text, line) in RECORDED {
        assert_eq!(find_error_line(text), *line, "{command}");
    }
}

#[test]
fn falls_back_to_the_usage_line() {
    let stderr = "Usage: load.py FILE\n  FILE  the table\n";
    assert_eq!(find_error_line(stderr), "Usage: load.py FILE");
}

#[test]
fn includes_the_last_line_after_a_traceback() {
    let traceback =
        "Traceback (most recent call last):\n  File \"a.py\", line 2, in <module>\n    f()\n";
    for (end, expected) in [
        (
            "KeyError: 'a'\nno column 'age'\nINFO closing\n",
            "KeyError: 'a'; then: no column 'age'",
        ),
        (
            "AssertionError: \nArrays are not equal\n",
            "AssertionError: Arrays are not equal",
        ),
        ("KeyError: 'a'\nmake: *** [all] Error 1\n", "KeyError: 'a'"),
    ] {
        assert_eq!(summarize_error(&format!("{traceback}{end}")), expected);
    }
}

#[test]
fn joins_continuation_lines() {
    let r_output = "Error in read.table(file = file, header = header,  : \n  no lines available in input\nExecution halted\n";
    let expected = "Error in read.table(…): no lines available in input";
    assert_eq!(summarize_error(r_output), expected);
    assert_eq!(summarize_error("missing:\n  a.csv\n"), "missing: a.csv");
}

#[test]
fn finds_an_error_before_routine_pipeline_output() {
    for (text, expected) in [
        (
            "bash: bwa: command not found\n0+0 records in\n0+0 records out\n0 bytes copied\n",
            "bash: bwa: command not found; then: 0 bytes copied",
        ),
        (
            "[E::load] fail to locate the index\n[sort] merging from 0 files\n",
            "[E::load] fail to locate the index; then: [sort] merging from 0 files",
        ),
        // The later error is the cause.
        (
            "rm: old: No such file or directory\nfit: no rows\n",
            "fit: no rows",
        ),
    ] {
        assert_eq!(summarize_error(text), expected);
    }
}

#[test]
fn uses_stdout_if_stderr_has_no_error() {
    let noise = "tar: Removing leading `/' from member names\n";
    for (errors, output, is_used) in [
        (noise, "ERROR: the dump is empty", true),
        (noise, "epoch 3, error 0.12", false),
        ("warning: old\n", "the upload failed", true),
        ("fit: no rows\n", "ERROR: the dump is empty", false),
    ] {
        let found = error_in_output(errors, || output.to_owned()).map(|(_, line)| line);
        assert_eq!(found.as_deref() == Some(output), is_used);
    }
}

#[test]
fn skips_warnings_and_joins_multiline_r_errors() {
    for (stderr, expected) in [
        (
            "did not converge\nWarning message:\nIn f() : few rows\n",
            "did not converge",
        ),
        (
            "no fit\nWarning messages:\n1: In f() : a\n2: In g(x) :\n  b\n",
            "no fit",
        ),
        (
            "Error: Invalid design:\nn must be even\nExecution halted\n",
            "Error: Invalid design: n must be even",
        ),
        (
            "Error in dyn.load(\"a.so\") : \n  unable to load 'a.so':\n  no such file\nExecution halted\n",
            "Error in dyn.load(…): unable to load 'a.so': no such file",
        ),
    ] {
        assert_eq!(summarize_error(stderr), expected);
    }
    let warned = "a.py:2: RuntimeWarning: divide by zero\n  loss = np.log(0)\n";
    assert_eq!(
        find_error_line(warned),
        "a.py:2: RuntimeWarning: divide by zero"
    );
    let printed =
        error_in_output(warned, || "diverged at step 3\n".to_owned()).map(|(_, line)| line);
    assert_eq!(printed.as_deref(), Some("diverged at step 3"));
}

#[test]
fn reports_both_lines_if_the_cause_is_ambiguous() {
    let traceback = "Traceback (most recent call last):\n  File \"a.py\", line 1\n";
    for (stderr, expected) in [
        (
            format!("sorting 7\n{traceback}CalledProcessError: sort\n"),
            "CalledProcessError: sort; before: sorting 7",
        ),
        (
            format!("sort: cannot read\n{traceback}CalledProcessError: sort\n"),
            "sort: cannot read; then: CalledProcessError: sort",
        ),
        (
            format!("{traceback}ImportError: a\nError in f(x) :\n  no levels\nExecution halted\n"),
            "Error in f(…): no levels",
        ),
        (
            "gzip: a.gz: not gzip\nfailed at line 3\n".into(),
            "failed at line 3; before: gzip: a.gz: not gzip",
        ),
        (
            "the table is empty\nsee the log\n".into(),
            "the table is empty; then: see the log",
        ),
    ] {
        assert_eq!(summarize_error(&stderr), expected);
    }
    let (notes, added) = error_in_output("loading\n", || "diverged\n".to_owned()).unwrap();
    assert_eq!(
        summarize_tail(&format!("loading\n{added}\n"), notes),
        "loading; its output ended with: diverged"
    );
}

#[test]
fn launcher_output_does_not_hide_the_error() {
    let rule = "-".repeat(74);
    let notice = format!("{rule}\nMPI_ABORT was invoked\nYou may or may not see output\n{rule}\n");
    assert_eq!(summarize_error(&notice), "MPI_ABORT was invoked");
    for after in [&*notice, "parallel: This job failed:\nsim 7\n"] {
        assert_eq!(
            summarize_error(&format!("bad cell 7\n{after}")),
            "bad cell 7"
        );
    }
}

#[test]
fn reports_the_failed_make_target() {
    let failed = "make: *** [Makefile:3: r] Error 1";
    let ignored = "rm: cannot remove 'old': No such file or directory\nmake: [Makefile:2: r] Error 1 (ignored)";
    assert_eq!(summarize_error(&format!("{ignored}\n{failed}\n")), failed);
    let later = "converted b\n".repeat(12) + "make: Target 'all' not remade because of errors.";
    let expected = "gzip: a.gz: unexpected end of file";
    assert_eq!(
        summarize_error(&format!("{expected}\n{failed}\n{later}\n")),
        expected
    );
}

#[test]
fn reports_the_failed_test() {
    for (failed, rest) in [
        ("not ok 1 - adds", "ok 2 - handles error\n1..2\n# fail 1"),
        ("✖ adds (1.2ms)", "✔ handles error (0.1ms)\nℹ fail 1"),
        (
            "--- FAIL: TestAdd (0.00s)",
            "--- PASS: TestError (0.00s)\nFAIL",
        ),
    ] {
        assert_eq!(summarize_error(&format!("{failed}\n{rest}\n")), failed);
    }
}

#[test]
fn reports_the_error_field_of_a_json_object() {
    let text = "{\n  \"error\": \"no rows\",\n  \"rows\": 0\n}\n";
    assert_eq!(summarize_error(text), "\"error\": \"no rows\",");
}

#[test]
fn stderr_noise_does_not_hide_a_json_error() {
    let error = r#"{"error":"context too long"}"#;
    let found = error_in_output("Using device cpu\n", || error.to_owned());
    assert!(found.is_some_and(|(_, found)| found.ends_with(error)));
}

#[test]
fn reports_the_first_error_of_a_pipeline() {
    let missing = "bash: line 1: hisat2: command not found";
    for later in [
        "[main_samview] fail to read the header\nsamtools sort: failed to read header",
        "Failed to read from standard input\nFailed to read from standard input",
    ] {
        let summary = summarize_error(&format!("{missing}\n{later}\n"));
        assert!(summary.ends_with(missing), "{summary}");
    }
}

#[test]
fn help_is_not_taken_for_the_error() {
    let (usage, error) = ("Usage: tool [options]", "***** ERROR: no option -x *****");
    let help = format!("Version: 2\nSummary: Finds overlaps.\n{usage}\n  -a FILE\n");
    assert_eq!(find_error_line(&format!("{help}{error}\n")), error);
    assert_eq!(
        find_error_line(&format!("{help}Note: see the manual.\n")),
        usage
    );
}

#[test]
fn the_details_of_a_database_do_not_hide_its_error() {
    let error = "ERROR:  null value in column \"d\"";
    for end in ["", "import failed\n"] {
        let summary = summarize_error(&format!(
            "{error}\nDETAIL:  Failing row contains (4, null).\nCONTEXT:  COPY t, line 1\n{end}"
        ));
        assert!(summary.contains(error), "{summary}");
    }
}

#[test]
fn parses_a_traceback_with_process_prefixes() {
    for prefix in ["[rank0]: ", "(train pid=7) "] {
        let traceback = format!(
            "{prefix}Traceback (most recent call last):\n{prefix}  File \"t.py\", line 3\n{prefix}ValueError: labels\n"
        );
        let launcher = "failed (exitcode: 1)\nTraceback (most recent call last):\n  File \"run.py\", line 1\nChildFailedError:\n[0]:\n";
        assert_eq!(
            summarize_error(&(traceback + launcher)),
            "ValueError: labels"
        );
    }
}

#[test]
fn reports_the_message_before_a_fortran_stop() {
    let error = "cannot open mesh.dat";
    for stop in [
        "STOP 2",
        "ERROR STOP \n\nError termination. Backtrace:\n#0  0x7f in ???",
    ] {
        assert_eq!(
            summarize_error(&format!(" step 1\n {error}\n{stop}\n")),
            error
        );
        let printed =
            error_in_output(stop, || format!(" step 1\n {error}\n")).map(|(_, line)| line);
        assert_eq!(printed.as_deref(), Some(error));
    }
    assert_eq!(summarize_error("STOP 2\n"), "STOP 2");
}

#[test]
fn statistics_and_warnings_are_not_errors() {
    let noise = "Test Error: 0.25\nsummary: 0 failed\nWARNING: cache: No such file or directory\n";
    assert_eq!(
        prism_diagnostics::error_summary::find_ignored_error(noise),
        None
    );
    let error = "gzip: a.gz: unexpected end of file";
    assert_eq!(
        prism_diagnostics::error_summary::find_ignored_error(&format!("{error}\n{noise}")),
        Some(error)
    );
}

#[test]
fn the_failed_step_of_a_pipe_is_found() {
    for error in [
        "b.c:(.text+0xa): undefined reference to `f'",
        "make: *** No rule to make target 'x'.  Stop.",
        "mlr: CSV header/data length mismatch 2 != 3",
        "fatal error: runtime: cannot allocate memory",
        "Program received signal SIGFPE: Floating-point exception",
        "job.sh: line 3: 17 Bus error ./solver",
        "b/5: Command not found.",
        "iconv: illegal input sequence at position 3",
        "a.mp4: Invalid data found when processing input",
    ] {
        assert_eq!(
            prism_diagnostics::error_summary::find_ignored_error(&format!("{error}\ndone\n")),
            Some(error)
        );
    }
}

#[test]
fn trailing_checker_output_does_not_hide_the_error() {
    for (before, error, after) in [
        (
            "",
            "#   Failed test 'sum'",
            "#   at a.t line 1.\n# Looks like you failed 1 test of 1.",
        ),
        (
            "",
            "Error: /undefined in int",
            "Operand stack:\nGPL Ghostscript: Unrecoverable error",
        ),
        (
            "if [\n^-- ",
            "SC1073 (error): Couldn't parse this.",
            "For more information:\n  wiki",
        ),
    ] {
        assert_eq!(
            summarize_error(&format!("{before}{error}\n{after}\n")),
            error
        );
    }
}

#[test]
fn reports_a_warning_about_lost_results() {
    let lost = "scheduled core 2 encountered error in user code";
    let stderr = format!("Warning message:\nIn mclapply(1:8, f) :\n  {lost}\n");
    assert_eq!(
        prism_diagnostics::error_summary::find_ignored_error(&stderr),
        Some(lost)
    );
}

#[test]
fn includes_the_cause_of_a_nodejs_error() {
    let stderr = "TypeError: fetch failed\n    at x {\n  [cause]: Error: connect ECONNREFUSED\n}\n";
    assert_eq!(
        summarize_error(stderr),
        "TypeError: fetch failed: Error: connect ECONNREFUSED"
    );
}
