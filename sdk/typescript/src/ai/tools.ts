// Turns each call of a tool into a step.

import type { Attempt } from "../attempt.ts";
import { ApiError, Cancelled, PermanentError, StepCancelled, StepFailed, UsageError, ValueError, ignore } from "../errors.ts";
import { type Scope, currentScope } from "../scope.ts";
import { type StepOptions, recorder } from "../steps.ts";
import { digest, encode } from "../values.ts";
import { rebuilt } from "./failures.ts";
import { toolAttempts } from "./hosted.ts";
import type { Run } from "./run.ts";

const POLICY = Symbol.for("prism.toolPolicy");
// These concern the program, so the model must not answer as if the tool had merely failed.
const FATAL = [ApiError, Cancelled, PermanentError, StepCancelled, UsageError, ValueError];

interface ExecutionOptions {
  toolCallId: string;
  abortSignal?: AbortSignal;
}

type Execute = (input: unknown, options: ExecutionOptions) => unknown;

interface Tool {
  execute?: Execute;
  toModelOutput?: unknown;
  [POLICY]?: StepOptions | false;
}

/**
 * Returns a copy of a tool whose step has these options. Without them, a tool gets one attempt, and a crash during it
 * parks the agent. With `false` the tool is no step: it can wait for an approval or change an actor's state, and must
 * put its effects in steps of its own. The policy of a provider's MCP tool decides whether requests that offer it are repeated.
 */
export function withPolicy<T extends object>(tool: T, policy: StepOptions | false): T {
  return { ...tool, [POLICY]: policy };
}

export function durableTools(run: Run, tools: Record<string, Tool | undefined>): Record<string, Tool | undefined> {
  const wrapped = Object.entries(tools).map(([name, tool]) => {
    if (tool?.[POLICY]) run.toolPolicies.set(name, tool[POLICY]);
    if (tool?.toModelOutput) run.filteredTools.add(name);
    if (typeof tool?.execute !== "function") return [name, tool];
    const [execute, policy = {}] = [tool.execute.bind(tool), tool[POLICY]];
    const call = policy ? inStep(run, name, tool, execute, policy) : inFiber(run, name, execute);
    const guarded: Execute = async (input, options) => {
      run.throwIfFailed();
      try {
        return await run.toolCall({ tool: name, id: options.toolCallId, input: jsonOf(input) ?? "" }, () => call(input, options));
      } catch (error) {
        const kind = error instanceof StepFailed ? error.kind : undefined;
        if (FATAL.some((type) => error instanceof type || kind === type.name)) run.failure ??= { error };
        throw error instanceof StepFailed ? rebuilt(error) : error;
      }
    };
    return [name, { ...tool, execute: guarded }];
  });
  return Object.fromEntries(wrapped) as Record<string, Tool>;
}

function inFiber({ scope }: Run, name: string, execute: Execute): Execute {
  return (input, options) => scope.child(scope.identify(name, digest(options.toolCallId)).name).enter(() => last(execute(input, options)));
}

function inStep({ scope }: Run, name: string, tool: Tool, execute: Execute, policy: StepOptions): Execute {
  const record = recorder(name, { ...policy, maxAttempts: toolAttempts(policy), onExhausted: policy.onExhausted ?? "raise" });
  // The ID comes from a recorded response. The input may have defaults that differ in a replay.
  return (input, options) =>
    record(scope, { input: digest(options.toolCallId), preview: () => jsonOf(input) ?? "", code: tool.execute }, async () => {
      const { signal } = currentScope().attempt as Attempt;
      const abortSignal = options.abortSignal ? AbortSignal.any([options.abortSignal, signal]) : signal;
      const changedState = watchState(scope);
      const output = await last(execute(input, { ...options, abortSignal }));
      if (changedState()) {
        const advice = "return the change instead, or use withPolicy(tool, false)";
        throw new UsageError(`the actor's state changed during the tool ${name}, whose result a later turn may reuse; ${advice}`);
      }
      return tool.toModelOutput ? output : storable(output);
    });
}

/** Awaits an output, or the final one of a tool that yields preliminary ones. */
async function last(result: unknown): Promise<unknown> {
  if (typeof result !== "object" || result === null || !(Symbol.asyncIterator in result)) return result;
  let output;
  for await (output of result as AsyncIterable<unknown>);
  return output;
}

/** A class instance becomes the JSON that the model gets of it. */
function storable(output: unknown): unknown {
  try {
    encode(output, "result");
    return output;
  } catch (error) {
    const json = jsonOf(output);
    if (json === undefined) throw error;
    return JSON.parse(json);
  }
}

function jsonOf(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch {
    return undefined;
  }
}

/** Returns a check for whether a step has changed the actor's state. It cannot tell if other code has run meanwhile. */
function watchState({ turn, session: { dispatcher } }: Scope): () => boolean | undefined {
  if (!turn) return ignore;
  const [before, delivered] = [turn.state.fingerprint(), dispatcher.delivered];
  return () => dispatcher.delivered === delivered && turn.state.fingerprint() !== before;
}
