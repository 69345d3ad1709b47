//! The short help of `prismctl`. With its description and usage, a page has at most 24 lines.

use super::ShortHelp;

pub(crate) const PRISMCTL: &[ShortHelp] = &[
    ShortHelp {
        path: "",
        body: "\
Examples:
  prismctl run train.py
  prismctl deploy --with postgres

Common commands:
  run                   Run a script, job, sweep or pipeline; needs no server
  deploy                Build and run a directory, and print its URL
  apply, example        Start the work that a file defines, or create an example
  ls, get               List work of every kind, or show its details
  logs, exec            Read the output of work, or run a command in it
  stop, start, restart  Stop work, start it again, or do both
  rollback, rm          Return to an earlier revision, or remove work
  job, sweep, pipeline  Manage batch work
  service, stack        Manage long-running services and Compose stacks
  agent, sandbox        Manage durable agents and sandboxes
  open                  Open the dashboard in a browser
  doctor, version       Check this machine's setup, or print the versions",
    },
    ShortHelp {
        path: "run",
        body: "\
Examples:
  prismctl run sweep.yaml
  prismctl run --file data.csv --memory 4Gi fit.py data.csv
  prismctl run --map urls.txt --network internet -- curl -sI {item}

Common options:
      --file <PATH>       Upload this file or directory
      --project <DIR>     Run in a copy of this directory
  -e, --env <NAME=VALUE>  Set an environment variable
      --image <IMAGE>     Run in this container image [default: host]
      --cpu <CPU>         CPUs per task, such as 2 or 500m
      --memory <MEMORY>   Memory per task, such as 4Gi [default: 256Mi]
      --network <WHERE>   Allow connections to `internet` or to these hosts
      --map <FILE>        Run one task per line; {item} expands to the line
      --outputs <PATH>    Save this file or directory from each task
      --local             Run on this machine even if a server is configured",
    },
    ShortHelp {
        path: "deploy",
        body: "\
Examples:
  prismctl deploy
  prismctl deploy shop --with postgres --route https://shop.example

Common options:
      --name <NAME>        Name of the app [default: the directory's]
      --with <SERVER>      Add `postgres` or `redis`, and pass its URL
      --volume <PATH>      Keep this directory or file across deploys
  -e, --env <NAME=VALUE>   Set an environment variable
      --env-file <FILE>    Set the variables of this file
      --secret <NAME>      Expose this secret as an environment variable
      --route <HOST>       Serve this host name; https://HOST adds a certificate
      --network <WHERE>    Allow connections to `internet` or to these hosts
      --command <COMMAND>  Start the server with this shell command
      --memory <MEMORY>    Memory per instance [default: a limit of 512Mi]
      --git <URL[#REF]>    Build this repository instead of a directory",
    },
    ShortHelp {
        path: "apply",
        body: "\
Examples:
  prismctl apply web.yaml
  prismctl apply sweep.yaml --wait
  prismctl apply compose.yaml --detach

Common options:
  -w, --wait               Wait for a job, sweep, pipeline or agent to finish
  -d, --detach             Return as soon as the server has accepted the file
      --time-limit <TIME>  Stop waiting after this time, such as 5m
      --namespace <NAME>   Use this namespace",
    },
    ShortHelp {
        path: "ls",
        body: "\
Examples:
  prismctl ls
  prismctl ls workload agent --watch

Common options:
  -a, --all                Include finished sandboxes and builds
  -l, --label <KEY=VALUE>  Filter by label
  -w, --watch              Refresh the output until interrupted
      --limit <N>          Show at most N items of each kind [default: 100]
  -o, --output <FORMAT>    Print a table, json, yaml, ndjson or csv
      --namespace <NAME>   Use this namespace",
    },
    ShortHelp {
        path: "get",
        body: "\
Examples:
  prismctl get web
  prismctl get job/train -o json

Common options:
  -w, --watch             Refresh the output until interrupted
  -o, --output <FORMAT>   Print a table, json or yaml
      --namespace <NAME>  Use this namespace

If several kinds of work have the same name, write KIND/NAME.",
    },
    ShortHelp {
        path: "stop",
        body: "\
Examples:
  prismctl stop shop
  prismctl stop job/train shop/worker --yes

Common options:
  -y, --yes                Cancel running tasks without asking
  -d, --detach             Return as soon as the server has accepted the change
      --time-limit <TIME>  Stop waiting after this time, such as 10m

Services and sandboxes keep their files, and agents and schedules are paused.
Jobs, sweeps, pipelines and builds are cancelled; a terminal asks first.",
    },
    ShortHelp {
        path: "start",
        body: "\
Examples:
  prismctl start shop
  prismctl start job/train chat/ada

Common options:
  -d, --detach             Return as soon as the server has accepted the change
      --time-limit <TIME>  Stop waiting after this time, such as 10m

Paused work resumes, and a finished job or sweep runs its failed and cancelled
tasks again. To start new work, use `run`, `deploy` or `apply`.",
    },
    ShortHelp {
        path: "restart",
        body: "\
Examples:
  prismctl restart shop
  prismctl restart stack/blog/web

Common options:
      --accept-data-loss   Proceed even if the change deletes stored data
  -d, --detach             Return as soon as the server has accepted the change
      --time-limit <TIME>  Stop waiting after this time, such as 10m

Apps and workloads get new instances, which keep only their volumes. Stacks and
sandboxes keep all files.",
    },
    ShortHelp {
        path: "rollback",
        body: "\
Examples:
  prismctl rollback shop
  prismctl rollback type/chat --to 2

Common options:
      --to <N>             Revision or version [default: the last good one]
      --accept-data-loss   Proceed even if the change deletes stored data
  -d, --detach             Return as soon as the server has accepted the change
      --time-limit <TIME>  Stop waiting after this time, such as 10m

A rollback restores code and settings, but no data.",
    },
    ShortHelp {
        path: "rm",
        body: "\
Examples:
  prismctl rm train box
  prismctl rm shop --volumes

Common options:
      --volumes            Also delete the volumes, with their data
      --accept-data-loss   Proceed even if the change deletes stored data
  -d, --detach             Return as soon as the server has accepted the change
      --time-limit <TIME>  Stop waiting after this time, such as 10m

Services, sandboxes and agents are stopped first. A job, sweep or pipeline must
have finished, so `stop` it before you remove it.",
    },
    ShortHelp {
        path: "stack rollback",
        body: "\
Examples:
  prismctl stack rollback
  prismctl stack rollback -p shop web

Common options:
  -p, --project-name <NAME>  Stack name [default: that of the Compose project]
      --accept-data-loss     Proceed even if the change deletes stored data
  -d, --detach               Return once the server has accepted the change

Added and removed services, replica counts and data stay as they are.",
    },
    ShortHelp {
        path: "logs",
        body: "\
Examples:
  prismctl logs web --follow --tail 10
  prismctl logs shop/db --since 1h --grep ERROR
  prismctl logs job/train --task 3

Common options:
  -f, --follow          Keep printing until the work finishes or is removed
  -n, --tail <N>        Start with the last N lines [default: all]
      --grep <PATTERN>  Print only lines that match this regular expression
      --since <TIME>    Print lines from this time on, such as 10m
  -t, --timestamps      Start each line with its time, in UTC
      --slot <N>        Select this replica of a workload, counted from 0
      --task <INDEX>    Select this task of a job or sweep",
    },
    ShortHelp {
        path: "exec",
        body: "\
Examples:
  prismctl exec -it web -- sh
  prismctl exec job/train --task 3 -- nvidia-smi

Common options:
  -i, --stdin             Forward standard input to the command
  -t, --tty               Allocate a pseudo-terminal
  -u, --user <USER>       Run as this user
  -e, --env <NAME=VALUE>  Set an environment variable
  -w, --cwd <DIR>         Start in this directory
      --slot <N>          Select this replica of a workload, counted from 0
      --task <INDEX>      Select this task of a job or sweep",
    },
    ShortHelp {
        path: "job submit",
        body: "\
Examples:
  prismctl job submit job.yaml --wait
  prismctl job submit --array 100 -- echo {index}

Common options:
      --name <NAME>       Name of the job
  -w, --wait              Wait for the job to finish
      --array <N>         Run N tasks; {index} expands to the task's number
      --map <FILE>        Run one task per line; {item} expands to the line
      --file <PATH>       Upload this file or directory
  -e, --env <NAME=VALUE>  Set an environment variable
      --image <IMAGE>     Run in this container image [default: host]
      --cpu <CPU>         CPUs per task, such as 2 or 500m
      --memory <MEMORY>   Memory per task, such as 4Gi [default: 256Mi]
      --retries <N>       Retry a failed task this many times",
    },
    ShortHelp {
        path: "agent run",
        body: "\
Examples:
  prismctl agent run agent.yaml --input @tides.json
  prismctl agent run research --project . --rights '{}' -- python3 agent.py

Common options:
      --input <VALUE>         Input of the agent: JSON, plain text or @FILE
  -d, --detach                Return as soon as the agent exists
      --project <DIR>         Run in a copy of this directory
      --python <ENV>          Python environment [default: the active one]
      --secret <NAME>         Expose this secret as an environment variable
      --network <WHERE>       Allow connections to `internet` or to these hosts
      --model-api <PROVIDER>  Allow calls to openai, anthropic or gemini
      --max-model-usd <N>     Limit the cost of model calls, in US dollars
      --rights <JSON>         Limit the agent's rights [default: your token's]",
    },
    ShortHelp {
        path: "agent deploy",
        body: "\
Examples:
  prismctl agent deploy chat --project . --rights '{}' -- python3 chat.py
  prismctl agent send chat/ada hello --wait

Common options:
      --project <DIR>         Run in a copy of this directory
      --python <ENV>          Python environment [default: the active one]
      --secret <NAME>         Expose this secret as an environment variable
      --network <WHERE>       Allow connections to `internet` or to these hosts
      --model-api <PROVIDER>  Allow calls to openai, anthropic or gemini
      --max-model-usd <N>     Limit each agent's model calls, in US dollars
      --rights <JSON>         Limit the agents' rights [default: your token's]
      --dry-run               Show what would change, without deploying

Each deploy replaces the program and all settings, so repeat the flags.",
    },
    ShortHelp {
        path: "sandbox create",
        body: "\
Examples:
  prismctl sandbox create --name box --lifetime 2h
  prismctl exec -it box -- bash

Common options:
      --name <NAME>       Name of the sandbox
      --image <IMAGE>     Run in this container image [default: host]
      --snapshot <ID>     Start from this snapshot, by ID or name
      --lifetime <TIME>   Stop after this time, such as 30m [default: no limit]
      --cpu <CPU>         CPU limit, such as 2 or 500m
      --memory <MEMORY>   Memory limit, such as 1Gi [default: 256Mi]
  -e, --env <NAME=VALUE>  Set an environment variable
      --network <WHERE>   Allow connections to `internet` or to these hosts
      --publish <PORT>    Publish this TCP port on the node",
    },
];
