/** Loads the optional peer dependency. Bundlers tolerate a missing package only if it is required inside a `try` block. */
let loaded;

exports.load = () => {
  try {
    return (loaded ??= require("@grpc/grpc-js"));
  } catch (cause) {
    const features = 'transport: "grpc-js", interceptors and registerEtcdResolver()';
    throw new Error(`cannot load @grpc/grpc-js, which ${features} need: run "npm install @grpc/grpc-js"`, { cause });
  }
};
