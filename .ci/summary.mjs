/**
 * Summarizes the reports that .ci/vitest-report.mjs wrote to a folder. The first line has the counts of passed and failed tests, followed
 * by the CPU time of each suite, the most expensive files, the retried tests and the failures. The second argument names a file for the
 * times of all test files.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

const slowestMax = 10;

const [folder, timesPath] = process.argv.slice(2);
const files = readdirSync(folder).flatMap((name) => JSON.parse(readFileSync(`${folder}/${name}`, "utf8")));
const failures = files.flatMap(({ file, repeat, repeatInOrder, failed }) =>
  failed.map((failure) => ({ file, repeat, repeatInOrder, ...failure })),
);
console.log(
  files.reduce((sum, { passed }) => sum + passed, 0),
  failures.length,
);
// A file that ended early has no measurement.
const timed = files
  .filter(({ cpuSeconds }) => cpuSeconds !== undefined)
  .toSorted((a, b) => b.cpuSeconds - a.cpuSeconds);
for (const name of new Set(timed.map(({ suite }) => suite).toSorted())) {
  const own = timed.filter(({ suite }) => suite === name);
  console.log(
    `${Math.round(own.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0))} CPU s in the ${own.length} files of ${name}`,
  );
}
for (const { file, suite, seconds, cpuSeconds } of timed.slice(0, slowestMax))
  console.log(`${Math.round(cpuSeconds)} CPU s and ${seconds} s in ${file} (${suite})`);
if (timesPath !== undefined && timed.length > 0) {
  const rows = timed.map((one) => [one.cpuSeconds.toFixed(2), one.seconds, one.passed, one.suite, one.file].join("\t"));
  writeFileSync(timesPath, ["CPU seconds\tseconds\tpassed\tsuite\tfile", ...rows, ""].join("\n"));
  console.log(`The times of all files are in ${timesPath}.`);
}
for (const { file, retried } of files) for (const name of retried) console.log(`FLAKY ${file} > ${name}`);
for (const { file, name, why, tookMs, repeat, repeatInOrder } of failures) {
  console.log(`FAILED ${file} > ${name}\n${why}`);
  if (tookMs !== undefined) console.log(`    after ${Math.round(tookMs)} ms`);
  if (repeat !== undefined) console.log(`    repeat: ${repeat}`);
  if (repeatInOrder !== undefined)
    console.log(`    if that passes, add the files that shared its process: ${repeatInOrder}`);
}
