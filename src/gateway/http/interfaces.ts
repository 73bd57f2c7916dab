/** The network interfaces of this machine. They are read at each call, because DHCP and cables change them. */
import { readFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { Networks } from './addresses.js'

/** Networks of containers and virtual machines, which no other machine reaches. */
const INNER =
  /^(docker|br-[0-9a-f]{12}$|virbr|lx[cd]br|incusbr|podman|cni|flannel|vmnet|vboxnet|bridge1\d\d$|vEthernet \((WSL|Default))/
/** VPNs. Only their members reach them. */
const TUNNEL = /^(tun|tap|utun|wg|tailscale|zt|ppp)/

function interfaces() {
  return Object.entries(networkInterfaces()).flatMap(([name, own = []]) =>
    own.map((info) => ({ name, ...info })),
  )
}

/**
 * The addresses that a certificate should name. Link-local ones of IPv6 are left out: browsers can't use them, and each
 * new container brings one. A new certificate would make browsers warn again.
 */
export function ownAddresses(): string[] {
  return interfaces().flatMap(({ address }) => (/^fe80:/i.test(address) ? [] : address))
}

/** The IPv4 addresses to tell other machines, the most promising one first. */
export function offeredAddresses(): string[] {
  const routed = defaultInterfaces()
  const rank = ({ name, address }: { name: string; address: string }) =>
    address.startsWith('169.254.') ? 3 : TUNNEL.test(name) ? 2 : routed.includes(name) ? 0 : 1
  return interfaces()
    .filter(({ family, address }) => family === 'IPv4' && !address.startsWith('127.'))
    .filter(({ name }) => routed.includes(name) || !INNER.test(name))
    .sort((a, b) => rank(a) - rank(b))
    .map(({ address }) => address)
}

/** Whether an address is in the subnet of one of the interfaces. */
export function isOnLink(address: string): boolean {
  return new Networks(interfaces().flatMap(({ cidr }) => cidr ?? [])).has(address)
}

/** The names of the interfaces that have a default route. Only Linux tells them without a program. */
function defaultInterfaces(): string[] {
  try {
    const routes = readFileSync('/proc/net/route', 'utf8')
    return [...routes.matchAll(/^(\S+)\t0{8}\t/gm)].map(([, name]) => name!)
  } catch {
    return []
  }
}
