/** Guesses whether a value is a secret, from its key and its text. All patterns take linear time. No I/O. */

const secretWords = [
  "secrets?",
  "pass(?:word|phrase|wd)?s?",
  "pwd",
  "credentials?",
  "creds",
  "tokens?",
  "(?:api|access|private|secret|signing|encryption|master|license|client|tls|ssh) ?keys?",
];
/** Matches a name that ends in a secret word, so that `db_password` matches and `password_min_length` does not. */
const secretName = new RegExp(`(?:^| )(?:${secretWords.join("|")})(?: (?:hash|value|data|base64|b64|txt|json|\\d+))?$`);
/** Names such as `PGPASSWORD` have no separator before the word. */
const joinedSecretName = /(?:password|passwd|secret|(?:auth|access|api)token)$/;
const keyFileName = /\.(?:key|p12|pfx|jks)$/i;

function isSecretName(name: string): boolean {
  const words = name
    .slice(-64)
    .replace(/([a-z])([A-Z\d])/g, "$1 $2")
    .replace(/[^A-Za-z\d]+/g, " ")
    .trim()
    .toLowerCase();
  return secretName.test(words) || joinedSecretName.test(words);
}

/** Matches the name of a field in JSON, YAML, TOML, an env file, a query string or XML. The field must have a value. */
const field =
  /(?<![\w.-])([\w.-]{3,64})\\?["']?[ \t]{0,16}[:=>](?!\s{0,16}(?:""|''|null\b|true\b|false\b|$))\s{0,16}[^\s<,]/g;
/** Matches the name in a name-value pair, as in the environment of a Kubernetes container. */
const namedValue = /\b(?:name|key)"?: ?"?([\w.-]{3,64})"?,?\s{1,32}"?value\b|"(?:name|key)":"([\w.-]{3,64})","value"/g;

const secretFormats = [
  /-----BEGIN [A-Z ]{0,24}PRIVATE KEY/,
  /:\/\/[^\s:/@]{0,128}:[^\s/@]{1,256}@/, // a URL with a password
  /(?<![\w-])eyJ[\w-]{8,512}\.eyJ/, // a JWT
  /\b(?:Bearer|Basic) (?=[a-z]{0,64}[A-Z\d])[\w+/.=-]{16}/,
  /\$(?:2[aby]\$\d\d|argon2(?:id|i|d)|scrypt)\$/, // a password hash
  /\b(?:AKIA|ASIA)[A-Z\d]{16}\b/, // AWS
  /\bAIza[\w-]{35}/, // Google
  /\b(?:gh[pousr]_|github_pat_|glpat-|npm_|xox[abprs]-|[sr]k_live_|hvs\.)(?=[a-z_-]{0,64}[A-Z\d])[\w-]{16}/,
  /\bhooks\.slack\.com\/services\//,
];

/**
 * Whether a value looks like a secret or contains one: a segment of its key or one of its fields is named like a secret, or the text has a
 * well-known secret format. An empty value is never a secret.
 */
export function looksLikeSecret(key: string, text: string): boolean {
  if (text === "") return false;
  if (keyFileName.test(key) || key.split(/[/:]/).some(isSecretName)) return true;
  if (secretFormats.some((format) => format.test(text))) return true;
  for (const pattern of [field, namedValue]) {
    for (const [, name, other] of text.matchAll(pattern)) if (isSecretName(name ?? other ?? "")) return true;
  }
  return false;
}
