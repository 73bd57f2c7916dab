/** The network interfaces of this machine, and how other addresses relate to them. */
import os from 'node:os'
import type { Multiaddr } from '@multiformats/multiaddr'
import { isLoopback, parseIp } from '../../parsing/index.js'

/** One IP address of this machine. */
export interface InterfaceAddress {
  /** The name of the interface, for example `eth0`. */
  name: string
  /** The text that identifies the interface after the `%` of a scoped IPv6 address. */
  zone: string
  family: 4 | 6
  address: string
  prefixBits: number
  /** False for loopback and for point-to-point tunnels, which have no link-layer address. */
  isLan: boolean
}

/** Ranges that are not routed on the internet, by the names that ipaddr.js gives them. */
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

/** Returns the IP address with which a multiaddr begins (after its zone, if any), or an empty string. */
export function ipOf(addr: Multiaddr): string {
  const first = addr.getComponents().find(({ name }) => name !== 'ip6zone')
  return first?.name === 'ip4' || first?.name === 'ip6' ? (first.value ?? '') : ''
}

/** Whether `ip` is in the subnet of an address of this machine. */
export function isInSubnet(ip: string, { address, prefixBits }: InterfaceAddress): boolean {
  const [other, own] = [parseIp(ip), parseIp(address)]
  if (other === undefined || own === undefined || other.kind() !== own.kind()) return false
  return other.match(own, prefixBits)
}

/** Whether `ip` is in 169.254.0.0/16 or fe80::/10. */
export function isLinkLocal(ip: string): boolean {
  return parseIp(ip)?.range() === 'linkLocal'
}

/** Whether `ip` is a private address, or is in one of these subnets. */
export function isNearby(ip: string, subnets: readonly InterfaceAddress[]): boolean {
  const isPrivate = PRIVATE_RANGES.includes(parseIp(ip)?.range() ?? '')
  return isPrivate || subnets.some((own) => isInSubnet(ip, own))
}

/**
 * Chooses which addresses of a wildcard IPv6 listener are worth announcing: one for each subnet, and no loopback. With
 * privacy extensions (RFC 8981), an interface has up to a dozen addresses in one subnet, which would crowd out the
 * others wherever the number of addresses is limited.
 *
 * Node.js doesn't tell which address is the permanent one. Linux lists it last; elsewhere the first one is a guess.
 */
export function announcedIpv6(interfaces: readonly InterfaceAddress[]): InterfaceAddress[] {
  const all = interfaces.filter(({ family, address }) => family === 6 && !isLoopback(address))
  if (process.platform === 'linux') all.reverse()
  const firstInSubnet = (own: InterfaceAddress) =>
    all.find((other) => other.name === own.name && isInSubnet(own.address, other))
  return all.filter((own) => (firstInSubnet(own) ?? own) === own)
}
