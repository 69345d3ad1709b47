"""A job and a sweep through the client that openapi-generator makes for `python`."""

import os
from unittest import TestCase

import openapi_client as prism

client = prism.ApiClient(prism.Configuration(host=os.environ["server"], access_token=os.environ["token"]))
jobs, sweeps = prism.JobsApi(client), prism.SweepsApi(client)


def printing(name):
    return prism.Command(["printf", '{"n": %s}', name])


assert "timeout" not in prism.SandboxSubmission.from_dict({}).to_dict()
dicts = {"outputs": {"paths": ["o"]}, "retries": {"max": 2}, "search": {"random": 2}, "volumes": [{"name": "v"}]}
assert dicts.items() <= prism.SweepSubmission(sweep="c", **dicts).to_dict().items()
with TestCase().assertRaisesRegex(ValueError, "at least 1"):
    jobs.job_list(label=[])
job = jobs.job_submit(prism.JobSubmission(job="a", command=printing("{index}"), array=2, timeout="5m"))
sweep = sweeps.sweep_submit(prism.SweepSubmission(sweep="b", command=printing("{x}"), space={"x": [7, 8]}))
print(jobs.job_get(job.id, wait="5m").status.value, *(task.result["n"] for task in jobs.job_results(job.id)))
print(sweeps.sweep_get(sweep.id, wait="5m").status.value, *(beam.result["n"] for beam in sweeps.sweep_results(sweep.id)))
