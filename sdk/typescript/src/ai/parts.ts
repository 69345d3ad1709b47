// Reads a model's stream inside its step.

import type { Attempt } from "../attempt.ts";

/** A part of a response or of its stream. */
export interface Part {
  type: string;
  id?: string;
  delta?: string;
  data?: unknown;
  error?: unknown;
  finishReason?: { unified?: string; raw?: string };
  usage?: unknown;
  providerMetadata?: unknown;
}

/** The library's limits on the silence before the first chunk and between chunks. */
export interface ChunkTimeouts {
  firstChunkMs?: number;
  chunkMs?: number;
}

const DELTAS = ["text-delta", "reasoning-delta", "tool-input-delta"];

/** Returns all parts with adjacent deltas joined, and passes their text to the step's stream. */
export async function readParts(stream: ReadableStream<Part>, attempt: Attempt, limits: ChunkTimeouts, live: boolean): Promise<Part[]> {
  const [reader, parts] = [stream.getReader(), [] as Part[]];
  try {
    for (let limit = limits.firstChunkMs; ; ) {
      const { value: part } = await readWithin(reader, limit);
      if (!part) return parts;
      if (part.type === "error") throw part.error;
      if (part.type === "finish") charge(attempt, part);
      if (part.type === "text-delta" && part.delta && live) void attempt.stream(part.delta);
      if (DELTAS.includes(part.type) || part.type === "tool-call") limit = limits.chunkMs;
      const last = parts.at(-1);
      const joins = DELTAS.includes(part.type) && last?.type === part.type && last.id === part.id;
      if (joins && !last.providerMetadata && !part.providerMetadata) last.delta = `${last.delta}${part.delta}`;
      else if (part.type !== "ping") parts.push({ ...part });
    }
  } finally {
    reader.cancel().catch(() => undefined);
  }
}

/** Returns whether the provider's stream closed before its final event. */
export function endedEarly(parts: Part[], provider: string): boolean {
  const finish = parts.findLast(({ type }) => type === "finish");
  // Providers send both parts. A test's model may send neither.
  if (!finish) return parts[0]?.type === "stream-start";
  const { unified, raw } = finish.finishReason ?? {};
  const hasUsage = (finish.usage as { outputTokens?: { total?: number } } | undefined)?.outputTokens?.total !== undefined;
  // Some Chat Completions servers never report a reason, but their usage comes last.
  if (unified === "interrupted") return !(hasUsage && provider.endsWith(".chat"));
  // Older providers lack `interrupted`, and leave this initial value.
  return unified === "other" && raw === undefined && !hasUsage;
}

async function readWithin(reader: ReadableStreamDefaultReader<Part>, limit: number | undefined): Promise<{ value?: Part }> {
  if (limit === undefined) return reader.read();
  const { promise, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(new DOMException(`the model sent nothing for ${limit} ms`, "TimeoutError")), limit);
  return Promise.race([reader.read(), promise]).finally(() => clearTimeout(timer));
}

type Count = number | { total?: number } | undefined;

/** Charges a response's tokens, and its cost if the AI Gateway reports one. */
export function charge(attempt: Attempt, { usage, providerMetadata }: Pick<Part, "usage" | "providerMetadata">): void {
  const { inputTokens, outputTokens, tokens } = (usage ?? {}) as Record<string, Count>;
  const amount = (value: unknown) => (Number.isFinite(Number(value)) ? Math.max(0, Number(value)) : 0);
  const counts = [inputTokens, outputTokens, tokens].map((count) => amount(typeof count === "object" ? count?.total : count));
  const cost = (providerMetadata as { gateway?: { cost?: unknown } } | undefined)?.gateway?.cost;
  attempt.reportUsage({ tokens: Math.round(counts.reduce((sum, count) => sum + count)), cost: amount(cost) });
}

/** Converts the address of a generated file, which is the only class instance in a part. */
export function withUrl(part: Part, convert: (url: string) => URL | string): Part {
  const data = part.data as { type?: string; url?: unknown } | undefined;
  return data?.type === "url" ? { ...part, data: { ...data, url: convert(String(data.url)) } } : part;
}
