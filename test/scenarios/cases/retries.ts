import { PermanentError, StepFailed, agent, currentStep, receive, step } from "prism";
import { effect } from "../outside.ts";

class Outage extends Error {}

const flaky = step(
  "flaky",
  () => {
    effect("flaky");
    const { attempt, stream } = currentStep();
    void stream("héllo ");
    void stream(String(attempt));
    if (attempt < 3) throw new Outage("try again");
    return `attempt ${attempt}`;
  },
  { fixedName: true, backoff: { initial: "10ms" } },
);

const broken = step(
  "broken",
  () => {
    effect("broken");
    throw new Outage("still down");
  },
  { maxAttempts: 2, onExhausted: "raise", backoff: { initial: "10ms" } },
);

const refused = step("refused", () => {
  effect("refused");
  throw new PermanentError("no");
});

export const main = agent("retries", async () => {
  const outcomes = [];
  for (const attempt of [flaky, broken, refused]) {
    outcomes.push(await attempt().catch((error: unknown) => error instanceof StepFailed && error.kind));
  }
  await receive();
  return outcomes;
});
