/** Extracts release notes from the changelog: the version's section without its heading. */

/** Returns the notes, or undefined if the section is missing or empty. Joins wrapped lines, since GitHub renders line breaks. */
export function extractReleaseNotes(changelog, version) {
  const section = changelog.split(/^## /m).find((text) => text.startsWith(`[${version}] - `));
  const notes = section?.slice(section.indexOf("\n")).trim();
  return notes ? `${notes.replace(/\n +(?! |[-*] )/g, " ")}\n` : undefined;
}
