// Durations.

import { UsageError } from "./errors.ts";

/** Milliseconds, or text such as `30s` or `1h30m`. A negative number counts as zero. */
export type Duration = number | `${number}${string}${"s" | "m" | "h" | "d"}` | `${number}${"s" | "m" | "h" | "d"}`;

const UNITS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const PART = /(\d+(?:\.\d+)?)(ms|[smhd])/g;

export function milliseconds(duration: Duration): number {
  if (typeof duration === "number" && Number.isFinite(duration)) return Math.max(0, Math.ceil(duration));
  if (typeof duration !== "string" || !duration || duration.replace(PART, "")) {
    throw new UsageError(`invalid duration ${String(duration)}; use milliseconds, or text such as "30s" or "1h30m"`);
  }
  let total = 0;
  for (const [, count, unit = ""] of duration.matchAll(PART)) total += Number(count) * (UNITS[unit] ?? 0);
  return Math.round(total);
}

/** Returns a time limit as the API takes it. */
export function span(duration: Duration | undefined): string | undefined {
  return duration === undefined ? undefined : `${Math.max(1, milliseconds(duration))}ms`;
}
