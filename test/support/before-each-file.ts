/** Runs before every test file. */
import { beforeAll, expect } from "vitest";
import { allowRetries, quarantine } from "../quarantine.js";

// oxlint-disable-next-line no-empty-pattern -- vitest requires a destructured context
beforeAll(({}, file) => allowRetries(file, quarantine));

// vitest compares byte arrays element by element, which takes seconds per megabyte. It still decides all cases but equality.
expect.addEqualityTesters([
  (a, b) =>
    (a instanceof Uint8Array &&
      b instanceof Uint8Array &&
      a.constructor === b.constructor &&
      Buffer.compare(a, b) === 0) ||
    undefined,
]);
