// Builds a container image without a registry.

import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import fs from "node:fs";

/** Loads an image whose only file is the host's static busybox, as /busybox. */
export async function loadBusybox(server, name) {
  const layout = `${server.directory}/${name}`;
  fs.mkdirSync(`${layout}/blobs/sha256`, { recursive: true });
  function blob(type, content) {
    const digest = hash("sha256", content);
    fs.writeFileSync(`${layout}/blobs/sha256/${digest}`, content);
    return { mediaType: `application/vnd.oci.image.${type}`, digest: `sha256:${digest}`, size: content.length };
  }
  const layer = blob("layer.v1.tar", execFileSync("tar", ["-chC", "/bin", "busybox"], { maxBuffer: 16 << 20 }));
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  const config = blob("config.v1+json", JSON.stringify({ os: "linux", architecture, rootfs: { type: "layers", diff_ids: [layer.digest] } }));
  const manifest = blob("manifest.v1+json", JSON.stringify({ schemaVersion: 2, config, layers: [layer] }));
  fs.writeFileSync(`${layout}/index.json`, JSON.stringify({ schemaVersion: 2, manifests: [manifest] }));
  fs.writeFileSync(`${layout}/oci-layout`, JSON.stringify({ imageLayoutVersion: "1.0.0" }));
  await server.ctl("image", "load", layout, "--name", name);
}
