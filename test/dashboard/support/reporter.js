// Prints results in the format of Rust's test harness, which `cargo xtask test` counts.

export default async function* report(events) {
  for await (const { type, data } of events) {
    if (type === "test:pass") {
      yield `test ${data.name} ... ok (${Math.round(data.details.duration_ms)} ms)\n`;
    } else if (type === "test:fail") {
      const { error } = data.details;
      yield `test ${data.name} ... FAILED\n${error.cause?.stack ?? error.stack}\n`;
    } else if (type === "test:stderr" || type === "test:diagnostic") {
      yield `${data.message}\n`;
    }
  }
}
