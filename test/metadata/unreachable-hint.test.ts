/** The address that a node names when it can't reach the cluster that has invited it. */
import { expect, test } from 'vitest'
import { completeCommands } from '../../src/base/index.js'
import { unreachableHint } from '../../src/metadata/cluster/unreachable-hint.js'

const LOCAL = ['/ip4/127.0.0.1/tcp/4101', '/ip4/10.0.0.5/tcp/4101']

test('a public TCP address is preferred, and the command does not select this node', () => {
  const addrs = [...LOCAL, '/ip4/11.0.0.1/udp/4101/quic-v1', '/ip4/11.0.0.1/tcp/4101']
  const form = { program: 'dps-node', nodeFlag: ' --data-dir /srv' }
  const hint = completeCommands(unreachableHint(addrs, 'id'), form)
  expect(hint).toContain(': dps-node swarm connect /ip4/11.0.0.1/tcp/4101/p2p/id; then')
  expect(hint).not.toContain('instead of')
})

test('a private address comes with a caveat, and loopback is never named', () => {
  expect(unreachableHint(LOCAL, 'id')).toContain('use that instead of 10.0.0.5')
  expect(unreachableHint(LOCAL.slice(0, 1), 'id')).not.toContain('swarm connect')
})
