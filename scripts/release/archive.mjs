/** What people download who have no Debian: both programs, their licences and deploy/, to be unpacked anywhere. */
import { execFile } from "node:child_process";
import { copyFile, cp, link, mkdir, writeFile } from "node:fs/promises";
import { extname, join } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);

/**
 * Writes NAME.tar.gz, with a folder of that name inside, into `out`: the same bytes each time for a `time` in seconds. `litectl` is a
 * second name of the file `litecd`, which every system can unpack. `work` is a folder for what is to be packed.
 */
export async function archive({ name, program, licences, time, work, out }) {
  const folder = join(work, name);
  const suffix = extname(program);
  await mkdir(folder, { recursive: true });
  await copyFile("LICENSE", join(folder, "LICENSE"));
  await cp("deploy", join(folder, "deploy"), { recursive: true });
  await writeFile(join(folder, "THIRD-PARTY-LICENSES.txt"), licences);
  for (const called of ["litecd", "litectl"]) await link(program, join(folder, `${called}${suffix}`));
  await run("tar", [
    ...["--create", "--file", join(out, `${name}.tar.gz`), "--use-compress-program", "gzip --no-name"],
    ...["--format=gnu", "--sort=name", `--mtime=@${time}`, "--mode=u=rwX,go=rX"],
    ...["--owner=0", "--group=0", "--numeric-owner", "--directory", work, name],
  ]);
}
