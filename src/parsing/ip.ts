/** IP addresses: `node:net` says which texts are addresses, and `ipaddr.js` reads them. */
import { isIP } from 'node:net'
import ipaddr from 'ipaddr.js'

/**
 * Parses an address and drops its zone (`%eth0`). An IPv4-mapped IPv6 address (RFC 4291, 2.5.5.2), as dual-stack
 * sockets report it, becomes IPv4. Returns undefined for names and other text.
 */
export function parseIp(text: string): ipaddr.IPv4 | ipaddr.IPv6 | undefined {
  const [address = ''] = text.split('%')
  return isIP(address) === 0 ? undefined : ipaddr.process(address)
}

/** Whether this is a loopback address: in 127.0.0.0/8, or `::1`. False for all names, even `localhost`. */
export function isLoopback(address: string): boolean {
  return parseIp(address)?.range() === 'loopback'
}

/**
 * The key under which limits count a client: its IPv4 address, or the first 64 bits of IPv6, like `2001:db8:0:1`. One
 * customer of a provider usually has all of these. Other text is returned as it is.
 */
export function networkOf(address: string): string {
  const ip = address.includes(':') ? parseIp(address) : undefined
  if (ip === undefined) return address
  return ip.toNormalizedString().split(':', 4).join(':')
}
