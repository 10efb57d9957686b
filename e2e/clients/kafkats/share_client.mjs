// A member of a share group that acknowledges by a pattern and prints what it does.
// See README.md of the end-to-end tests for the arguments and the lines, which all test clients share.

/// <reference types="node" />

import { Buffer } from "node:buffer";
import { existsSync, readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { KafkaClient } from "@kafkats/client";

/** @typedef {ConstructorParameters<typeof KafkaClient>[0]} Config */
/** @typedef {import("@kafkats/client").ShareMessage} Message */
/** @typedef {"accept" | "release" | "reject" | "renew"} AckType */

/**
 * @param {string} fallback
 * @returns {{type: "string", default: string}}
 */
function option(fallback) {
  return { type: "string", default: fallback };
}

const { values: args } = parseArgs({
  options: {
    bootstrap: option(""),
    topic: option(""),
    group: option(""),
    "client-id": option(""),
    mode: option("explicit"),
    count: option("0"),
    seed: option("0"),
    "max-poll": option("100"),
    rejects: option("0"),
    work: option("0"),
    poison: option("0"),
    failures: option("0"),
    outage: option(""),
    "outage-every": option("1"),
    settings: option(""),
    renew: option("false"),
    acquire: option(""),
    ca: option(""),
    cert: option(""),
    mechanism: option(""),
    user: option(""),
    password: option(""),
  },
});

/**
 * @param {string} event
 * @param {object} [fields]
 */
function say(event, fields) {
  process.stdout.write(JSON.stringify({ event, ...fields }) + "\n");
}

/** @returns {Config["tls"]} */
function tls() {
  if (!args.ca) {
    return undefined;
  }
  const certificateAndKey = args.cert ? readFileSync(args.cert) : undefined;
  return { enabled: true, ca: readFileSync(args.ca), cert: certificateAndKey, key: certificateAndKey };
}

/** @returns {Config["sasl"]} */
function sasl() {
  switch (args.mechanism) {
    case "":
      return undefined;
    case "PLAIN":
    case "SCRAM-SHA-256":
      return { mechanism: args.mechanism, username: args.user, password: args.password };
    case "OAUTHBEARER":
      return { mechanism: args.mechanism, oauthBearerProvider: async () => ({ value: unsignedToken() }) };
    default:
      throw new Error(`the mechanism ${args.mechanism} is not supported`);
  }
}

function unsignedToken() {
  const now = Math.floor(Date.now() / 1000);
  const parts = [{ alg: "none" }, { sub: args.user, iat: now, exp: now + 3600 }];
  const encoded = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"));
  return encoded.join(".") + ".";
}

/**
 * The pattern that all test clients follow.
 * @param {Message} message
 * @returns {AckType}
 */
function choose(message) {
  if (args.mode.startsWith("implicit")) {
    return "accept"; // the library would do that itself, but would not tell the result
  }
  const offset = Number(message.offset);
  const redelivered = (message.deliveryCount ?? 1) > 1;
  const inOutage = offset % Number(args["outage-every"]) === 0 && existsSync(args.outage);
  if (inOutage || Math.random() * 100 < Number(args.failures)) {
    return "reject";
  }
  if (Number(args.poison) > 0 && offset % Number(args.poison) === 0) {
    return "release";
  }
  if (Number(args.work) > 0) {
    return "accept";
  }
  const total = Number(args.seed) * 31 + message.partition * 7 + offset * 13;
  if (Number(args.rejects) > 0) {
    if (total % 100 >= Number(args.rejects)) {
      return "accept";
    }
    return redelivered ? "reject" : "release";
  }
  if (redelivered) {
    return "accept";
  }
  switch (total % 10) {
    case 0:
      return "release";
    case 1:
      return "reject";
    case 2:
      return args.renew === "true" && offset < 100 ? "renew" : "accept";
    default:
      return "accept";
  }
}

const client = new KafkaClient({
  brokers: args.bootstrap.split(","),
  clientId: args["client-id"],
  tls: tls(),
  sasl: sasl(),
  logLevel: "silent", // the library would log between the events
});

// By default a fetch waits for 5 s, and the library works on nothing until all brokers have answered.
const tuning = args.settings === "default" ? {} : { maxWaitMs: 200, maxRecords: Number(args["max-poll"]) };
const consumer = client.shareConsumer({
  groupId: args.group,
  acquireMode: args.acquire === "record_limit" ? "record_limit" : undefined,
  ...tuning,
});

/** @type {Set<string>} */
const settled = new Set();

/**
 * Resolves when the broker has answered.
 * @param {Message} message
 * @param {AckType} type
 */
async function acknowledge(message, type) {
  const { topic, partition } = message;
  const offset = Number(message.offset);
  say("ack", { topic, partition, offset, delivery_count: message.deliveryCount, type });
  try {
    await message[type === "accept" ? "ack" : type]();
  } catch (error) {
    say("result", { topic, partition, offsets: [offset], error: String(error) });
    return;
  }
  say("result", { topic, partition, offsets: [offset], error: null });
  if (type === "accept" || type === "reject") {
    settled.add(`${partition}/${offset}`);
  }
  if (Number(args.count) > 0 && settled.size >= Number(args.count)) {
    void consumer.stop();
  }
}

/** @param {Message} message */
async function handle(message) {
  if (Number(args.work) > 0) {
    await sleep(Number(args.work));
  }
  let type = choose(message);
  if (type === "renew") {
    await acknowledge(message, type);
    type = "accept";
  }
  // The library collects acknowledgements, and waits for their answers before it fetches again.
  const answered = acknowledge(message, type);
  if (args.mode.endsWith("each")) {
    await answered;
  }
}

process.on("SIGTERM", () => void consumer.stop());
consumer.on("running", () => say("ready"));
consumer.on("error", (error) => say("error", { error: String(error) }));
await client.connect();
try {
  await consumer.runEach(args.topic, handle, { concurrency: 1 });
} finally {
  await client.disconnect();
}
say("closed", { settled: settled.size });
