/** The garbage collections that the server requests on Bun. */
import { expect, it, onTestFinished, vi } from "vitest";
import { limitGarbage } from "../../src/runtime/bun-garbage.js";

it("requests a background collection at most five times a second", () => {
  const gc = vi.fn<(isSynchronous: boolean) => void>();
  const now = vi.spyOn(performance, "now");
  vi.stubGlobal("Bun", { gc });
  onTestFinished(() => {
    vi.unstubAllGlobals();
    now.mockRestore();
  });
  for (let ms = 0; ms < 1000; ms += 10) {
    now.mockReturnValue(ms);
    limitGarbage();
  }
  expect(gc.mock.calls).toEqual(Array.from({ length: 5 }, () => [false]));
});
