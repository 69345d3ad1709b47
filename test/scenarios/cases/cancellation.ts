import { agent, cleanup, receive, sleep, step } from "prism";
import { effect } from "../outside.ts";

const hold = step("hold", (room: number) => effect("hold") * room);
const free = step("free", (room: number) => effect("free") * room);

async function book(room: number) {
  await hold(room);
  try {
    await receive({ subject: `confirm-${room}` });
  } finally {
    await cleanup(async () => {
      await sleep(room * 100);
      await free(room);
    });
  }
  await hold(-room);
}

export const main = agent("bookings", () => Promise.all([book(1), book(2)]));
