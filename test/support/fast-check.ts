/** fast-check, configured with the seed of this test run instead of a new seed every time. */
import * as fastCheck from "fast-check";
import { seedOr } from "./settings.js";

fastCheck.configureGlobal({ seed: seedOr(1) });

export * as fc from "fast-check";
