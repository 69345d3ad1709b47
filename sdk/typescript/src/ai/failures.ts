// Classifies the errors of model providers, and rebuilds recorded errors for the library.

import { AISDKError, APICallError } from "ai";

import { StepFailed, causes, describe, kindOf } from "../errors.ts";

// These have the status of a rate limit, but do not pass.
const QUOTA_CODES = ["insufficient_quota", "billing_error", "billing_hard_limit_reached"];
// A stream reports these without a status.
const REFUSAL_CODES = ["invalid_request_error", "authentication_error", "permission_error", "context_length_exceeded"];
// A response that was cut short causes these.
const BROKEN_RESPONSES = ["AI_EmptyResponseBodyError", "AI_InvalidResponseDataError", "AI_JSONParseError", "AI_DownloadError"];

/** What providers put on an error, or send in place of one in a stream. */
interface ProviderFields {
  statusCode?: unknown;
  code?: unknown;
  type?: unknown;
  isRetryable?: unknown;
  data?: { error?: ProviderFields };
  responseHeaders?: Record<string, string>;
}

function fieldsOf(error: unknown): ProviderFields[] {
  return causes(error).filter((cause) => typeof cause === "object" && cause !== null);
}

function statusOf(error: unknown): number | undefined {
  const numbers = fieldsOf(error).flatMap(({ statusCode, code }) => [statusCode, code]);
  return numbers.find((status): status is number => typeof status === "number" && status >= 400 && status < 600);
}

function isTransient(error: unknown): boolean {
  const [all, status] = [fieldsOf(error), statusOf(error)];
  const codes = all.flatMap(({ code, type, data }) => [code, type, data?.error?.code, data?.error?.type]);
  if (QUOTA_CODES.some((code) => codes.includes(code))) return false;
  if (status) return [408, 409, 429].includes(status) || status >= 500;
  if (REFUSAL_CODES.some((code) => codes.includes(code))) return false;
  if (all.some(({ isRetryable }) => isRetryable === true)) return true;
  // The library's other errors, such as a missing key, come before any request.
  return !AISDKError.isInstance(error) || APICallError.isInstance(error) || BROKEN_RESPONSES.includes(error.name);
}

/** Returns the milliseconds that the provider asked the client to wait. */
export function retryAfter(error: unknown): number | undefined {
  const given = fieldsOf(error).find(({ responseHeaders }) => responseHeaders)?.responseHeaders ?? {};
  const headers = new Map(Object.entries(given).map(([name, value]) => [name.toLowerCase(), value]));
  const [precise, text] = [headers.get("retry-after-ms") || "none", headers.get("retry-after") || "none"];
  return [Number(precise), Number(text) * 1000, Date.parse(text) - Date.now()].find(Number.isFinite);
}

/** A request's error as the journal records it. Its kind ends with the HTTP status, as in `AI_APICallError.429`. */
export class RequestFailure extends Error {
  readonly transient: boolean;
  readonly status: number | undefined;

  /** It has no `cause`, because logging that would print the whole prompt. */
  constructor(error: unknown, aborted: boolean) {
    const [kind, status] = [kindOf(error), statusOf(error)];
    super(withoutKind(describe(error), kind));
    this.name = status ? `${kind}.${status}` : kind;
    this.transient = !aborted && isTransient(error);
    this.status = status;
  }
}

function withoutKind(message: string, kind: string): string {
  return message.startsWith(`${kind}: `) ? message.slice(kind.length + 2) : message;
}

/** Returns an error with the recorded name and message, which is the same in the first run and in a replay. */
export function rebuilt(failure: StepFailed): Error {
  const kind = failure.kind ?? failure.name;
  return Object.assign(new Error(withoutKind(failure.detail, kind), { cause: failure }), { name: kind });
}

/** Like `rebuilt`, but an HTTP error is the library's `APICallError`. */
export function rebuiltRequestError(failure: unknown): unknown {
  if (!(failure instanceof StepFailed && failure.kind)) return failure;
  const [error, status] = [rebuilt(failure), /\.(\d{3})$/.exec(failure.kind)?.[1]];
  if (!status && failure.kind !== "AI_APICallError") return error;
  const [{ message }, statusCode] = [error, status ? Number(status) : undefined];
  return new APICallError({ message, statusCode, isRetryable: false, url: "", requestBodyValues: undefined, cause: failure });
}
