// Refuses the adoptions that would lose an actor's own work, by the rules of `crates/core/agents`.

import { createHash } from "node:crypto";
import { lstatSync, readFileSync, readdirSync, readlinkSync } from "node:fs";

import { isFinished } from "../wire.ts";
import { type ActionFields, type AgentRecord, type Outcome, Refusal, type StepRecord } from "./records.ts";
import type { World } from "./world.ts";

const CONFLICT = "adoption_conflict";

/** Returns a digest of a directory's names, modes and contents. */
export function filesDigest(directory: string): string {
  const hash = createHash("sha256");
  for (const name of readdirSync(directory).toSorted()) {
    const path = `${directory}/${name}`;
    const stats = lstatSync(path);
    const content = stats.isDirectory() ? filesDigest(path) : stats.isSymbolicLink() ? readlinkSync(path) : readFileSync(path);
    hash.update(JSON.stringify([name, stats.mode, content.length])).update(content);
  }
  return hash.digest("hex");
}

/** Performs an `adopt` action. */
export function adoptFork(world: World, agent: AgentRecord, action: ActionFields, step: StepRecord): null {
  const [fork, { state = false, overwrite_files: overwritesFiles = false }] = [world.find(action.fork), action];
  if (!agent.turnForks.includes(fork)) throw new Refusal("wrong_state", `${fork.name} is no fork of the open turn of ${agent.name}`);
  checkSettled(fork);
  if (!overwritesFiles) {
    checkUnchanged(agent, fork);
    checkNoWriter(agent, step);
  }
  agent.adoption = { fork, state, overwritesFiles };
  return null;
}

/** Refuses to complete a turn whose adoption has become impossible, or would lose its work. */
export function checkAdoption(agent: AgentRecord, changedState: boolean): void {
  if (!agent.adoption) return;
  const { fork, state, overwritesFiles } = agent.adoption;
  checkSettled(fork);
  if (state && changedState) {
    const problem = `agent ${agent.name} has changed its state in this turn, and adopting the state of ${fork.name} would lose the change`;
    throw new Refusal(CONFLICT, `${problem}; make it in the fork, or pass \`state: false\``);
  }
  if (!overwritesFiles) checkUnchanged(agent, fork);
}

/** Returns the failure of a new step that would use the files which an adoption is about to replace. */
export function refusalAfterAdoption({ adoption, turnStep }: AgentRecord, step: StepRecord): Outcome | undefined {
  const isInTurn = turnStep && step.name.startsWith(turnStep.name.slice(0, turnStep.name.lastIndexOf("/") + 1));
  if (!adoption || !isInTurn || step.request.cleanup || !(step.kind === "fork" || mayWrite(step))) return undefined;
  const problem = `step ${step.name} cannot follow \`adopt\`, because the fork's files arrive only when the turn ends`;
  const elsewhere = "run it in the fork or in a later turn, or declare `writes: false` if it uses no files";
  return { error: { code: CONFLICT, message: `${problem}; ${step.kind === "fork" ? "fork in a later turn" : elsewhere}` } };
}

function mayWrite({ kind, request }: StepRecord): boolean {
  return (kind === "local" || kind === "command") && request.writes !== false;
}

function checkNoWriter({ steps }: AgentRecord, adopt: StepRecord): void {
  const writer = steps.values().find((step) => mayWrite(step) && !isFinished(step) && !adopt.name.startsWith(`${step.name}/`));
  if (!writer) return;
  const problem = `step ${writer.name} may still write files, which the fork's would replace`;
  throw new Refusal(CONFLICT, `${problem}; wait for it before \`adopt\`, or declare \`writes: false\``);
}

function checkUnchanged({ name, saved }: AgentRecord, fork: AgentRecord): void {
  if (filesDigest(saved) === fork.baseFiles) return;
  const problem = `agent ${name} has changed its files since it created ${fork.name}, and adopting that fork would lose the changes`;
  throw new Refusal(CONFLICT, `${problem}; make them before \`fork\` or in the fork, or pass \`overwrite_files\` to discard them`);
}

function checkSettled({ name, state, finished, turnStep, turns }: AgentRecord): void {
  if (finished || state === "CANCELLING") throw new Refusal("wrong_state", `fork ${name} is ${state} and cannot be adopted`);
  if (turnStep?.message || turns.length === 0) {
    throw new Refusal("wrong_state", `fork ${name} cannot be adopted before it has finished its turn; wait for its reply`);
  }
}
