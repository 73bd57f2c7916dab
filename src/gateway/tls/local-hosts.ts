/** The names and addresses that exist only in local networks. */
import { isIP } from 'node:net'
import ipaddr from 'ipaddr.js'

/** Names for which the authority may sign: a stolen key can't pretend to be a web site of others. */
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

/** Whether the authority may sign for this host. */
export function isLocalHost(host: string, names: readonly string[]): boolean {
  if (isIp(host)) return LOCAL_NETWORKS.some((network) => isInNetwork(host, network))
  return [...LOCAL_DOMAINS, ...names].some((own) => host === own || host.endsWith(`.${own}`))
}

function isInNetwork(address: string, network: string): boolean {
  const own = ipaddr.parse(address)
  const [first, bits] = ipaddr.parseCIDR(network)
  return own.kind() === first.kind() && own.match(first, bits)
}

/** Certificates have no place for the zone of an address. */
export function isIp(host: string): boolean {
  return isIP(host) !== 0 && !host.includes('%')
}
