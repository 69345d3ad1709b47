// The TypeScript SDK for Prism's durable agents.

export type { ActionOptions, WaitOptions } from "./action.ts";
export { type Actor, type ActorDefinition, type ActorHandle, actor } from "./actors.ts";
export { type Agent, type AgentInfo, type Budget, type Child, type SpawnOptions, agent, cancel, info, join, spawn } from "./agents.ts";
export type { StepContext } from "./attempt.ts";
export { checkpoint, db, directory } from "./directory.ts";
export type { Duration } from "./duration.ts";
export { ApiError, Cancelled, PermanentError, PrismError, Stopped, UsageError, ValueError } from "./errors.ts";
export { StepCancelled, StepFailed, StepTimeout } from "./errors.ts";
export { type Fiber, cleanup, fiber, race, timeout } from "./fibers.ts";
export { type Key, type WriteOptions, deleteKey, getKey, setKey, watchKey } from "./keys.ts";
export type { ExternalOptions } from "./launch.ts";
export { type Message, call, publish, receive, reply, replyError, send, subscribe, timer, unsubscribe } from "./messages.ts";
export type { Pending } from "./pending.ts";
export { query } from "./queries.ts";
export type { Recipient } from "./recipient.ts";
export { type StepOptions, currentStep, step } from "./steps.ts";
export { patched, pin } from "./upgrades.ts";
export type { Json } from "./values.ts";
export type { Usage } from "./wire.ts";
export type { Approval, CommandOptions, CommandResult, JobResult, SweepResult } from "./work.ts";
export { approval, command, runJob, runSweep, sleep, sleepUntil } from "./work.ts";
