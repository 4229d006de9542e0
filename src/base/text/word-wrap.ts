/** Word wrapping for help texts and reports. */

/** Breaks a line at spaces to fit `columns`, and indents the continuation lines by `hang`. A word that is too long stays whole. */
export function wrapLine(line: string, columns: number, hang: number): string {
  const lines: string[] = [];
  let rest = line;
  while (rest.length > columns) {
    const margin = /^ */.exec(rest)?.[0].length ?? 0;
    const space = rest.lastIndexOf(" ", columns);
    const at = space > margin ? space : rest.indexOf(" ", columns);
    if (at === -1) break;
    lines.push(rest.slice(0, at));
    rest = " ".repeat(hang) + rest.slice(at + 1);
  }
  return [...lines, rest].join("\n");
}
