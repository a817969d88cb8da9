// js-libp2p judges warren's WebSocket in both directions and, from Chromium, its WebSocket and WebTransport.
// With --sleep SECONDS the page also stands still for that long. That counts all bytes on loopback, so it needs a
// network namespace of its own. --only TEXT selects checks by their titles.

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildSync } from 'esbuild'

const word = { type: 'string' }
const { values: options } = parseArgs({ options: { browsers: { type: 'boolean' }, warren: word, sleep: word, only: word } })
assert(options.warren, 'name the program by --warren PATH')
const scratch = mkdtempSync(`${tmpdir()}/warren-browsers-`)
const directory = () => mkdtempSync(`${scratch}/`)
const cleanups = []
const cleanUp = () => cleanups.splice(0).forEach((cleanup) => cleanup())
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
process.on('exit', () => {
  cleanUp()
  rmSync(scratch, { recursive: true, maxRetries: 10 })
})

class Events {
  all = []

  async take (name, fits = () => true) {
    for (const end = Date.now() + 90_000; Date.now() < end; await pause(20)) {
      const at = this.all.findIndex((event) => event.event === name && fits(event))
      if (at >= 0) return this.all.splice(at, 1)[0]
    }
    throw new Error(`no ${name} after ${JSON.stringify(this.all).slice(-1000)}`)
  }
}

// In a process group, so that its children end with it.
function start ([program, ...args], stdio) {
  const child = spawn(program, args, { stdio, detached: true, env: { RUST_LOG: 'error', ...process.env } })
  cleanups.push(() => child.exitCode === null && child.signalCode === null && process.kill(-child.pid, 'SIGKILL'))
  return child
}

class Peer extends Events {
  constructor (...command) {
    super()
    this.child = start(command, ['pipe', 'pipe', 'inherit'])
    createInterface({ input: this.child.stdout }).on('line', (line) => this.all.push(JSON.parse(line)))
  }

  ask (cmd, fields) {
    this.child.stdin.write(JSON.stringify({ cmd, ...fields }) + '\n')
    return this.take('ok', (event) => event.cmd === cmd)
  }

  hear (text) {
    return this.take('message', (event) => event.text === text)
  }
}

// Each process that is killed under libfaketime leaves a semaphore named by its process ID. The library accepts one of an earlier
// process with the same ID, and the command `faketime` does not. The dynamic linker expands $LIB.
const LIBFAKETIME = '/usr/$LIB/faketime/libfaketimeMT.so.1'

// A warren, and its address for a transport. `days`: how far its clock is off.
async function warren (transport, days) {
  const clock = days ? ['env', `LD_PRELOAD=${LIBFAKETIME}`, 'DONT_FAKE_MONOTONIC=1', `FAKETIME=${days}d`] : []
  const listen = transport === 'ws' ? '/ip4/127.0.0.1/tcp/0' : '/ip4/127.0.0.1/udp/0/quic-v1'
  const node = new Peer(...clock, options.warren, 'run', '--json', '--plain', '--no-discovery', '--control', 'off',
    '--secret-key-seed', '1', '--state-dir', directory(), '--listen', listen)
  await node.take('listening')
  return [node, (await node.ask('status')).browsers[0]]
}

let bundle
async function browser (addr) {
  bundle ??= buildSync({ entryPoints: [`${import.meta.dirname}/page.mjs`], bundle: true, format: 'esm', write: false })
  const page = new Events()
  const server = createServer(async (request, response) => {
    if (request.url === '/page.js') return response.setHeader('content-type', 'text/javascript').end(bundle.outputFiles[0].text)
    if (request.method === 'GET') return response.end('<!doctype html><script type="module" src="/page.js"></script>')
    const event = await json(request)
    page.all.push({ ...event, wake: () => response.end() })
    if (event.event !== 'asleep') response.end()
  })
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  cleanups.push(() => server.close())
  start(['chromium', '--headless', '--no-sandbox', '--disable-gpu', '--no-proxy-server', '--disable-background-networking',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1', '--remote-debugging-port=0', `--user-data-dir=${directory()}`,
    `http://127.0.0.1:${server.address().port}/#${addr}`], 'ignore')
  return page
}

