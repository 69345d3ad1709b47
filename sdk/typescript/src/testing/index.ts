// Tests agents without a server.

export type { OpenApproval, RecordedStep, TestAgent } from "./agent.ts";
export { AgentFailed, Stuck, Unsupported } from "./errors.ts";
export { type A2AMessage, type A2AStub, InputRequired } from "./peers.ts";
export type { AgentState, RecordedTurn } from "./records.ts";
export type { Decision } from "./resume.ts";
export { Runner, type RunnerOptions, type StartOptions } from "./runner.ts";
