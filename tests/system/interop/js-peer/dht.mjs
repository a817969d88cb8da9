// Many peers that send the largest messages of the DHT, for tests/system/interop/dht. They print their addresses.
//
//   dht.mjs answers|stalls IP...   servers of the public DHT, which answer with 4 MiB, or with all but its last byte
//   dht.mjs requests IP... NODE    clients of the private DHT, which fill the store of NODE, and send 64 KiB and 4 MiB

import { randomBytes } from 'node:crypto'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'

const [REQUEST, ANSWER] = [64 * 1024, 4 * 1024 * 1024]
const [ADD_PROVIDER, GET_PROVIDERS] = [2, 3]
const [KEY, CLOSER, PROVIDERS] = [2, 8, 9]

const [mode, ...ips] = process.argv.slice(2)
const target = mode === 'requests' ? multiaddr(ips.pop()) : undefined

/** @type {(number: number) => number[]} */
const varint = (number) => number < 128 ? [number] : [number % 128 + 128, ...varint(number >> 7)]
/** @type {(tag: number, ...parts: Uint8Array[]) => Buffer} */
const field = (tag, ...parts) => Buffer.concat([Buffer.from([8 * tag + 2]), framed(...parts)])
/** @type {(...parts: Uint8Array[]) => Buffer} */
const framed = (...parts) => Buffer.concat([Buffer.from(varint(Buffer.concat(parts).length)), ...parts])
const randomKey = () => Buffer.concat([Buffer.from([0x12, 32]), randomBytes(32)])

const peers = await Promise.all(ips.map((ip) => createLibp2p({
  addresses: { listen: [`/ip4/${ip}/tcp/4001`] },
  transports: [tcp()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()],
  // The monitor closes a connection whose ping is late, which would relieve the node that these peers load.
  connectionMonitor: { enabled: false },
  services: { identify: identify() }
})))

/** @type {(peer: import('libp2p').Libp2p) => import('@multiformats/multiaddr').Multiaddr} */
const addressOf = (peer) => multiaddr(`/ip4/${ips[peers.indexOf(peer)]}/tcp/4001`)

// The longest addresses that a node keeps. They lead to a port of these machines at which nobody listens.
const circuits = Buffer.concat(Array.from({ length: 40 }, (_, n) => {
  return field(2, multiaddr(`/ip4/${ips[0]}/tcp/${1 + n}/p2p/${peers[0].peerId}/p2p-circuit`).bytes)
}))

/**
 * A message of nearly this size: these fields, and then providers.
 * @param {number} size
 * @param {Buffer[]} fields
 */
function largest (size, fields) {
  const count = Math.floor((size - 2 - Buffer.concat(fields).length) / (circuits.length + 50))
  const providers = Array.from({ length: count }, () => field(PROVIDERS, field(1, randomKey()), circuits))
  return framed(Buffer.from([8, GET_PROVIDERS]), ...fields, ...providers)
}

/**
 * @param {import('@libp2p/interface').Stream} stream
 * @param {Buffer} bytes
 */
async function send (stream, bytes) {
  if (!stream.send(bytes)) await stream.onDrain()
}

/** @param {import('libp2p').Libp2p} peer */
function serve (peer) {
  const others = [...peers].sort(() => Math.random() - 0.5).slice(0, 20)
  const closer = others.map((other) => {
    return field(CLOSER, field(1, other.peerId.toMultihash().bytes), field(2, addressOf(other).bytes), circuits)
  })
  const answer = largest(ANSWER, closer)
  return peer.handle('/ipfs/kad/1.0.0', (stream) => send(stream, mode === 'stalls' ? answer.subarray(0, -1) : answer))
}

/**
 * @param {import('libp2p').Libp2p} peer
 * @param {Buffer[]} keys
 * @param {Buffer[]} large
 */
async function ask (peer, keys, large) {
  const open = () => peer.dialProtocol(target, '/warren/kad/1.0.0')
  const record = field(PROVIDERS, field(1, peer.peerId.toMultihash().bytes), circuits)
  const records = keys.map((key) => framed(Buffer.from([8, ADD_PROVIDER]), field(KEY, key), record))
  await send(await open(), Buffer.concat(records))
  // The node refuses some of these streams, and ends others for those of other peers.
  await Promise.allSettled(Array.from({ length: 8 }, async (_, n) => {
    await send(await open(), large[n % large.length])
  }))
}

if (target) {
  const keys = [0, 1].map(() => Array.from({ length: 32 }, randomKey))
  const [fitting, tooLong] = [REQUEST, ANSWER].map((size) => largest(size, [field(KEY, keys[0][0])]))
  const large = [fitting, fitting.subarray(0, -1), fitting, tooLong]
  peers.forEach((peer, n) => setTimeout(() => ask(peer, keys[n % 2], large).catch(console.error), 100 * n))
} else {
  await Promise.all(peers.map(serve))
}
console.log(peers.map((peer) => `${addressOf(peer)}/p2p/${peer.peerId}`).join(' '))