async function withNode (warrenDials) {
  const [node, addr] = await warren('ws')
  const js = new Peer(process.execPath, `${import.meta.dirname}/peer.mjs`, '--listen', '/ip4/127.0.0.1/tcp/0/ws')
  const theirs = await js.take('listening')
  await (warrenDials ? node.ask('connect', { addr: theirs.addr }) : js.ask('connect', { addr }))
  await Promise.all([node.take('member_joined'), js.take('member_joined')])
  for (const [from, to, text] of [[node, js, 'a'], [js, node, 'b'], [node, js, 'c'.repeat(16_000)], [js, node, 'd'.repeat(16_000)]]) {
    await from.ask('send', { text })
    await to.hear(text)
  }
}

async function withBrowser (transport) {
  const [node, addr] = await warren(transport)
  const page = await browser(addr)
  assert.ifError((await page.take('dialled')).error)
  assert((await node.take('peer_connected')).addr.endsWith(`/${transport}`))
  assert((await page.take('identified')).addrs.includes(addr.split('/p2p/')[0]))
  await node.take('member_joined')
  // More than a window.
  for (let count = 0; count < 20; count++) {
    const text = `${count}`.padEnd(16_000, 'x')
    await node.ask('send', { text })
    await node.hear(`re: ${text}`)
  }
  const figures = options.sleep && await sleep(node, page)
  assert.deepEqual(node.all.filter(({ event }) => event === 'peer_disconnected'), [])
  await node.ask('send', { text: 'leave' })
  await node.take('peer_disconnected')
  return figures
}

async function sleep (node, page) {
  const bytes = () => Number(readFileSync('/proc/net/dev', 'utf8').match(/\blo:\s*(\d+)/)[1])
  await node.ask('send', { text: 'sleep' })
  const { wake } = await page.take('asleep')
  // A node that speaks checks its connections.
  await node.ask('send', { text: 'meanwhile' })
  await pause(20_000)
  const before = bytes()
  await pause(options.sleep * 1000)
  const rate = Math.round((bytes() - before) * 60 / options.sleep)
  const woken = Date.now()
  wake()
  await node.hear('re: meanwhile')
  const back = Date.now() - woken
  const figures = `asleep ${rate} bytes a minute, back after ${back} ms`
  assert(rate < 1000 && back < 5000, figures)
  return figures
}

async function olderAddress () {
  const [[, older], [, present]] = [await warren('webtransport', -12), await warren('webtransport')]
  const page = await browser(older.replace(/udp\/\d+/, present.match(/udp\/\d+/)[0]))
  assert.ifError((await page.take('dialled')).error)
}

async function expired () {
  const [node, addr] = await warren('webtransport', -15)
  const { error } = await (await browser(addr)).take('dialled')
  assert.match(error, /handshake failed/)
  assert.equal((await node.ask('status')).connections, 0)
  return error
}

for (const [title, check, ...needs] of [
  ['js dials warren over WebSocket', () => withNode(false)],
  ['warren dials js over WebSocket', () => withNode(true)],
  ['Chromium talks over WebSocket', () => withBrowser('ws'), 'chromium'],
  ['Chromium talks over WebTransport', () => withBrowser('webtransport'), 'chromium'],
  ['an address of 12 days ago works', olderAddress, 'chromium', 'faketime'],
  ['an expired certificate is refused', expired, 'chromium', 'faketime']
]) {
  if (!title.includes(options.only ?? '')) continue
  const missing = needs.find((program) => spawnSync(program, ['--version']).error)
  try {
    console.log(missing ? `skipped: ${title}: no ${missing}` : `ok    ${[title, await check()].filter(Boolean).join(': ')}`)
  } catch (error) {
    console.log(`FAIL  ${title}: ${error.message}`)
    process.exitCode = 1
  }
  cleanUp()
}
process.exit()
