/**
 * Summarizes the reports that .ci/vitest-report.mjs wrote to a folder. The first line has the counts of passed and failed tests, followed
 * by the slowest files, the retried tests and the failures.
 */
import { readdirSync, readFileSync } from "node:fs";

const slowestMax = 10;

const [folder] = process.argv.slice(2);
const files = readdirSync(folder).flatMap((name) => JSON.parse(readFileSync(`${folder}/${name}`, "utf8")));
const failures = files.flatMap(({ file, failed }) => failed.map((failure) => ({ file, ...failure })));
console.log(
  files.reduce((sum, { passed }) => sum + passed, 0),
  failures.length,
);
const timed = files.filter(({ seconds }) => seconds > 0).toSorted((a, b) => b.seconds - a.seconds);
for (const { file, seconds } of timed.slice(0, slowestMax)) console.log(`${seconds} s in ${file}`);
for (const { file, retried } of files) for (const name of retried) console.log(`FLAKY ${file} > ${name}`);
for (const { file, name, why, tookMs } of failures) {
  console.log(`FAILED ${file} > ${name}\n${why}`);
  if (tookMs !== undefined) console.log(`    after ${Math.round(tookMs)} ms`);
}
