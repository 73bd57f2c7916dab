/** Reads IP addresses and ports from multiaddrs. */
import { isPrivateIp } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'

/**
 * Returns the IP address at the start of a multiaddr if it is a public address, or undefined
 * otherwise.
 */
export function publicIpOf(addr: Multiaddr): string | undefined {
  const { name, value = '' } = addr.getComponents()[0] ?? {}
  return (name === 'ip4' || name === 'ip6') && isPrivateIp(value) === false ? value : undefined
}

/**
 * Returns the TCP port that follows the host in a multiaddr, or undefined if it is not a TCP
 * address.
 */
export function tcpPortOf(addr: Multiaddr): number | undefined {
  const { name, value } = addr.getComponents()[1] ?? {}
  return name === 'tcp' ? Number(value) : undefined
}
