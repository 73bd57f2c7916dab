/** Reads the multiaddrs at which a peer is reached through a relay. */

const CIRCUIT = /^(\/(?:ip[46]|dns[46]?)\/[^/]+\/tcp\/\d+)\/p2p\/(\w+)\/p2p-circuit(?:\/p2p\/\w+)?$/

/** A relay's peer id, and its TCP multiaddr without that id. */
export interface RelayAddress {
  peerId: string
  addr: string
}

/**
 * Returns the relay in a multiaddr of the form `/ip4/HOST/tcp/PORT/p2p/RELAY/p2p-circuit`, which may
 * end with the target's peer id. Returns undefined for any other multiaddr.
 */
export function relayIn(addr: string): RelayAddress | undefined {
  const match = CIRCUIT.exec(addr)
  return match ? { addr: match[1]!, peerId: match[2]! } : undefined
}

/** Returns the name by which people know a relay: its host, and its port unless that is 4101. */
export function relayName({ addr }: Pick<RelayAddress, 'addr'>): string {
  const [, protocol, host, , port] = addr.split('/')
  if (port === '4101') return host!
  return protocol === 'ip6' ? `[${host}]:${port}` : `${host}:${port}`
}

/** Precedes the network that a relay reports for a browser, in the name of a request's sender. */
export const RELAYED_SENDER = 'relayed '
