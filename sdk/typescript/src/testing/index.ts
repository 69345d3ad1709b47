// Tests agents without a server.

export type { Decision, OpenApproval, RecordedStep, TestAgent } from "./agent.ts";
export { AgentFailed, Stuck, Unsupported } from "./errors.ts";
export type { AgentState } from "./records.ts";
export { Runner, type RunnerOptions, type StartOptions } from "./runner.ts";
