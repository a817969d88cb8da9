// js-libp2p in a browser, for browsers.mjs: dials one address, repeats what it hears in the lobby, and reports events.

import { gossipsub } from '@libp2p/gossipsub'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { ping } from '@libp2p/ping'
import { webSockets } from '@libp2p/websockets'
import { webTransport } from '@libp2p/webtransport'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'

// Synchronous: no script of the page runs until the server answers, as in a frozen tab.
function emit (event) {
  const request = new XMLHttpRequest()
  request.open('POST', '/', false)
  request.send(JSON.stringify(event))
}

// The IDs of warren's rooms. js-libp2p's own consist of author and number.
const msgIdFn = async ({ data }) => new Uint8Array(await crypto.subtle.digest('SHA-256', data))

try {
  const node = await createLibp2p({
    transports: [webSockets(), webTransport()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    // In a browser, js-libp2p would refuse loopback addresses and WebSockets without TLS.
    connectionGater: { denyDialMultiaddr: () => false },
    // The monitor's pings would compete with those below, and time out while the page is frozen.
    connectionMonitor: { enabled: false },
    services: { identify: identify(), ping: ping(), pubsub: gossipsub({ msgIdFn }) }
  })
  const { pubsub } = node.services
  node.addEventListener('peer:identify', ({ detail }) => emit({ event: 'identified', addrs: detail.listenAddrs.map(String) }))
  pubsub.addEventListener('message', ({ detail: { data } }) => {
    const text = new TextDecoder().decode(data)
    if (text === 'sleep') emit({ event: 'asleep' })
    if (text === 'leave') node.stop()
    else pubsub.publish('lobby', new TextEncoder().encode(`re: ${text}`))
  })
  pubsub.subscribe('lobby')
  const addr = multiaddr(location.hash.slice(1))
  await node.dial(addr, { signal: AbortSignal.timeout(30_000) })
  // More streams than may be open at once.
  for (let count = 0; count < 40; count++) await node.services.ping.ping(addr)
  emit({ event: 'dialled' })
} catch (error) {
  emit({ event: 'dialled', error: error.message })
}
