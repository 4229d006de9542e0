/** Reads and writes the small subset of XML that S3 uses: elements with text or children, never nested in an element of the same name. */

/** Returns the name of the root element, or undefined if the text is not a complete XML document. */
export function rootName(xml: string): string | undefined {
  const text = xml.trim();
  const [, name, isEmpty] = /^(?:<\?xml[^>]*>\s*)?<(\w+)(?:\s[^>]*?)?(\/)?>/.exec(text) ?? [];
  return isEmpty !== undefined || text.endsWith(`</${name}>`) ? name : undefined;
}

/** Returns the unparsed content of each element with this name. */
export function elements(xml: string, name: string): readonly string[] {
  const start = new RegExp(`<${name}(?:\\s[^<>]*)?(?<!/)>`, "g");
  const found: string[] = [];
  while (start.test(xml)) {
    const end = xml.indexOf(`</${name}>`, start.lastIndex);
    if (end === -1) break;
    found.push(xml.slice(start.lastIndex, end));
    start.lastIndex = end;
  }
  return found;
}

const entities: Readonly<Record<string, string>> = { amp: "&", apos: "'", gt: ">", lt: "<", quot: '"' };

/** Returns the text of the first element with this name, or "" if there is none. */
export function elementText(xml: string, name: string): string {
  const [content = ""] = elements(xml, name);
  return content.replace(/&(amp|apos|gt|lt|quot|#\d+|#x[\dA-Fa-f]+);/g, (whole, entity: string) => {
    if (!entity.startsWith("#")) return entities[entity] ?? whole;
    const codePoint = Number(entity.replace("#", "0"));
    return codePoint <= 0x10ffff ? String.fromCodePoint(codePoint) : whole;
  });
}

export function textElement(name: string, text: string | number): string {
  const escaped = String(text).replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
  return `<${name}>${escaped}</${name}>`;
}

export function xmlDocument(root: string, children: readonly string[]): Buffer {
  return Buffer.from(`<${root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${children.join("")}</${root}>`);
}
