/** fast-check with the seeds of this test run, instead of a new seed every time. */
export * as fc from "./seeded-fast-check.js";
