// Blocks clicks briefly when a live update puts one approval in the place of another.

const BLOCK_MS = 1000;

const listIds = () => [...document.querySelectorAll(".approval")].map((card) => card.id);
const listTop = () => document.getElementById("approvals")?.offsetTop;
let shown = listIds();
let shownTop = listTop();
let timer = 0;

document.addEventListener("prism:updated", () => {
  const previous = shown;
  shown = listIds();
  // A turn that grows above the approvals moves all of them.
  const hasShifted = shown.length > 1 && listTop() !== shownTop;
  shownTop = listTop();
  if (!hasShifted && shown.slice(0, previous.length).every((id, index) => id === previous[index])) return;
  document.body.classList.add("approvals-moved");
  clearTimeout(timer);
  timer = window.setTimeout(() => document.body.classList.remove("approvals-moved"), BLOCK_MS);
});
