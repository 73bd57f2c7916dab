/** The hint for a node that can't reach the cluster that has invited it. */
import { rangeOf } from '../../parsing/index.js'

const CHECK = 'check that the inviting node is running'

/**
 * Explains how to open the connection from the other side, which works if only that side is behind
 * a router. The join then uses the open connection.
 *
 * @param addrs this node's multiaddrs, without its peer id
 */
export function unreachableHint(addrs: readonly string[], peerId: string): string {
  const direct = addrs.filter((addr) => /^\/\w+\/[^/]+\/tcp\/\d+$/.test(addr)).sort()
  // A name is there because a person has announced it. The sorting puts names first, and IPv6 last.
  const publicAddr = direct.find((addr) => rangeOf(addr) === 'unicast')
  const addr = publicAddr ?? direct.find((each) => rangeOf(each) !== 'loopback')
  if (addr === undefined) return `${CHECK} and reachable from this machine`
  const [, , host, , port] = addr.split('/')
  // Many providers give a server a private address, and map a public one to it.
  const mapped = publicAddr
    ? ''
    : ` (if this machine has a public address, use that instead of ${host})`
  return `${CHECK}. If it is behind a router, open TCP port ${port} on this machine${mapped}, and run on the inviting machine: dps-node swarm connect ${addr}/p2p/${peerId}; then repeat this command here`
}
