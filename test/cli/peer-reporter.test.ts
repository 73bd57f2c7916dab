import { expect, test } from 'vitest'
import { PeerReporter } from '../../src/cli/node/peer-reporter.js'
import type { SwarmState } from '../../src/node/index.js'

const MINUTE = 60_000
const ADDR = '/ip4/192.168.1.5/tcp/4101'

function peer(name: string): SwarmState['peers'][number] {
  const peerId = `12D3KooW${name.padEnd(44, 'x')}`
  return { peerId, name, agent: 'dps-node', direction: 'outbound', addr: `${ADDR}/p2p/${peerId}` }
}

const swarm = (...peers: SwarmState['peers']): SwarmState => ({ peers, wanted: [] })

test('peer reports: a peer is reported once when it connects, and once when it leaves', () => {
  const reporter = new PeerReporter()
  const states = [swarm(), swarm(peer('anna')), swarm(peer('anna')), swarm(), swarm()]
  expect(states.map((state, at) => reporter.report(state, at * 500))).toEqual([
    [],
    [`Peer 12D3KooWanna (anna) connected at ${ADDR}`],
    [],
    ['Peer 12D3KooWanna (anna) left'],
    [],
  ])
})

test('peer reports: a peer without a name waits one round, and disks are not peers', () => {
  const reporter = new PeerReporter()
  const { peerId, addr, direction } = peer('anna')
  const state = swarm({ peerId, addr, direction }, peer('nas-disk1'))
  expect(reporter.report(state, 0)).toEqual([])
  expect(reporter.report(state, 500)).toEqual([`Peer 12D3KooWanna connected at ${ADDR}`])
})

test("peer reports: a peer's name can't control the terminal", () => {
  const [line] = new PeerReporter().report(swarm({ ...peer('anna'), name: 'a\x1b[2Jb' }), 0)
  expect(line).not.toContain('\x1b')
})

test('peer reports: a large swarm takes one line', () => {
  const reporter = new PeerReporter()
  const many = Array.from({ length: 200 }, (_, at) => peer(`p${at}`))
  expect(reporter.report(swarm(...many), 0)).toEqual(['200 peers connected'])
  expect(reporter.report(swarm(peer('anna')), 500)).toEqual([
    '1 peer connected, and 200 peers left',
  ])
})

test('peer reports: a swarm that keeps changing gets one line a minute', () => {
  const reporter = new PeerReporter()
  const lines = []
  for (let ms = 0; ms < 60 * MINUTE; ms += 500)
    lines.push(...reporter.report(swarm(peer(`p${ms}`)), ms))
  expect(lines.length).toBeGreaterThan(60)
  expect(lines.length).toBeLessThanOrEqual(20 + 60)
})

test('peer reports: a flapping peer is muted until it is stable, without hiding others', () => {
  const reporter = new PeerReporter()
  const lines = []
  let ms = 0
  for (; ms < 60 * MINUTE; ms += 2_000) {
    lines.push(...reporter.report(swarm(), ms), ...reporter.report(swarm(peer('anna')), ms + 1_000))
  }
  expect(lines).toHaveLength(6)
  expect(lines.at(-1)).toContain('(anna) keeps connecting and leaving')
  const both = swarm(peer('anna'), peer('bert'))
  expect(reporter.report(both, ms)).toEqual([expect.stringContaining('(bert) connected')])
  expect(reporter.report(both, ms + 5 * MINUTE)).toEqual([
    expect.stringContaining('(anna) connected'),
  ])
})

test('peer reports: each reason why a bootstrap address fails is given once for each outage', () => {
  const reporter = new PeerReporter()
  const lines = [undefined, 'refused', 'refused', 'timed out', 'refused'].flatMap((error) =>
    reporter.report({ peers: [], wanted: [{ target: ADDR, isConnected: false, error }] }, 0),
  )
  expect(lines).toEqual(['warning: refused; still trying', 'warning: timed out; still trying'])
  const at = (ms: number, error?: string) =>
    reporter.report({ peers: [], wanted: [{ target: ADDR, isConnected: !error, error }] }, ms)
  expect([at(1), at(2, 'refused'), at(10 * MINUTE)].flat()).toEqual([])
  expect(at(11 * MINUTE, 'refused')).toHaveLength(1)
})

test("peer reports: a relayed peer is not said to be at its relay's address", () => {
  const anna = peer('anna')
  const addr = `${ADDR}/p2p/${peer('relay').peerId}/p2p-circuit/p2p/${anna.peerId}`
  expect(new PeerReporter().report(swarm({ ...anna, addr, direction: 'inbound' }), 0)).toEqual([
    'Peer 12D3KooWanna (anna) connected through 192.168.1.5',
  ])
})
