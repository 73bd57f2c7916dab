/** Lists this machine's MAC addresses. `/admin/nodes` shows the first one. */
import { networkInterfaces } from 'node:os'

const MACS_MAX = 8

/**
 * Returns the MAC addresses of this machine's network cards, such as `a4:bb:6d:01:02:03`, with
 * virtual cards last.
 */
export function ownMacs(interfaces = networkInterfaces()): string[] {
  const macs = Object.values(interfaces).flatMap((addresses = []) =>
    addresses.filter(({ internal }) => !internal).map(({ mac }) => mac),
  )
  return [...new Set(macs)]
    .filter((mac) => !/^(00:)+00$/.test(mac))
    .sort((a, b) => Number(isVirtual(a)) - Number(isVirtual(b)) || (a < b ? -1 : 1))
    .slice(0, MACS_MAX)
}

/**
 * Checks whether a MAC address has the locally administered bit set, as the cards of containers and
 * virtual machines do.
 */
function isVirtual(mac: string): boolean {
  return (Number.parseInt(mac.slice(0, 2), 16) & 2) !== 0
}
