/** The tests are native ES modules and need no transform. */
export default { testEnvironment: "node", transform: {} };
