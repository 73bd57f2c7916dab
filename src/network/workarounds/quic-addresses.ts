/** The QUIC library reads the machine's addresses only once, when it is loaded. */
import os from 'node:os'
import type { quic } from '@chainsafe/libp2p-quic'
import { multiaddr } from '@multiformats/multiaddr'

/** Patches the QUIC transport so that a wildcard listener reports the current addresses. */
export function withCurrentAddresses(create: ReturnType<typeof quic>): ReturnType<typeof quic> {
  return (components) => {
    const transport = create(components)
    const createListener = transport.createListener.bind(transport)
    transport.createListener = (options) => {
      const listener = createListener(options)
      const listen = listener.listen.bind(listener)
      const getAddrs = listener.getAddrs.bind(listener)
      let version: string | undefined
      listener.listen = (addr) => {
        version = /^\/ip([46])\/(0\.0\.0\.0|::)\//.exec(addr.toString())?.[1]
        return listen(addr)
      }
      listener.getAddrs = () => {
        const addrs = getAddrs()
        const port = addrs[0]?.getComponents().find(({ name }) => name === 'udp')?.value
        if (version === undefined || port === undefined) return addrs
        return Object.values(os.networkInterfaces())
          .flatMap((own = []) => own.filter(({ family }) => family === `IPv${version}`))
          .map(({ address }) => multiaddr(`/ip${version}/${address}/udp/${port}/quic-v1`))
      }
      return listener
    }
    return transport
  }
}
