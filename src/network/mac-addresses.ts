/** The MAC addresses of this machine. `/admin/nodes` shows the first one. */
import { networkInterfaces } from 'node:os'

const MACS_MAX = 8

/** The MAC addresses of this machine's network cards, like `a4:bb:6d:01:02:03`. */
export function ownMacs(interfaces = networkInterfaces()): string[] {
  const macs = Object.values(interfaces).flatMap((addresses = []) =>
    addresses.filter(({ internal }) => !internal).map(({ mac }) => mac),
  )
  return [...new Set(macs)]
    .filter((mac) => !/^(00:)+00$/.test(mac))
    .sort((a, b) => Number(isVirtual(a)) - Number(isVirtual(b)) || (a < b ? -1 : 1))
    .slice(0, MACS_MAX)
}

/** Cards of containers and virtual machines have addresses with this bit. */
function isVirtual(mac: string): boolean {
  return (Number.parseInt(mac.slice(0, 2), 16) & 2) !== 0
}
