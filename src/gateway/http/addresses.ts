/** Helpers for client IP addresses and the networks that they belong to. */
import { BlockList, isIPv6, type Socket } from 'node:net'
import { parseIp } from '../../parsing/index.js'

/** The ranges that the keyword `private` stands for in settings (RFC 1918, RFC 4193). */
const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7']

/** A set of IP addresses and ranges. */
export class Networks {
  /** The ranges to match. Undefined if there are none, which avoids the cost of a check. */
  readonly #list: BlockList | undefined

  /**
   * Creates a set from a list of networks.
   *
   * @param networks valid IP addresses, ranges in CIDR notation, or `private`
   */
  constructor(networks: readonly string[] = []) {
    if (networks.length === 0) return
    this.#list = new BlockList()
    for (const network of networks.flatMap((one) => (one === 'private' ? PRIVATE : one))) {
      const [address = '', bits] = network.split('/')
      // Avoid `isIPv6`, which would compile a large regular expression on every startup.
      const family = address.includes(':') ? 'ipv6' : 'ipv4'
      if (bits === undefined) this.#list.addAddress(address, family)
      else this.#list.addSubnet(address, Number(bits), family)
    }
  }

  /** Returns whether an IP address is in one of the networks. */
  has(address: string): boolean {
    return this.#list?.check(address, isIPv6(address) ? 'ipv6' : 'ipv4') ?? false
  }
}

const LOOPBACK = new Networks(['127.0.0.0/8', '::1'])

/**
 * Converts an IPv4-mapped IPv6 address, as IPv6 sockets report it, to plain IPv4. Other addresses
 * are returned unchanged.
 */
export function unmapped(address = ''): string {
  const ip = address.includes(':') ? parseIp(address) : undefined
  return ip?.kind() === 'ipv4' ? ip.toString() : address
}

/** Returns whether other machines can connect to a server that listens on `host`. */
export function isReachableRemotely(host: string): boolean {
  return host !== 'localhost' && !LOOPBACK.has(host)
}

/**
 * Returns whether a connection comes from a program on this machine, over loopback or one of the
 * machine's own addresses. That program may be a proxy, so use `Sender.isLocal` for access
 * decisions.
 */
export function isFromHere({
  remoteAddress = '',
  localAddress,
}: Pick<Socket, 'remoteAddress' | 'localAddress'>): boolean {
  return remoteAddress === localAddress || LOOPBACK.has(remoteAddress)
}
