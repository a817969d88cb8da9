// DHT nodes of npm's bittorrent-dht, which has IPv4 only. Reads a line of JSON with their addresses and all others',
// and runs until its input ends. The argument is the folder in which the package is installed.
import { createPublicKey, verify } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";

const { default: DHT } = await import(`${process.argv[2]}/node_modules/bittorrent-dht/index.js`);

function isSigned(signature, message, key) {
  const jwk = { kty: "OKP", crv: "Ed25519", x: Buffer.from(key).toString("base64url") };
  return verify(null, message, createPublicKey({ key: jwk, format: "jwk" }), signature);
}

const input = createInterface({ input: process.stdin }).on("close", () => process.exit(0));
const plan = JSON.parse((await once(input, "line"))[0]);
const nodes = [];
for (const [host] of plan.own) {
  // The default is a list of public hosts.
  const node = new DHT({ bootstrap: false, verify: isSigned, maxValues: 100000 });
  if (nodes.length < plan.withoutBep44) {
    // Half of them say nothing, as jech/dht, and half answer with an error.
    const refuse = (query, peer) => node._rpc.error(peer, query, [204, "Method Unknown"]);
    node._onget = node._onput = nodes.length % 2 ? refuse : () => {};
  }
  await new Promise((resolve) => node.listen(plan.port, host, resolve));
  nodes.push(node);
}
input.on("line", () => {
  const hosts = plan.all.filter((host) => !host.includes(":"));
  for (const node of nodes) for (const host of hosts) node.addNode({ host, port: plan.port });
});
console.log("listening");
