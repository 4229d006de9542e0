/** Builds the simulator, with the mutation given by --mutate if any, and runs it in this process. */
import { pathToFileURL } from "node:url";
import { buildSimulator } from "./build.js";
import { readOptions } from "./options.js";

const { mutate } = readOptions(process.argv.slice(2));
const bundle = await buildSimulator(mutate);
await import(pathToFileURL(bundle).href);
