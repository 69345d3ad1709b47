// How a program refers to another agent.

/** An agent's full name, or the result of a spawn. */
export type Recipient = string | { readonly name: string };

export function nameOf(recipient: Recipient): string {
  return typeof recipient === "string" ? recipient : recipient.name;
}
