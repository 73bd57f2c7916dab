/** Lists this machine's network interfaces and classifies other IP addresses relative to them. */
import os from 'node:os'
import type { Multiaddr } from '@multiformats/multiaddr'
import { isLoopback, parseIp } from '../../parsing/index.js'

/** One IP address of this machine. */
export interface InterfaceAddress {
  /** The name of the interface, for example `eth0`. */
  name: string
  /** The zone id of the interface, which follows the `%` in a scoped IPv6 address. */
  zone: string
  family: 4 | 6
  address: string
  prefixBits: number
  /**
   * Whether the interface is on a LAN. False for loopback and point-to-point tunnels, which have no
   * link-layer address.
   */
  isLan: boolean
}

/** The ipaddr.js names of the address ranges that are not routed on the internet. */
const PRIVATE_RANGES = ['loopback', 'private', 'carrierGradeNat', 'uniqueLocal', 'linkLocal']

/** Returns the current addresses of all interfaces that are up and have a carrier. */
export function readInterfaces(): InterfaceAddress[] {
  return Object.entries(os.networkInterfaces()).flatMap(([name, own = []]) => {
    const index = own.find(({ scopeid }) => scopeid)?.scopeid
    return own.map(({ family, address, cidr, internal, mac }) => ({
      name,
      zone: process.platform === 'win32' ? String(index ?? 0) : name,
      family: family === 'IPv4' ? (4 as const) : (6 as const),
      address,
      prefixBits: Number(cidr?.split('/')[1] ?? (family === 'IPv4' ? 32 : 128)),
      isLan: !internal && mac !== '00:00:00:00:00:00',
    }))
  })
}

/**
 * Returns the IP address at the start of a multiaddr, skipping any zone, or an empty string if
 * there is none.
 */
export function ipOf(addr: Multiaddr): string {
  const first = addr.getComponents().find(({ name }) => name !== 'ip6zone')
  return first?.name === 'ip4' || first?.name === 'ip6' ? (first.value ?? '') : ''
}

/** Checks whether `ip` is in the subnet of the given interface address. */
export function isInSubnet(ip: string, { address, prefixBits }: InterfaceAddress): boolean {
  const [other, own] = [parseIp(ip), parseIp(address)]
  if (other === undefined || own === undefined || other.kind() !== own.kind()) return false
  return other.match(own, prefixBits)
}

/** Checks whether `ip` is link-local, that is, in 169.254.0.0/16 or fe80::/10. */
export function isLinkLocal(ip: string): boolean {
  return parseIp(ip)?.range() === 'linkLocal'
}

/** Checks whether `ip` is a private address or is in one of the given subnets. */
export function isNearby(ip: string, subnets: readonly InterfaceAddress[]): boolean {
  const isPrivate = PRIVATE_RANGES.includes(parseIp(ip)?.range() ?? '')
  return isPrivate || subnets.some((own) => isInSubnet(ip, own))
}

/**
 * Selects the addresses of a wildcard IPv6 listener that are worth advertising: one per subnet,
 * excluding loopback. With privacy extensions (RFC 8981), an interface has up to a dozen addresses
 * in one subnet, which would crowd out other addresses wherever their number is limited.
 *
 * Node.js does not report which address is the permanent one. Linux lists it last; on other
 * systems, the first address is used as a guess.
 */
export function announcedIpv6(interfaces: readonly InterfaceAddress[]): InterfaceAddress[] {
  const all = interfaces.filter(({ family, address }) => family === 6 && !isLoopback(address))
  if (process.platform === 'linux') all.reverse()
  const firstInSubnet = (own: InterfaceAddress) =>
    all.find((other) => other.name === own.name && isInSubnet(own.address, other))
  return all.filter((own) => (firstInSubnet(own) ?? own) === own)
}
