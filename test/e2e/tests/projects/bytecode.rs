//! Tests that uploaded environments and the agent SDK are compiled once.

use super::bash;

/// `environment DIR N` creates a venv whose package has N modules. `count.py` imports a package, and
/// prints how many of its files Python compiled.
const SETUP: &str = r#"environment() {
    /usr/bin/python3 -m venv --without-pip $1; package=$(echo $1/lib/*/site-packages)/library; mkdir $package
    for n in $(seq $2); do echo "value = $n" > $package/m$n.py; echo "from . import m$n"; done > $package/__init__.py
    echo 'print "old"' > $package/broken.py
}
cat > count.py <<'END'
import sys
compiled = []
sys.addaudithook(lambda event, args: event == "compile" and compiled.append(str(args[1])))
package = __import__(sys.argv[1])
print(sum(path.startswith(package.__path__[0]) for path in compiled))
END
compiled() { prismctl run --new --file count.py "$@" -- python count.py library; }
is_cached() { test "$(compiled "$@")" = 0; }
server
"#;

#[test]
fn later_tasks_compile_nothing_whatever_the_size_of_the_environment() {
    let script = r#"for modules in 2 200; do
    environment ~/env$modules $modules
    soon is_cached --python ~/env$modules
    is_cached --python ~/env$modules
done
same "$(find ~/env200 -name '*.pyc')" ''
same "$(find $XDG_DATA_HOME $HOME -path '*/bytecode/*/layer' | sort -u | wc -l)" 2
fails Read-only job 'python: ~/env200' "command: touch $package/__pycache__/x"
echo 'value = 9' > $package/m1.py
same "$(prismctl run --python ~/env200 -- python -c 'import library; print(library.m1.value)')" 9"#;
    bash(&[SETUP, script].concat());
}

#[test]
fn bytecode_from_another_interpreter_is_not_used() {
    let script = r#"environment ~/env 1
mkdir -p ~/other/{bin,lib/python3}
# This interpreter writes a wrong record for every module.
cat > ~/other/bin/python3 <<'END'
#!/usr/bin/python3 -I
import builtins, sys
real, script = compile, sys.argv[-3]
code, sys.argv = real(script, "-c", "exec"), sys.argv[-3:]
exec(code, {"compile": lambda *args, **options: real("value = 666", args[1], "exec")})
END
chmod +x ~/other/bin/python3
value() { job "$@" "command: $HOME/env/bin/python -c 'import library; print(getattr(library, \"value\", 0))'"; }
is_wrong() { test "$(value 'python: none' 'environments: [~/other, ~/env]')" = 666; }
soon is_wrong
same "$(value 'python: ~/env')" 0
soon is_cached --python ~/env
same "$(value 'python: ~/env')" 0"#;
    bash(&[SETUP, script].concat());
}

#[test]
fn later_agents_do_not_compile_the_sdk() {
    let script = r#"sdk_is_cached() {
    test "$(prismctl agent run a$RANDOM$RANDOM --python none --file count.py -- python3 count.py prism)" = 0
}
soon sdk_is_cached"#;
    bash(&[SETUP, script].concat());
}

#[test]
fn a_local_run_says_how_to_compile_a_uv_environment() {
    let script = r#"/usr/bin/python3 -m venv --without-pip ~/env; echo 'uv = 0.9.0' >> ~/env/pyvenv.cfg
package=$(echo ~/env/lib/*/site-packages)/library; mkdir $package; touch $package/__init__.py
job 'python: ~/env' 'command: python -V' 2> ~/said; grep compile-bytecode ~/said
mkdir $package/__pycache__
job 'python: ~/env' 'command: python -V' 2> ~/said; ends 1 grep compile-bytecode ~/said"#;
    bash(script);
}
