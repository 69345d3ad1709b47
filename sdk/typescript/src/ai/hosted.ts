// Finds the MCP servers that a provider calls during a request. Repeating such a request may repeat their effects.

import type { StepOptions } from "../steps.ts";

/** The parts of a request that can name a server. */
export interface HostedOptions {
  tools?: { id?: string; name: string }[];
  providerOptions?: Record<string, { mcpServers?: unknown; tools?: unknown } | undefined>;
}

/** Returns the policy of each server that a request offers. One in `providerOptions` is no tool, so it has the defaults. */
export function hostedPolicies({ tools = [], providerOptions = {} }: HostedOptions, policies: Map<string, StepOptions>): StepOptions[] {
  // Only a provider's tool has an ID, such as `openai.mcp`.
  const asTools = tools.filter(({ id }) => id && /\.mcp(_|$)/.test(id)).map(({ name }) => policies.get(name) ?? {});
  const asOptions = Object.values(providerOptions).flatMap((options) => [
    ...listOf(options?.mcpServers),
    ...listOf(options?.tools).filter((tool) => tool?.type === "mcp"),
  ]);
  return [...asTools, ...asOptions.map(() => ({}))];
}

/** A crash uses up an attempt, so a tool that is safe to repeat needs several. */
export function toolAttempts({ maxAttempts, onCrash }: StepOptions): number {
  return maxAttempts ?? (onCrash === "retry" ? 3 : 1);
}

function listOf(value: unknown): ({ type?: unknown } | undefined)[] {
  return Array.isArray(value) ? (value as []) : [];
}
