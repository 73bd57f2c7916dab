/**
 * Runs in a network namespace: libp2p's mDNS library, configured with our service name.
 * Announces the multiaddrs in its arguments, and prints each response that it hears as a line of
 * JSON.
 */
import { defaultLogger } from '@libp2p/logger'
import { mdns } from '@libp2p/mdns'
import { multiaddr } from '@multiformats/multiaddr'

const addrs = process.argv.slice(2).map((addr) => multiaddr(addr))
const components = { logger: defaultLogger(), addressManager: { getAddresses: () => addrs } }
const create = mdns({ serviceTag: '_dps._udp.local', interval: 500 })
const discovery = create(components as unknown as Parameters<typeof create>[0])
discovery.addEventListener('peer', ({ detail: { id, multiaddrs } }) => {
  process.stdout.write(`${JSON.stringify({ peerId: `${id}`, addrs: multiaddrs.map(String) })}\n`)
})
await (discovery as unknown as { start(): Promise<void> }).start()
