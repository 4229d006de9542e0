/**
 * Lets litectl run from an install path with a backslash, and is loaded only there. Node resolves an ES module in such a path and then
 * rejects the result, although it can load the file. A resolve hook takes the rejected path from the error. The hook is a data: URL,
 * because Node would reject its file too.
 */
const hook = String.raw`
import { realpathSync } from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";

export async function resolve(specifier, context, nextResolve) {
  try {
    return await nextResolve(specifier, context);
  } catch (error) {
    const rejected = /^Invalid module "(\/[^"]*)" must not include encoded/.exec(error.message)?.[1];
    if (rejected === undefined) throw error;
    return { url: pathToFileURL(realpathSync(fileURLToPath("file://" + rejected))).href, shortCircuit: true };
  }
}`;

process.noDeprecation = true; // newer versions of Node deprecate `register`
require("node:module").register(`data:text/javascript,${encodeURIComponent(hook)}`);
