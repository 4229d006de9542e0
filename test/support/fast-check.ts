/** fast-check with the seed of this run. By itself it would take a new seed every time. */
import * as fastCheck from "fast-check";
import { seedOr } from "./settings.js";

fastCheck.configureGlobal({ seed: seedOr(1) });

export * as fc from "fast-check";
