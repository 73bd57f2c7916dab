/** Domain names and IP ranges that exist only in local networks. */
import { isIP } from 'node:net'
import ipaddr from 'ipaddr.js'

/**
 * Local domains that the cluster's certificate authority may sign for. The restriction keeps a
 * stolen key from being used to impersonate public websites.
 */
export const LOCAL_DOMAINS = ['localhost', 'local', 'lan', 'home', 'internal', 'home.arpa']
export const LOCAL_NETWORKS = [
  '127.0.0.0/8',
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '169.254.0.0/16',
  '100.64.0.0/10',
  '::1/128',
  'fc00::/7',
  'fe80::/10',
]

/**
 * Returns whether the certificate authority may sign for a host. The host must be a local IP
 * address, or a name within a local domain or one of `names`.
 */
export function isLocalHost(host: string, names: readonly string[]): boolean {
  if (isIp(host)) return LOCAL_NETWORKS.some((network) => isInNetwork(host, network))
  return [...LOCAL_DOMAINS, ...names].some((own) => host === own || host.endsWith(`.${own}`))
}

function isInNetwork(address: string, network: string): boolean {
  const own = ipaddr.parse(address)
  const [first, bits] = ipaddr.parseCIDR(network)
  return own.kind() === first.kind() && own.match(first, bits)
}

/**
 * Returns whether a host is an IP address. Addresses with a zone id don't count, because
 * certificates can't represent them.
 */
export function isIp(host: string): boolean {
  return isIP(host) !== 0 && !host.includes('%')
}
