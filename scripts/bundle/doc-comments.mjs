/**
 * Strips the doc comments of class members, which esbuild keeps unless it minifies whitespace. They make up 4% of the package and are
 * already in the type declarations.
 */

/** esbuild always prints these comments on separate lines. */
const docComment = /^ +\/\*\*(?:(?!\*\/)[^])*\*\/\n/gm;

export function withoutDocComments(code) {
  return code.replace(docComment, "");
}
