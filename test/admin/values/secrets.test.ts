/** Tests which values look like secrets. */
import { expect, it } from "vitest";
import { looksLikeSecret } from "../../../src/admin/values/secrets.js";

it.each([
  "db/password",
  "db/DB_PASSWORD",
  "env/PGPASSWORD",
  "stripe/apiKey",
  "stripe/api-key",
  "app.client.secret",
  "app:github:token",
  "/registry/secrets/default/db",
  "users/ada/password_hash",
  "tls/server.key",
])("treats the value of %s as a secret, unless it is empty", (key) => {
  expect([looksLikeSecret(key, "x"), looksLikeSecret(key, "")]).toEqual([true, false]);
});

it.each(["db/host", "auth/password_min_length", "auth/token_ttl", "cache/key", "office/secretary", "sea/compass"])(
  "does not treat the value of %s as a secret",
  (key) => expect(looksLikeSecret(key, "x")).toBe(false),
);

it.each([
  '{"host":"db","password":"hunter2"}',
  '{"inner":"{\\"password\\":\\"hunter2\\"}"}',
  "db:\n  password: hunter2\n",
  "password: |\n  hunter2\n",
  "export AWS_SECRET_ACCESS_KEY=abc",
  "host=db;pwd=hunter2",
  "https://example.com/?a=1&access_token=abc",
  "<password>hunter2</password>",
  "- name: DB_PASSWORD\n  value: hunter2",
  '[{"name":"DB_PASSWORD","value":"hunter2"}]',
  "postgres://ada:hunter2@db/shop",
  "redis://:hunter2@cache",
  "-----BEGIN RSA PRIVATE KEY-----\nMII",
  "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhZGEifQ.c2ln",
  `Bearer ${"aB3".repeat(8)}`,
  `$2b$10$${"a".repeat(53)}`,
  `ghp_${"aB3".repeat(12)}`,
  `AKIA${"A".repeat(16)}`,
])("finds the secret in %j", (text) => expect(looksLikeSecret("config", text)).toBe(true));

it.each([
  '{"host":"db","port":5432}',
  '{"password":"","token":null,"useToken":true}',
  "password_file: /run/db\nsecretName: db",
  "postgres://ada@db:5432/shop",
  "-----BEGIN CERTIFICATE-----\nMII",
  "Basic internationalization is on. Reset your password today.",
  "0a1b2c3d4e5f60718293a4b5c6d7e8f901234567",
])("finds no secret in %j", (text) => expect(looksLikeSecret("config", text)).toBe(false));

it.each(["a", " ", "a:", "://a", "eyJ", "name: a "])("finishes on a megabyte of %j", (unit) => {
  const text = unit.repeat(1_000_000 / unit.length);
  expect(looksLikeSecret(text.slice(0, 100_000), text)).toBe(false);
});
