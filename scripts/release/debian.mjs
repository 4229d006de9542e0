/** Builds the Debian package: binary, systemd unit, man pages, shell completions, sample config and monitoring files. */
import { execFile } from "node:child_process";
import { copyFile, mkdir, readdir, readFile, stat, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const run = promisify(execFile);
const root = fileURLToPath(new URL("../..", import.meta.url));

/** Source files, keyed by their path in the package. */
const files = {
  "DEBIAN/postinst": "scripts/release/debian/postinst",
  "DEBIAN/prerm": "scripts/release/debian/prerm",
  "DEBIAN/postrm": "scripts/release/debian/postrm",
  "etc/default/litecd": "scripts/release/debian/default",
  "usr/lib/systemd/system/litecd.service": "deploy/litecd.service",
  "usr/share/doc/litecd/NEWS": "CHANGELOG.md",
  "usr/share/lintian/overrides/litecd": "scripts/release/debian/lintian-overrides",
  "usr/share/litecd/monitoring/alerts.yml": "deploy/monitoring/alerts.yml",
  "usr/share/litecd/monitoring/grafana-dashboard.json": "deploy/monitoring/grafana-dashboard.json",
};
const completions = {
  bash: "usr/share/bash-completion/completions/litectl",
  zsh: "usr/share/zsh/vendor-completions/_litectl",
  fish: "usr/share/fish/vendor_completions.d/litectl.fish",
};

const copyright = `litecd is Copyright (c) its authors, and licensed under the Apache License, Version 2.0, which Debian has in
/usr/share/common-licenses/Apache-2.0. It includes the following third-party software:

`;

/** Debian policy requires a reference in place of this text. The surrounding copyright notices are kept. */
const apacheTerms =
  /Apache License\s+Version 2\.0, January 2004[^]*?such warranty or additional liability\.(?:\s+END OF TERMS AND CONDITIONS)?/g;
const apacheReference = "Apache License, Version 2.0: see /usr/share/common-licenses/Apache-2.0";

/**
 * Writes litecd_VERSION_ARCHITECTURE.deb into `out`. The output is reproducible for a given `time` (Unix seconds). `work` is an empty
 * staging directory and `email` is the maintainer address. Requires a built clone, because `litectl` generates the completions.
 */
export async function debianPackage({ version, architecture, program, licences, email, time, work, out }) {
  // In Debian versions, "-" starts the package revision, while "~" marks a prerelease: 1.1.0~rc.1 sorts before 1.1.0.
  const debianVersion = version.replace("-", "~");
  const maintainer = `litecd maintainers <${email}>`;
  const add = async (path, from) => {
    await mkdir(dirname(join(work, path)), { recursive: true });
    await copyFile(from, join(work, path));
  };
  for (const [path, from] of Object.entries(files)) await add(path, join(root, from));
  await add("usr/bin/litecd", program);
  await symlink("litecd", join(work, "usr/bin/litectl"));
  const pages = (await readdir(join(root, "man"))).map((name) => [`usr/share/man/man${name.at(-1)}/${name}`, name]);
  for (const [path, name] of pages) await add(path, join(root, "man", name));
  await write(work, "usr/share/litecd/litecd.conf.yml", await sampleConfig());
  await write(work, "usr/share/doc/litecd/changelog", changelog({ version: debianVersion, maintainer, time }));
  const compressed = [...pages.map(([path]) => path), "usr/share/doc/litecd/NEWS", "usr/share/doc/litecd/changelog"];
  await run("gzip", ["-9", "--no-name", ...compressed.map((path) => join(work, path))]);
  for (const [shell, path] of Object.entries(completions)) {
    const { stdout } = await run(process.execPath, [join(root, "bin/litectl.js"), "completion", shell]);
    await write(work, path, stdout);
  }
  await write(work, "usr/share/doc/litecd/copyright", `${copyright}${licences.replace(apacheTerms, apacheReference)}`);
  await write(work, "DEBIAN/conffiles", "/etc/default/litecd\n");
  await write(
    work,
    "DEBIAN/control",
    await control({ VERSION: debianVersion, ARCHITECTURE: architecture, MAINTAINER: maintainer }, work),
  );
  await run("chmod", ["--recursive", "u=rwX,go=rX", work]);
  await run("find", [work, "-exec", "touch", "--no-dereference", `--date=@${time}`, "{}", "+"]);
  const file = join(out, `litecd_${debianVersion}_${architecture}.deb`);
  // xz level 1 is seven times faster than the default level, and its output is 10% larger.
  await run("dpkg-deb", ["--root-owner-group", "-Zxz", "-z1", "--build", work, file], {
    env: { ...process.env, SOURCE_DATE_EPOCH: `${time}` },
  });
}

/**
 * Sets data-dir, because a config file overrides the unit's ETCD_DATA_DIR. Otherwise a member that switches to the file would start with an
 * empty store.
 */
async function sampleConfig() {
  const text = await readFile(join(root, "deploy/litecd.conf.yml"), "utf8");
  return text.replace(/^#data-dir: "[^"]*"/m, 'data-dir: "/var/lib/litecd"');
}

/** Returns a changelog in deb-changelog(5) format. */
function changelog({ version, maintainer, time }) {
  const date = new Date(Number(time) * 1000).toUTCString().replace("GMT", "+0000");
  return `litecd (${version}) stable; urgency=medium

  * Release ${version}. NEWS.gz in this directory lists the changes.

 -- ${maintainer}  ${date}
`;
}

async function write(work, path, text) {
  await mkdir(dirname(join(work, path)), { recursive: true });
  await writeFile(join(work, path), text);
}

async function control(values, work) {
  const entries = await readdir(work, { withFileTypes: true, recursive: true });
  const sizes = entries.map(async (entry) =>
    entry.isFile() ? Math.ceil((await stat(join(entry.parentPath, entry.name))).size / 1024) : 1,
  );
  const sum = (await Promise.all(sizes)).reduce((total, size) => total + size, 0);
  const text = await readFile(join(root, "scripts/release/debian/control"), "utf8");
  return text.replace(/VERSION|ARCHITECTURE|MAINTAINER|KIBIBYTES/g, (name) => values[name] ?? `${sum}`);
}
