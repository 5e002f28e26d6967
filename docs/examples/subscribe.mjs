// Print where everything stands, then every event. Needs: npm install @nats-io/transport-node
// Usage: node subscribe.mjs FOLDER, the cluster's folder `reader`.
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { connect, nkeyAuthenticator } from "@nats-io/transport-node";

const named = process.argv[2] ? join(process.argv[2], "reader.nk") : process.env.HOLDFAST_NKEY;
const key = named || "reader/reader.nk";
if (!existsSync(key)) {
  console.error(`there is no key ${key}: give the cluster's folder \`reader\` as argument`);
  process.exit(1);
}
const beside = (name) => join(dirname(key), name);
const read = (file) => readFileSync(file, "utf8").trim();
const tls = existsSync(beside("ca.pem"))
  ? { caFile: beside("ca.pem"), certFile: beside("client.pem"), keyFile: beside("client.key") }
  : undefined;
const sign = nkeyAuthenticator(new TextEncoder().encode(read(key)));
// The library alone would sign any text that a server sends. Throwing here would end the client.
const authenticator = (nonce) => {
  if (!nonce || /^[A-Za-z0-9_-]{15,64}$/.test(nonce)) return sign(nonce);
  console.error("refused to sign what a server sent as its nonce");
};
const bus = await connect({
  servers: (process.env.NATS_URL || read(beside("servers"))).split(","),
  authenticator,
  tls,
  maxReconnectAttempts: -1,
  reconnectTimeWait: 1000,
  pingInterval: 2000,
});
const states = "_INBOX_reader_reader.states";
let wanted = true;
// A request or its reply can be lost with a server, so ask until the whole list has come.
const ask = () =>
  wanted &&
  bus.publish("$JS.API.DIRECT.GET.HA_STATE", '{"multi_last": ["ha.state.*.*"]}', { reply: states });
const show = (error, message) => {
  if (error) throw error;
  if ([204, 404].includes(message.headers?.code)) wanted = false; // the end of the list of states
  if (!message.data.length) return;
  const event = message.json();
  console.log(event.time, event.type, event.subject, event.id);
};
bus.subscribe(states, { callback: show });
bus.subscribe("ha.events.*", { callback: show });
ask();
setInterval(ask, 2000);
await bus.flush();
console.log("listening");
(async () => {
  // What happened while there was no connection shows in how things stand now.
  for await (const { type } of bus.status()) {
    if (type === "disconnect") wanted = false; // requests would queue up
    if (type === "reconnect") wanted = true;
  }
})();
const error = await bus.closed();
console.error("the connection is closed for good:", error?.message ?? "by the server");
process.exit(1);
