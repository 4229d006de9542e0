/** Makes grpc-js calls on command. caller.ts documents the line protocol. Usage: caller.mjs HOST:PORT */
import { createInterface } from "node:readline";
import { Client, credentials, Metadata } from "@grpc/grpc-js";

const client = new Client(process.argv[2], credentials.createInsecure());
const calls = new Map();
const identity = (message) => message;
const emit = (...words) => void process.stdout.write(`${words.join(" ")}\n`);

function start(number, call) {
  calls.set(number, call);
  call.on("status", ({ code, details }) => {
    calls.delete(number);
    emit(number, "end", code, details);
  });
}

const verbs = {
  unary(number, path, deadlineMs, message) {
    const options = { deadline: Date.now() + Number(deadlineMs) };
    const request = Buffer.from(message, "base64");
    const onResponse = (error, response) => {
      if (error === null) emit(number, "message", response.toString("base64"));
    };
    start(number, client.makeUnaryRequest(path, identity, identity, request, new Metadata(), options, onResponse));
  },
  open(number, path) {
    const call = client.makeBidiStreamRequest(path, identity, identity, new Metadata());
    call.on("data", (message) => emit(number, "message", message.toString("base64")));
    // The "status" handler reports the error.
    call.on("error", () => undefined);
    start(number, call);
  },
  send(number, message) {
    calls.get(number).write(Buffer.from(message, "base64"));
  },
  cancel(number) {
    // The call may already have ended.
    calls.get(number)?.cancel();
  },
};

const lines = createInterface({ input: process.stdin });
lines.on("line", (line) => {
  const [verb, ...words] = line.split(" ");
  verbs[verb](...words);
});
lines.on("close", () => process.exit());
