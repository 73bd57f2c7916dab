/** Chooses which addresses a node listens on, and which of them it advertises to other peers. */
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { isLoopback, rangeOf } from '../../parsing/index.js'
import {
  announcedIpv6,
  type InterfaceAddress,
  ipOf,
  isLinkLocal,
  readInterfaces,
} from '../addresses/interfaces.js'
import { withoutPeer } from '../addresses/multiaddrs.js'
import { PEER_ADDRS_MAX } from '../workarounds/peer-store.js'
import type { HostInit } from './init.js'

/**
 * Returns the multiaddrs to listen on: `listen`, plus an IPv6 counterpart for each TCP listener on
 * 0.0.0.0 if `localIpv6` is set.
 */
export function listenAddrsOf({ listen, localIpv6 }: HostInit): string[] {
  const ports = listen.flatMap((addr) => /^\/ip4\/0\.0\.0\.0\/tcp\/(\d+)$/.exec(addr)?.[1] ?? [])
  return [...listen, ...(localIpv6 ? ports.map((port) => `/ip6/::/tcp/${port}`) : [])]
}

/** The addresses of a node from each source, without its peer id. */
export interface OwnAddresses {
  /** The addresses of the listeners, with wildcards expanded. */
  bound: Multiaddr[]
  /** From the settings. */
  announced: readonly string[]
  /** The public addresses that the node has discovered for itself. */
  found: readonly string[]
  /** Its addresses at its relays. */
  relayed: readonly string[]
}

/**
 * Returns the addresses to advertise to all peers, without the peer id. Announced addresses replace
 * those of the listeners, but if one is public, the private ones stay. Many routers don't let a
 * machine on the local network connect to their public address.
 */
export function advertisedAddrs(own: OwnAddresses, init: HostInit): string[] {
  const { announced, found, relayed } = own
  const listening = publishedAddrs(own.bound, init).map(withoutPeer)
  const isPrivate = (addr: string) => ['private', 'uniqueLocal'].includes(rangeOf(addr))
  const local = announced.some((addr) => rangeOf(addr) === 'unicast') ? listening : []
  const direct =
    announced.length > 0 ? [...announced, ...local.filter(isPrivate)] : [...found, ...listening]
  const distinct = [...new Set(direct)]
  // Peers keep only the first addresses.
  if (relayed.length > 0) distinct.splice(PEER_ADDRS_MAX - relayed.length)
  return [...distinct, ...relayed]
}

/**
 * Selects the addresses of the listeners. Those of the listener that `localIpv6`
 * adds come last and are pruned, because an invitation can hold only a few addresses and a member
 * record at most {@link PEER_ADDRS_MAX}.
 *
 * @param bound the addresses of the listeners, with wildcards expanded
 */
function publishedAddrs(bound: Multiaddr[], { localIpv6 }: HostInit): Multiaddr[] {
  if (!localIpv6) return bound
  const isIpv6 = (addr: Multiaddr) => ipOf(addr).includes(':')
  const chosen = announcedIpv6(readInterfaces()).map(({ address }) => address)
  const ipv4 = bound.filter((addr) => !isIpv6(addr))
  const ipv6 = bound.filter((addr) => chosen.includes(ipOf(addr)))
  return [...ipv4, ...ipv6.slice(0, Math.max(0, PEER_ADDRS_MAX - ipv4.length))]
}

/**
 * Returns the multiaddrs, without the peer id, at which peers on the network of one interface can
 * reach this node. Unlike the addresses advertised to all peers, these include link-local
 * addresses. If the node does not listen on this interface, its loopback addresses are returned,
 * which only peers on the same machine use.
 *
 * @param bound the addresses of the listeners, with wildcards expanded
 */
export function addrsOnLink(
  link: InterfaceAddress,
  interfaces: readonly InterfaceAddress[],
  bound: readonly Multiaddr[],
  init: HostInit,
): string[] {
  const here = interfaces.filter(({ name }) => name === link.name)
  // A link-local IPv6 address is only useful to a peer that receives it over IPv6, and therefore
  // knows its zone.
  const ipv6 = announcedIpv6(here).filter((own) => link.family === 6 || !isLinkLocal(own.address))
  const preferred = [...here.filter(({ family }) => family === 4), ...ipv6]
  const wildcards = listenAddrsOf(init).filter((addr) => /^\/ip.\/(0\.0\.0\.0|::)\//.test(addr))
  const addrs = bound.flatMap((addr) => {
    const [text, ip] = [withoutPeer(addr), ipOf(addr)]
    const [, version, , ...rest] = text.split('/')
    const at = (host: string) => ['', version, host, ...rest].join('/')
    const any = at(version === 'ip4' ? '0.0.0.0' : '::')
    const anyPort = any.replace(/\/(tcp|udp)\/\d+/, '/$1/0')
    if (!wildcards.includes(any) && !wildcards.includes(anyPort)) {
      return here.some(({ address }) => address === ip) ? [text] : []
    }
    return preferred.filter(({ family }) => `ip${family}` === version).map((own) => at(own.address))
  })
  const loopback = bound.filter((addr) => isLoopback(ipOf(addr))).map(withoutPeer)
  const announced = (init.announce ?? []).map((addr) => withoutPeer(multiaddr(addr)))
  return [...new Set([...(addrs.length > 0 ? addrs : loopback), ...announced])]
}
