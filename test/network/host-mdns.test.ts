// @module-tag full
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { expect, test } from 'vitest'
import { encodeLanQuery, encodeLanResponse } from '../../src/network/host/lan-packets.js'
import { bundleScript } from '../support/child-script.js'
import { canMakeLan, Lan, type LanMachine } from '../support/lan.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

// mDNS reaches every machine on the network, so these tests run only in network namespaces of their
// own.
const hasLan = canMakeLan()
const NO_MDNS = { env: { DPS_NETWORK_MDNS: 'false' } }

/** Runs Node.js on a machine until the test ends. Returns the lines that it has printed so far. */
function startOn(machine: LanMachine, args: readonly string[]): string[] {
  const [command, ...rest] = [...machine.prefix, process.execPath, ...args]
  const child = spawn(command!, rest, { stdio: ['ignore', 'pipe', 'inherit'] })
  cleanUp(() => void child.kill('SIGKILL'))
  const lines: string[] = []
  createInterface({ input: child.stdout }).on('line', (line) => lines.push(line))
  return lines
}

/** Sends these packets to the mDNS port of a host, in order, again and again. */
function keepSending(from: LanMachine, host: string, packets: readonly Buffer[]): string[] {
  const script = `
    const socket = dgram.createSocket('udp4').on('message', () => console.log('response'))
    setInterval(() => {
      for (const hex of process.argv.slice(1)) socket.send(Buffer.from(hex, 'hex'), 5353, '${host}')
      console.log('sent')
    }, 200)`
  return startOn(from, ['-e', script, ...packets.map((packet) => packet.toString('hex'))])
}

test.skipIf(!hasLan)("mdns: a node interoperates with libp2p's mDNS library", async () => {
  const lan = new Lan()
  const [current, old] = [lan.machine(), lan.machine()]
  current.addDeadEnd('docker0', '172.17.0.1/16')
  const script = join(tempDir(), 'peer.mjs')
  await bundleScript(join(import.meta.dirname, 'host-mdns-peer.ts'), script)
  const [node, announced] = await Promise.all([current.spawnNode(), old.spawnNode(NO_MDNS)])
  const lines = startOn(old, [script, ...announced.addrs])
  await node.connectedTo(announced)
  const line = await eventually('a response', () => lines.find((one) => one.includes(node.peerId)))
  // A response has only the addresses of the interface on which it is sent.
  expect(JSON.parse(line).addrs).toEqual([`/ip4/${current.address}/tcp/4101`])
})

test.skipIf(!hasLan)('mdns: off-link packets and addresses are ignored', async () => {
  const lan = new Lan()
  const [home, near] = [lan.machine(), lan.machine()]
  const far = lan.machine({ addresses: ['44.1.1.20/24'] })
  home.exec('ip route add 44.1.1.0/24 dev eth0')
  far.exec('ip route add 192.168.1.0/24 dev eth0')
  const [node, fromFar, distant, control] = await Promise.all([
    home.spawnNode(),
    near.spawnNode({ ...NO_MDNS, listen: `/ip4/${near.address}/tcp/1` }),
    far.spawnNode(NO_MDNS),
    near.spawnNode({ ...NO_MDNS, listen: `/ip4/${near.address}/tcp/2` }),
  ])
  const heard = keepSending(far, home.address, [
    encodeLanQuery(),
    encodeLanResponse(fromFar.peerId, [`/ip4/${near.address}/tcp/1`]),
  ])
  await eventually('packets from afar', () => heard.length > 0)
  keepSending(near, home.address, [
    encodeLanResponse(distant.peerId, [`/ip4/${far.address}/tcp/4101`]),
    encodeLanResponse(control.peerId, [`/ip4/${near.address}/tcp/2`]),
  ])
  await node.connectedTo(control)
  const { stdout } = await node.ok(['swarm', 'peers'])
  expect(stdout).not.toContain(fromFar.peerId)
  expect(stdout).not.toContain(distant.peerId)
  expect(heard).not.toContain('response')
})
