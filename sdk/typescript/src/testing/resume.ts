// Applies an operator's decision to a parked or failed agent.

import { UsageError } from "../errors.ts";
import { encode } from "../values.ts";
import { type AgentRecord, shapeOf } from "./records.ts";
import { skipTurn } from "./turns.ts";
import { type World, failure } from "./world.ts";

const EXTRA_STEPS = 1000;

/** An operator's decision, as for `prismctl agent resume`. */
export interface Decision {
  retry?: boolean;
  fail?: boolean;
  result?: unknown;
  acceptDivergence?: boolean;
  /** Gives `result` to a step that an upgrade added to old turns, instead of running it. */
  skip?: boolean;
  /** Fails an actor's open turn. */
  skipTurn?: boolean;
}

export function resume(world: World, agent: AgentRecord, decision: Decision): void {
  const { name, state } = agent;
  if (state !== "PARKED" && state !== "FAILED") throw new UsageError(`agent ${name} is ${state}, not parked or failed`);
  const choices = (["retry", "fail", "acceptDivergence", "skip", "skipTurn"] as const).filter((choice) => decision[choice]);
  if ((decision.skip || decision.skipTurn) && choices.length > 1) throw new UsageError(`give only one of ${choices.join(" and ")}`);
  const isFull = agent.steps.size >= agent.stepsMax;
  if (decision.skip) {
    if (!agent.addedStep) throw new UsageError(`agent ${name} is not parked at an added step`);
    agent.skipped.set(shapeOf(agent.addedStep), "result" in decision ? encode(decision.result, "result") : undefined);
  } else if (decision.skipTurn) {
    if (!agent.turnStep?.message) throw new UsageError(`agent ${name} has no turn in progress`);
    skipTurn(world, agent);
  } else {
    decide(world, agent, decision);
  }
  if (isFull) agent.stepsMax += EXTRA_STEPS;
  Object.assign(agent, { state: "WAITING", reason: undefined, error: undefined, cause: undefined, addedStep: undefined });
}

function decide(world: World, agent: AgentRecord, decision: Decision): void {
  if (agent.reason === "unknown_outcome" && !decision.retry && !decision.fail && !("result" in decision)) {
    throw new UsageError(`${agent.error}; resume with retry, result or fail`);
  }
  for (const step of agent.steps.values()) {
    step.skippable ||= decision.acceptDivergence === true;
    if (!step.blocked) continue;
    if ("result" in decision) world.conclude(agent, step, { result: encode(decision.result, "result") });
    else if (!decision.fail) Object.assign(step, { state: "RETRYING", usedAttempts: 0, identity: undefined, finished: undefined });
    else if (step.state !== "FAILED") world.conclude(agent, step, failure("step_failed", "an operator failed this step"));
    step.blocked = undefined;
  }
}
