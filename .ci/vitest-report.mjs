/** A vitest reporter that writes the outcome of each test file to the path in CI_REPORT, for .ci/summary.mjs. */
import { writeFileSync } from "node:fs";
import { stripVTControlCharacters } from "node:util";
import { repeatCommand } from "../test/support/settings.ts";

const linesMax = 15;
const valueLengthMax = 1000;

export default class Report {
  onTestRunEnd(modules, errors) {
    // Errors outside any test, such as an unhandled rejection. Vitest can only guess which test caused them.
    const failed = errors.map((error) => {
      const near = modules.find(({ moduleId }) => moduleId === error.VITEST_TEST_PATH);
      const name = `outside of the tests, near ${error.VITEST_TEST_NAME ?? "none"}`;
      return { ...failure(name, [error]), ...(near && repeatCommands(near)) };
    });
    const outside = { file: "vitest", seconds: 0, passed: 0, retried: [], failed };
    writeFileSync(process.env.CI_REPORT, JSON.stringify([...modules.map(outcome), outside]));
  }
}

function outcome(module) {
  const tests = [...module.children.allTests()];
  const results = tests.map((test) => ({ name: test.fullName, tookMs: test.diagnostic()?.duration, ...test.result() }));
  const reasons = {
    pending: "did not finish",
    ...(module.project.name === "quick" && { skipped: "the quick suite may skip nothing" }),
  };
  const failed = results.filter(({ state }) => state === "failed" || state in reasons);
  const suites = [module, ...module.children.allSuites()].filter((suite) => suite.errors().length > 0);
  return {
    suite: module.project.name,
    file: module.relativeModuleId,
    ...repeatCommands(module),
    cpuSeconds: module.meta().cpuSeconds,
    seconds: Math.round(module.diagnostic().duration / 1000),
    passed: results.filter(({ state }) => state === "passed").length,
    retried: tests
      .filter((test) => test.diagnostic()?.flaky && !module.relativeModuleId.startsWith("test/ci/"))
      .map(({ fullName }) => fullName),
    failed: [
      ...failed.map(({ name, state, errors, tookMs }) => ({
        ...failure(name, errors ?? [{ message: reasons[state] }]),
        tookMs,
      })),
      ...suites.map((suite) => failure(suite.fullName ?? "the file itself", suite.errors())),
    ],
  };
}

/** The commands that run the file alone, and after the files that ran before it in its process. */
function repeatCommands(module) {
  const { earlierFiles = [] } = module.meta();
  const command = (...args) => repeatCommand("--project", module.project.name, ...args, module.relativeModuleId);
  return {
    repeat: command(),
    repeatInOrder: earlierFiles.length === 0 ? undefined : command("--no-file-parallelism", ...earlierFiles),
  };
}

function failure(name, errors) {
  return { name, why: errors.flatMap(errorLines).slice(0, linesMax).join("\n") };
}

/**
 * Returns the message, the compared values if the message abbreviates or omits them, and the stack frames in project files. A timeout's
 * stack lacks the message, and most frames are vitest's.
 */
function errorLines({ message, actual, expected, diff = "", stack = "", cause }) {
  const frames = stack.split("\n").filter((line) => /^\s+at /.test(line) && !/node_modules|<anonymous>/.test(line));
  const values = Object.entries(String(message).includes("…") ? { actual, expected } : {})
    .filter(([, value]) => typeof value === "string")
    .map(([name, value]) => `${name}: ${value.replaceAll(/[\s\p{Cc}]+/gu, " ").slice(0, valueLengthMax)}`);
  return [
    ...String(message).split("\n"),
    ...values,
    ...(/^Snapshot .* mismatched/.test(message) ? changedLines(diff) : []),
    ...frames,
    ...(cause?.message ? [`caused by: ${cause.message}`] : []),
  ];
}

/** Returns the position markers and the changed lines of a diff, without its legend. */
function changedLines(diff) {
  const lines = stripVTControlCharacters(diff).split("\n");
  return lines.filter((line) => /^(@@|[-+] )/.test(line) && !/^(- Expected|\+ Received)$/.test(line));
}
