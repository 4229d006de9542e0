/** Assembles `litecd-client`: the SDK alone, without dependencies. dist/ must be built. */
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative } from "node:path";
import { copyDeclarations } from "../bundle/declarations.mjs";
import { bundleLibrary, sdkEntries } from "../bundle/library.mjs";
import { collectLicences } from "./licences.mjs";

const grpcJs = "@grpc/grpc-js";
const protobuf = "node_modules/@bufbuild/protobuf";

/** Writes the package into the folder `root`. */
export async function writeClientPackage(root) {
  rmSync(root, { recursive: true, force: true });
  mkdirSync(root, { recursive: true });
  await bundleLibrary({ root, exported: sdkEntries, plugins: [optionalGrpcJs] });
  includeWireTypes(join(root, "dist/types"), copyDeclarations(root, Object.values(sdkEntries)));
  for (const path of ["LICENSE", "bin/node-version.js", "bin/package.json"]) cpSync(path, join(root, path));
  cpSync("scripts/release/client/README.md", join(root, "README.md"));
  cpSync("scripts/release/client/load-grpc-js.cjs", join(root, "dist/lib/load-grpc-js.cjs"));
  writeFileSync(join(root, "THIRD-PARTY-LICENSES.txt"), collectLicences([protobuf]));
  writeFileSync(join(root, "package.json"), `${JSON.stringify(manifest(), undefined, 2)}\n`);
}

/** Derives the package.json from litecd's, without the entry points of the server. */
function manifest() {
  const full = JSON.parse(readFileSync("package.json", "utf8"));
  const { version, license, type, engines, types, sideEffects } = full;
  const peerDependencies = { [grpcJs]: full.dependencies[grpcJs], ...full.peerDependencies };
  return {
    name: "litecd-client",
    version,
    description: "A typed etcd v3 client for Node, with no dependencies",
    license,
    type,
    engines,
    sideEffects,
    types,
    exports: withoutServer(full.exports),
    imports: withoutServer(full.imports),
    typesVersions: { "*": withoutServer(full.typesVersions["*"]) },
    peerDependencies,
    peerDependenciesMeta: Object.fromEntries(Object.keys(peerDependencies).map((name) => [name, { optional: true }])),
  };
}

function withoutServer(byEntry) {
  return Object.fromEntries(Object.entries(byEntry).filter(([name]) => !/(?:server|testing)$/.test(name)));
}

/**
 * Replaces grpc-js with a module that loads it on the first use of an export. `litecd-client/discovery` then works without grpc-js, and an
 * application's bundler does not fail on the missing package.
 */
const optionalGrpcJs = {
  name: "optional-grpc-js",
  setup({ onResolve, onLoad }) {
    const names = Object.keys(createRequire(import.meta.url)(grpcJs));
    // The bundler reads the exports of a CommonJS module at each use. An ES module imports the loader, because chunks have no `require`.
    const modules = {
      [grpcJs]: `for (const name of ${JSON.stringify(names)})
        Object.defineProperty(exports, name, { enumerable: true, get: () => require("loader").load()[name] });`,
      loader: 'export { load } from "../lib/load-grpc-js.cjs";',
    };
    const namespace = "optional";
    onResolve({ filter: /^@grpc\/grpc-js$/ }, ({ path }) => ({ path, namespace }));
    onResolve({ filter: /./, namespace }, ({ path }) =>
      path in modules ? { path, namespace } : { path, external: true },
    );
    onLoad({ filter: /./, namespace }, ({ path }) => ({ contents: modules[path] }));
  },
};

/**
 * The message types refer to protobuf's reader and writer. That package is larger than the SDK, so their declarations are copied. Without
 * private members, they are compatible with the originals.
 */
function includeWireTypes(types, files) {
  const original = readFileSync(join(protobuf, "dist/esm/wire/binary-encoding.d.ts"), "utf8");
  writeFileSync(join(types, "wire.d.ts"), original.replaceAll(/^ *private .*\n/gm, ""));
  for (const file of files) {
    const wire = relative(dirname(file), join(types, "wire.js")).replaceAll("\\", "/");
    writeFileSync(file, readFileSync(file, "utf8").replaceAll('"@bufbuild/protobuf/wire"', `"${wire}"`));
  }
}
