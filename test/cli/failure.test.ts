/** Tests how the errors of admin/ become exit codes. */
import { expect, it } from "vitest";
import { OperationError } from "../../src/admin/operation-error.js";
import { asFailure } from "../../src/cli/failure.js";

it.each([
  ["failed", 1, false],
  ["connection", 2, false],
  ["input", 3, false],
  ["argument", 128, false],
  ["interrupted", 130, true],
] as const)("an error of kind %s ends a command with exit code %d", (kind, exitCode, isReported) => {
  const cause = new Error("cause");
  expect(asFailure(new OperationError(kind, "text", { cause }))).toMatchObject({
    exitCode,
    isReported,
    message: "text",
    cause,
  });
});

it("does not convert an unexpected error", () => {
  expect(asFailure(new TypeError("bug"))).toBeUndefined();
});
