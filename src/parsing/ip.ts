/**
 * Parses IP addresses. `node:net` decides whether a string is a valid address, and `ipaddr.js`
 * parses it.
 */
import { isIP } from 'node:net'
import ipaddr from 'ipaddr.js'

/**
 * Parses an IP address, dropping any zone (`%eth0`). An IPv4-mapped IPv6 address (RFC 4291,
 * 2.5.5.2), as reported by dual-stack sockets, is converted to IPv4. Returns undefined for host
 * names and any other text.
 */
export function parseIp(text: string): ipaddr.IPv4 | ipaddr.IPv6 | undefined {
  const [address = ''] = text.split('%')
  return isIP(address) === 0 ? undefined : ipaddr.process(address)
}

/**
 * Checks whether `address` is a loopback address, that is, in 127.0.0.0/8 or `::1`. Returns false
 * for all host names, even `localhost`.
 */
export function isLoopback(address: string): boolean {
  return parseIp(address)?.range() === 'loopback'
}

/**
 * Returns the kind of IP range that a multiaddr is in, such as `loopback`. A DNS name counts as a
 * public (`unicast`) address.
 */
export function rangeOf(multiaddr: string): string {
  return parseIp(multiaddr.split('/')[2] ?? '')?.range() ?? 'unicast'
}

/**
 * Returns the key that identifies a client for rate limiting: its IPv4 address, or the /64 prefix
 * of its IPv6 address, such as `2001:db8:0:1`. A single ISP customer usually controls a whole /64.
 * Any other text is returned unchanged.
 */
export function networkOf(address: string): string {
  const ip = address.includes(':') ? parseIp(address) : undefined
  if (ip === undefined) return address
  return ip.toNormalizedString().split(':', 4).join(':')
}
