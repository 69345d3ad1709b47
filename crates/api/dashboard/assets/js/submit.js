// Adds dropping of files and jumping to errors to the submit page.

import { LoggedOutError, request } from "./login-state.js";

const form = /** @type {HTMLFormElement} */ (document.getElementById("spec-form"));
const editor = /** @type {HTMLTextAreaElement} */ (document.getElementById("spec"));
const specFile = /** @type {HTMLInputElement} */ (document.getElementById("spec-file"));
const attachments = /** @type {HTMLInputElement} */ (document.getElementById("attachments"));
const fileError = /** @type {HTMLElement} */ (document.getElementById("spec-file-error"));

/** Moves the chosen file into the editor. If that fails, the file stays and is sent with the form. */
async function loadSpecFile() {
  const file = specFile.files?.[0];
  if (!file) return;
  const body = new FormData();
  body.set("file", file);
  /** @type {{text?: string, error?: string}} */
  const decoded = await request(form.dataset.textUrl ?? "", { method: "POST", body })
    .then(async (response) => (response.ok ? response.json() : { error: await response.text() }))
    .catch((error) => ({ error: error instanceof LoggedOutError ? error.message : `Cannot load ${file.name}.` }));
  if (specFile.files?.[0] !== file) return;
  fileError.textContent = decoded.error ?? "";
  if (decoded.text === undefined) return;
  editor.value = decoded.text;
  specFile.value = "";
}

/** @param {File[]} files */
function fileList(files) {
  const transfer = new DataTransfer();
  for (const file of files) transfer.items.add(file);
  return transfer.files;
}

/** @param {File[]} files The spec, attachments, or both. */
function addFiles(files) {
  const spec =
    files.find((file) => /(?<!\.override)\.ya?ml$/i.test(file.name)) ??
    files.find((file) => /\.(json|toml)$/i.test(file.name));
  const added = files.filter((file) => file !== spec);
  const kept = Array.from(attachments.files ?? []).filter((old) => added.every((file) => file.name !== old.name));
  attachments.files = fileList([...kept, ...added]);
  if (spec) {
    specFile.files = fileList([spec]);
    void loadSpecFile();
  }
}

/** @param {number} number Starts at 1. */
function goToLine(number) {
  const start = editor.value.split("\n", number - 1).reduce((sum, line) => sum + line.length + 1, 0);
  editor.setSelectionRange(start, start);
  editor.focus({ preventScroll: true });
  editor.scrollTop = number * parseFloat(getComputedStyle(editor).lineHeight) - editor.clientHeight / 2;
}

specFile.addEventListener("change", loadSpecFile);
editor.addEventListener("input", () => {
  specFile.value = "";
  fileError.textContent = "";
});

document.addEventListener("dragover", (event) => {
  if (!event.dataTransfer?.types.includes("Files")) return;
  event.preventDefault();
  form.toggleAttribute("data-dragging", true);
});
document.addEventListener("dragleave", () => form.removeAttribute("data-dragging"));
document.addEventListener("drop", (event) => {
  form.removeAttribute("data-dragging");
  const files = Array.from(event.dataTransfer?.files ?? []);
  if (files.length === 0 || event.target === attachments || event.target === specFile) return;
  event.preventDefault();
  addFiles(files);
});

document.querySelectorAll("[data-line]").forEach((link, index) => {
  const go = () => goToLine(Number(link.getAttribute("data-line")));
  link.addEventListener("click", go);
  if (index === 0) go();
});
