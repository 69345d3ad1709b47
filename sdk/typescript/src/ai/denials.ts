// Corrects the denial of a tool call that a failed or skipped turn has already run.
//
// The library writes a denial without calling the tool, so Prism first sees it in the next model request.
// The correction changes only that request, on which no step's name depends. No tool runs after a denial.

import type { CarriedCalls } from "../carried.ts";
import { withoutEdits } from "../edits.ts";
import type { StepOutcome } from "../wire.ts";

const HAS_RUN = "This call already ran in an earlier turn that failed. No denial can undo it.";
const MAY_HAVE_RUN = "This call may have run in an earlier turn that an operator skipped. A later denial did not undo it.";
// A large result may be the reason why the provider refused the failed turn's request.
const OUTCOME_CHARS_MAX = 4000;

interface PromptPart {
  type: string;
  toolName: string;
  toolCallId: string;
  output?: { type: string; value?: unknown; reason?: string };
}

export interface PromptMessage {
  role: string;
  content: string | PromptPart[];
}

/** Returns the prompt to send. The results of the `filtered` tools reach the model only through `toModelOutput`. */
export function correctDenials(prompt: PromptMessage[], calls: CarriedCalls, filtered: Set<string>): PromptMessage[] {
  const corrections = new Map<PromptPart, string>();
  const seen = new Set<string>();
  // Calls that were denied before the model's last final answer still count as pending.
  let isAnswered = false;
  for (const { role, content } of prompt.toReversed()) {
    if (typeof content === "string") continue;
    isAnswered ||= role === "assistant" && !content.some(({ type }) => type === "tool-call");
    if (isAnswered && !calls.hasKept) break;
    for (const part of content) {
      const { type, toolName: tool, toolCallId: id } = part;
      // An ID that is reused means its latest call.
      if (role !== "tool" || type !== "tool-result" || seen.has(`${tool} ${id}`)) continue;
      seen.add(`${tool} ${id}`);
      const steps = calls.unclaimed(tool, id);
      if (steps) corrections.set(part, `${HAS_RUN} ${describeOutcome(steps, filtered.has(tool))}`);
      else if (!isAnswered && calls.mayHaveRun(tool, id)) corrections.set(part, MAY_HAVE_RUN);
    }
  }
  if (corrections.size === 0) return prompt;
  return prompt.map((message) => {
    if (typeof message.content === "string") return message;
    return { ...message, content: message.content.map((part) => prefixed(corrections.get(part), part)) };
  });
}

function prefixed(text: string | undefined, part: PromptPart): PromptPart {
  if (!text || !part.output) return part;
  const { type, reason = "The call was denied.", value = reason } = part.output;
  if (type === "content") return { ...part, output: { type, value: [{ type: "text", text }, ...(value as unknown[])] } };
  return { ...part, output: { type: "text", value: `${text}\n\n${typeof value === "string" ? value : JSON.stringify(value)}` } };
}

/** Describes the tool's own step. The results of the steps in its fiber, such as a login, are not for the model. */
function describeOutcome(steps: Record<string, StepOutcome>, isFiltered: boolean): string {
  const own = Object.entries(steps).find(([name]) => !name.includes("/"))?.[1];
  if (!own) return "Its result is not available, and it may not have finished.";
  if (own.error) return `Its error: ${shortened(own.error.message)}`;
  return isFiltered ? "It finished." : `Its result: ${shortened(JSON.stringify(withoutEdits(own.result ?? null)))}`;
}

function shortened(text: string): string {
  return text.length > OUTCOME_CHARS_MAX ? `${text.slice(0, OUTCOME_CHARS_MAX).toWellFormed()}...` : text;
}
