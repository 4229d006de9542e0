/** Replaces packages that the standalone binary imports but never calls. */
module.exports = {};
