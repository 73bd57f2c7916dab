/** IP addresses of clients, and the networks that they belong to. */
import { BlockList, isIPv6, type Socket } from 'node:net'
import { parseIp } from '../../parsing/index.js'

/** What the word `private` stands for in settings (RFC 1918, RFC 4193). */
const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7']

export class Networks {
  /** Undefined without networks, because a check takes time. */
  readonly #list: BlockList | undefined

  /** @param networks valid IP addresses, ranges in CIDR notation, or `private` */
  constructor(networks: readonly string[] = []) {
    if (networks.length === 0) return
    this.#list = new BlockList()
    for (const network of networks.flatMap((one) => (one === 'private' ? PRIVATE : one))) {
      const [address = '', bits] = network.split('/')
      // `isIPv6` would compile a long expression at each start.
      const family = address.includes(':') ? 'ipv6' : 'ipv4'
      if (bits === undefined) this.#list.addAddress(address, family)
      else this.#list.addSubnet(address, Number(bits), family)
    }
  }

  has(address: string): boolean {
    return this.#list?.check(address, isIPv6(address) ? 'ipv6' : 'ipv4') ?? false
  }
}

const LOOPBACK = new Networks(['127.0.0.0/8', '::1'])

/** Removes the prefix that IPv6 sockets put before IPv4 addresses. */
export function unmapped(address = ''): string {
  const ip = address.includes(':') ? parseIp(address) : undefined
  return ip?.kind() === 'ipv4' ? ip.toString() : address
}

/** Whether other machines can connect to an address on which a server listens. */
export function isForOthers(host: string): boolean {
  return host !== 'localhost' && !LOOPBACK.has(host)
}

/**
 * Whether a program on this machine has connected, perhaps to an address of its network. That program may be a proxy, so
 * use `Sender.isLocal` to give rights.
 */
export function isFromHere({
  remoteAddress = '',
  localAddress,
}: Pick<Socket, 'remoteAddress' | 'localAddress'>): boolean {
  return remoteAddress === localAddress || LOOPBACK.has(remoteAddress)
}
