/** Lets a test act between two calls that the SDK makes for one operation. */
import { vi } from "vitest";
import { Calls } from "../../src/client/calls/send-rpc.js";

/** Runs `action` once, after the next response to the RPC `name` and before its caller continues. */
export function afterResponse(name: string, action: () => Promise<unknown>): Disposable {
  // oxlint-disable-next-line typescript/unbound-method -- it is called with the right `this`
  const { unary } = Calls.prototype;
  const spy = vi.spyOn(Calls.prototype, "unary").mockImplementation(async function (this: Calls, ...args) {
    const response = await unary.apply(this, args);
    if (args[0].path.endsWith(`/${name}`)) {
      spy.mockRestore();
      await action();
    }
    return response;
  });
  return { [Symbol.dispose]: () => spy.mockRestore() };
}
