/**
 * This machine's network interfaces. They are read on every call, because DHCP and cabling can
 * change them at any time.
 */
import { readFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { Networks } from './addresses.js'

/**
 * Matches the interface names of container and virtual machine networks, which other machines can't
 * reach.
 */
const INNER =
  /^(docker|br-[0-9a-f]{12}$|virbr|lx[cd]br|incusbr|podman|cni|flannel|vmnet|vboxnet|bridge1\d\d$|vEthernet \((WSL|Default))/
/** Matches the interface names of VPNs, which only the VPN's members can reach. */
const TUNNEL = /^(tun|tap|utun|wg|tailscale|zt|ppp)/

function interfaces() {
  return Object.entries(networkInterfaces()).flatMap(([name, own = []]) =>
    own.map((info) => ({ name, ...info })),
  )
}

/**
 * Returns the IP addresses to include in a certificate. IPv6 link-local addresses are omitted,
 * because browsers can't use them and every new container adds one. That would trigger a new
 * certificate, and with it another browser warning.
 */
export function ownAddresses(): string[] {
  return interfaces().flatMap(({ address }) => (/^fe80:/i.test(address) ? [] : address))
}

/**
 * Returns the IPv4 addresses to advertise to other machines, starting with the one most likely to
 * be reachable.
 */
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

/** Returns whether an address is in the subnet of one of this machine's interfaces. */
export function isOnLink(address: string): boolean {
  return new Networks(interfaces().flatMap(({ cidr }) => cidr ?? [])).has(address)
}

/**
 * Returns the names of the interfaces that have a default route. This works only on Linux, because
 * other systems would require running an external program.
 */
function defaultInterfaces(): string[] {
  try {
    const routes = readFileSync('/proc/net/route', 'utf8')
    return [...routes.matchAll(/^(\S+)\t0{8}\t/gm)].map(([, name]) => name!)
  } catch {
    return []
  }
}
