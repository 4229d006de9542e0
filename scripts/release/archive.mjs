/** Builds the release tarball for systems without Debian packages: both programs, their licences and deploy/. */
import { execFile } from "node:child_process";
import { copyFile, cp, link, mkdir, writeFile } from "node:fs/promises";
import { extname, join } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);

/**
 * Writes NAME.tar.gz, with a top-level folder NAME, into `out`. The output is reproducible for a given `time` (Unix seconds). `litectl` is
 * a hard link to `litecd`, which every system can unpack. `work` is the staging directory.
 */
export async function archive({ name, program, licences, time, work, out }) {
  const folder = join(work, name);
  const suffix = extname(program);
  await mkdir(folder, { recursive: true });
  await copyFile("LICENSE", join(folder, "LICENSE"));
  await cp("deploy", join(folder, "deploy"), { recursive: true });
  await writeFile(join(folder, "THIRD-PARTY-LICENSES.txt"), licences);
  for (const binaryName of ["litecd", "litectl"]) await link(program, join(folder, `${binaryName}${suffix}`));
  await run("tar", [
    ...["--create", "--file", join(out, `${name}.tar.gz`), "--use-compress-program", "gzip --no-name"],
    ...["--format=gnu", "--sort=name", `--mtime=@${time}`, "--mode=u=rwX,go=rX"],
    ...["--owner=0", "--group=0", "--numeric-owner", "--directory", work, name],
  ]);
}
