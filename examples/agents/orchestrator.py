"""Gives one task to three sub-agents. Each runs an experiment and keeps it in its own database."""

import json
import sys
from dataclasses import dataclass

import prism
from model import ask


@dataclass
class Finding:
    strategy: str
    rate: float
    loss: float


@dataclass
class Report:
    findings: list[Finding]
    advice: str


@prism.step(on_crash="retry")
def record(trials: list[tuple[float, float]]) -> None:
    with prism.db() as db:
        db.execute("CREATE TABLE IF NOT EXISTS trials (rate REAL, loss REAL)")
        db.executemany("INSERT INTO trials VALUES (?, ?)", trials)


@dataclass
class Runner(prism.Actor):
    strategy: str

    @prism.method
    def experiment(self, trials: int) -> Finding:
        argv = [sys.executable, "experiment.py", self.strategy, str(trials)]
        ran = prism.command(argv, on_crash="retry", socket=False)
        if ran.exit_code != 0:
            raise RuntimeError(ran.stderr)
        results = json.loads(ran.stdout)
        record(results)
        return Finding(self.strategy, *min(results, key=lambda trial: trial[1]))


@prism.agent
def orchestrate(trials: int) -> Report:
    runners = [Runner.spawn(name, {"strategy": name}) for name in ("grid", "random", "climb")]
    calls = [runner.experiment.start(trials) for runner in runners]
    findings = [call.result() for call in calls]
    return Report(findings, ask(f"Recommend a learning rate from these findings.\n{findings}"))


orchestrate.run()
