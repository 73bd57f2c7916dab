/**
 * The TCP transport used by nodes and devices. It extends libp2p's transport with support for
 * link-local IPv6 addresses.
 */
import type { Server } from 'node:net'
import { tcp } from '@libp2p/tcp'
import { ipOf } from '../addresses/interfaces.js'
import { internalsOf } from './internals.js'

/**
 * Returns libp2p's TCP transport, patched to support link-local IPv6 addresses. Such an address is
 * only meaningful together with its interface (the zone). @libp2p/tcp ignores the zone when it
 * dials `/ip6zone/eth0/ip6/fe80::1/tcp/4101`, and drops any incoming socket whose remote address
 * has a zone.
 */
export function nodeTcp(): ReturnType<typeof tcp> {
  const create = tcp({ backlog: 511 })
  return (components) => {
    const transport = create(components)
    const dial = transport.dial.bind(transport)
    const createListener = transport.createListener.bind(transport)
    transport.dial = (addr, options) => {
      const [first] = addr.getComponents()
      // The library passes unknown options on to `net.connect`.
      const scoped = first?.name === 'ip6zone' && { host: `${ipOf(addr)}%${first.value}` }
      return dial(addr, { ...options, ...scoped })
    }
    transport.createListener = (options) => {
      const listener = createListener(options)
      const { server } = internalsOf<{ server: Server }>(listener, 'a TCP listener', {
        server: 'object',
      })
      server.prependListener('connection', (socket) => {
        const [value, zone] = socket.remoteAddress?.split('%') ?? []
        if (zone !== undefined) Object.defineProperty(socket, 'remoteAddress', { value })
      })
      return listener
    }
    return transport
  }
}
