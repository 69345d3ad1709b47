// Creates Git repositories, and serves them over HTTP to clients with a token.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import path from "node:path";
import { buffer } from "node:stream/consumers";

/**
 * Commits files as executables, and returns the abbreviated commit ID.
 * @param {string} repository
 * @param {Record<string, string>} files
 */
export function commit(repository, files) {
  const options = { cwd: repository, env: { PATH: process.env.PATH }, encoding: "utf8" };
  const git = (...args) => execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], options);
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(`${repository}/${name}`), { recursive: true });
    fs.writeFileSync(`${repository}/${name}`, text, { mode: 0o755 });
  }
  git("init", "--quiet", "--initial-branch=main");
  git("add", ".");
  git("commit", "--message", "Change the files");
  return git("rev-parse", "HEAD").slice(0, 12);
}

/**
 * Serves the repositories in `root` until the result is disposed of.
 * @param {string} root
 * @param {string} token
 */
export async function serveGit(root, token) {
  const listener = http.createServer(async (request, response) => {
    const login = atob(request.headers.authorization?.replace("Basic ", "") ?? "");
    if (!login.endsWith(`:${token}`)) return response.writeHead(401, { "www-authenticate": "Basic" }).end();
    const [PATH_INFO, QUERY_STRING = ""] = request.url.split("?");
    const env = {
      PATH: process.env.PATH,
      GIT_PROJECT_ROOT: root,
      GIT_HTTP_EXPORT_ALL: "1",
      REQUEST_METHOD: request.method,
      CONTENT_TYPE: request.headers["content-type"] ?? "",
      PATH_INFO,
      QUERY_STRING,
    };
    const reply = execFileSync("git", ["http-backend"], { env, input: await buffer(request) });
    const end = reply.indexOf("\r\n\r\n");
    const headers = reply.toString("utf8", 0, end).split("\r\n").map((line) => line.split(": "));
    response.writeHead(200, Object.fromEntries(headers)).end(reply.subarray(end + 4));
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${listener.address().port}`, [Symbol.dispose]: () => listener.close().closeAllConnections() };
}
