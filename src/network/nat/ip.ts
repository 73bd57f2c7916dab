/** Reads IP addresses and ports from multiaddrs. */
import { isPrivateIp } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'

/** Returns the IP address with which the multiaddr begins, if it is an address of the internet. */
export function publicIpOf(addr: Multiaddr): string | undefined {
  const { name, value = '' } = addr.getComponents()[0] ?? {}
  return (name === 'ip4' || name === 'ip6') && isPrivateIp(value) === false ? value : undefined
}

export function tcpPortOf(addr: Multiaddr): number | undefined {
  const { name, value } = addr.getComponents()[1] ?? {}
  return name === 'tcp' ? Number(value) : undefined
}
