/** Unless it removes line breaks too, esbuild keeps the comments of class members. The declarations have them, and they are 4 % of the package. */

/** esbuild prints such a comment on lines of its own. */
const docComment = /^ +\/\*\*(?:(?!\*\/)[^])*\*\/\n/gm;

export function withoutDocComments(code) {
  return code.replace(docComment, "");
}
