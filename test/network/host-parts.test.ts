import { chmod, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { agentOf, nameOfAgent } from '../../src/network/host/agent.js'
import { loadIdentity } from '../../src/network/host/identity.js'
import { KnownPeers } from '../../src/network/host/known-peers.js'
import { InboundLimiter } from '../../src/network/host/limits.js'
import { formatMessage, libp2pLogger } from '../../src/network/host/log.js'
import { type DialTarget, Redialler } from '../../src/network/host/redial.js'
import { silentLog } from '../../src/observability/index.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { openTables, recordingLog } from './host-support.js'

function clockAt(ms = 0) {
  const clock = { ms, now: () => clock.ms, monotonicMs: () => clock.ms }
  return clock
}

test('identity: is created once and readable only by its owner, even if processes race', async () => {
  const dir = tempDir()
  const path = join(dir, 'identity.key')
  const all = await Promise.all(Array.from({ length: 8 }, () => loadIdentity(path)))
  expect(new Set(all.map(({ peerId }) => peerId)).size).toBe(1)
  expect((await stat(path)).mode & 0o777).toBe(0o600)
  expect((await readdir(dir)).sort()).toEqual(['identity.key', 'identity.key.copy'])
  expect((await loadIdentity(path)).peerId).toBe(all[0]?.peerId)
})

test('identity: the permissions of a key that others can read are corrected and reported', async () => {
  const path = join(tempDir(), 'identity.key')
  const { peerId, wasOpenToOthers } = await loadIdentity(path)
  expect(wasOpenToOthers).toBe(false)
  await chmod(path, 0o644)
  expect(await loadIdentity(path)).toMatchObject({ peerId, wasOpenToOthers: true })
  expect((await stat(path)).mode & 0o777).toBe(0o600)
})

test('identity: a corrupt key without a copy is an error, and never yields a new identity', async () => {
  const path = join(tempDir(), 'identity.key')
  await loadIdentity(path)
  await rm(`${path}.copy`)
  const good = await readFile(path)
  const damages: [string, () => Promise<void>][] = [
    ['empty', () => truncate(path, 0)],
    ['cut', () => truncate(path, 20)],
    ['a text', () => writeFile(path, 'not a key')],
    ['too large', () => writeFile(path, Buffer.alloc(100_000))],
  ]
  for (const [, damage] of damages) {
    await damage()
    const left = await readFile(path)
    await expect(loadIdentity(path)).rejects.toMatchObject({
      code: 'DATA_LOSS',
      hint: expect.stringContaining('backup'),
    })
    expect(await readFile(path)).toEqual(left)
    await writeFile(path, good)
  }
})

test('identity: every flipped bit in the key is detected without a copy, and is not copied', async () => {
  const dir = tempDir()
  const path = join(dir, 'identity.key')
  await loadIdentity(path)
  await rm(`${path}.copy`)
  const good = await readFile(path)
  // The two halves of the key follow four bytes of protobuf.
  for (let bit = 4 * 8; bit < good.length * 8; bit++) {
    await writeFile(path, good.with(bit >> 3, good[bit >> 3]! ^ (1 << (bit & 7))))
    await expect(loadIdentity(path), `bit ${bit}`).rejects.toThrow(`${path} is damaged`)
  }
  expect(await readdir(dir)).toEqual(['identity.key'])
})

test('limiter: an address gets a burst and is then rate-limited; other addresses are unaffected', () => {
  const clock = clockAt()
  const limiter = new InboundLimiter(clock, { perSecond: 10, burst: 20, loopbackPerSecond: 500 })
  const admitted = (address: string, tries: number) =>
    Array.from({ length: tries }, () => limiter.admit(address)).filter(Boolean).length
  expect(admitted('192.0.2.1', 100)).toBe(20)
  expect(admitted('192.0.2.2', 5)).toBe(5)
  clock.ms += 1000
  expect(admitted('192.0.2.1', 100)).toBe(10)
  expect(admitted('127.0.0.1', 400)).toBe(400)
  expect(admitted('::1', 400)).toBe(400)
  expect(admitted('::ffff:127.0.0.9', 400)).toBe(400)
})

test('limiter: one IPv6 network counts as one address, and the table is bounded', () => {
  const limiter = new InboundLimiter(clockAt(), { burst: 3, perSecond: 1, addressesMax: 2 })
  expect(limiter.admit('2001:db8:1:2::1')).toBe(true)
  expect(limiter.admit('2001:0db8:0001:0002:aaaa::2')).toBe(true)
  expect(limiter.admit('2001:DB8:1:2:0:0:0:3')).toBe(true)
  expect(limiter.admit('2001:db8:1:2::4')).toBe(false)
  expect(limiter.admit('2001:db8:1:3::1')).toBe(true)
  // A third address replaces the one that was unused for longest.
  expect(limiter.admit('192.0.2.1')).toBe(true)
  expect(limiter.admit('2001:db8:1:2::4')).toBe(true)
})

test('log: routine libp2p failures are logged at debug level, and others warn once a minute', () => {
  const clock = clockAt()
  const { log, lines } = recordingLog()
  const stopping = new AbortController()
  const logger = libp2pLogger(log, clock, stopping.signal).forComponent('libp2p:tcp')
  logger('opened %s', 'x')
  logger.trace('detail')
  const reset = Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' })
  logger.error('lost %p - %e', 'peer', reset)
  expect(lines).toEqual([{ level: 'debug', message: 'lost peer - read ECONNRESET' }])
  lines.length = 0
  // This program ended the stream. Its own code logs the reason if necessary.
  logger.error('abort with error - %e', new DpsError('UNAVAILABLE', 'this replica stops'))
  expect(lines).toEqual([{ level: 'debug', message: 'abort with error - this replica stops' }])
  lines.length = 0
  // A second dial to the same address ends its own connection.
  const second = Object.assign(new Error('Duplicate multiaddr'), { name: 'InvalidMultiaddrError' })
  logger.error('abort with error - %e', second)
  expect(lines).toEqual([{ level: 'debug', message: 'abort with error - Duplicate multiaddr' }])
  lines.length = 0
  for (let n = 0; n < 3; n++) logger.error('odd - %e', new RangeError(`oh ${n}`))
  logger.newScope('connection:7').error('odd - %e', new RangeError('oh'))
  expect(lines.filter(({ level }) => level === 'warn')).toHaveLength(1)
  clock.ms += 61_000
  logger.error('odd - %e', new RangeError('later'))
  expect(lines.at(-1)).toEqual({ level: 'warn', message: 'odd - later' })
  clock.ms += 61_000
  stopping.abort()
  logger.error('odd - %e', new Error('Database is not open'))
  expect(lines.at(-1)).toEqual({ level: 'debug', message: 'odd - Database is not open' })
})

test('log: a format with too few or too many values still prints them all', () => {
  expect(formatMessage('%s of %d at %p%%', ['a', 2])).toBe('a of 2 at %p%')
  expect(formatMessage('done', [new Uint8Array([1, 171]), ['x', 1]])).toBe('done 01ab x, 1')
  expect(formatMessage(new Error('bare'), ['and'])).toBe('bare and')
})

test('agent: any name round-trips, and control characters are removed', () => {
  fc.assert(
    fc.property(fc.string({ minLength: 1, maxLength: 40 }), (name) => {
      const shown = name.replace(/\p{C}/gu, '')
      expect(nameOfAgent(agentOf('1.2.3', name))).toBe(shown === '' ? undefined : shown)
    }),
  )
  expect(nameOfAgent(agentOf('1.2.3', undefined))).toBeUndefined()
  expect(nameOfAgent('dps-node/1 name/%E0%A4%A')).toBeUndefined()
  expect(nameOfAgent('dps-node/1 name/%1b%5B31mred')).toBe('[31mred')
  expect(nameOfAgent('kubo/0.30 name/x')).toBeUndefined()
  expect(nameOfAgent(undefined)).toBeUndefined()
})

test('known peers: are kept across restarts, except for old and corrupt entries', async () => {
  const clock = clockAt(1_000_000_000)
  const dir = tempDir()
  const tables = await openTables(dir)
  cleanUp(() => tables.close())
  const known = new KnownPeers(tables.known, clock)
  await known.remember('met', ['/ip4/192.0.2.1/tcp/1'])
  await known.remember('asked', ['/ip4/192.0.2.2/tcp/1'], { explicit: true, name: 'ann' })
  await known.remember('asked', ['/ip4/192.0.2.3/tcp/1'])
  await tables.known.put('broken', Buffer.from('{"addrs":7}'))
  await tables.known.put('garbage', Buffer.from('{'))

  const again = new KnownPeers(tables.known, clock)
  await again.load()
  expect(again.all().map(({ peerId }) => peerId)).toEqual(['asked', 'met'])
  expect(again.get('asked')).toEqual({
    peerId: 'asked',
    addrs: ['/ip4/192.0.2.3/tcp/1', '/ip4/192.0.2.2/tcp/1'],
    metAtMs: clock.ms,
    seenAtMs: clock.ms,
    explicit: true,
    name: 'ann',
  })
  expect(await tables.known.get('garbage')).toBeUndefined()

  clock.ms += 15 * 24 * 3_600_000
  const later = new KnownPeers(tables.known, clock)
  await later.load()
  expect(later.all().map(({ peerId }) => peerId)).toEqual(['asked'])
})

test('known peers: the list is bounded; least recently seen peers are evicted, but explicit ones stay', async () => {
  const clock = clockAt(1_000_000_000)
  const tables = await openTables(tempDir())
  cleanUp(() => tables.close())
  const known = new KnownPeers(tables.known, clock)
  await known.remember('asked', ['/ip4/192.0.2.2/tcp/1'], { explicit: true })
  for (let n = 0; n < 300; n++) {
    clock.ms += 1
    await known.remember(`peer ${n}`, ['/ip4/192.0.2.1/tcp/1'])
  }
  expect(known.all()).toHaveLength(256)
  expect(known.get('asked')).toBeDefined()
  expect(known.get('peer 0')).toBeUndefined()
  expect(known.get('peer 299')).toBeDefined()
  const again = new KnownPeers(tables.known, clock)
  await again.load()
  expect(again.all()).toHaveLength(256)
})

test('known peers: members, explicitly added peers and peers known for a day are reliable', async () => {
  const clock = clockAt(1_000_000_000)
  const tables = await openTables(tempDir())
  cleanUp(() => tables.close())
  const isMember = (peerId: string) => peerId === 'member'
  const known = new KnownPeers(tables.known, clock, { isMember, isConnected: () => true })
  await known.remember('asked', ['/ip4/192.0.2.1/tcp/1'], { explicit: true })
  await known.remember('met', ['/ip4/192.0.2.1/tcp/1'])
  const reliable = () =>
    ['member', 'asked', 'met', 'unknown'].filter((peerId) => known.isReliable(peerId))
  clock.ms += 24 * 3_600_000
  expect(reliable()).toEqual(['member', 'asked'])
  await known.seen('met')
  expect(reliable()).toEqual(['member', 'asked', 'met'])
})

test('known peers: new identities displace neither members nor long-known peers', async () => {
  const clock = clockAt(1_000_000_000)
  const tables = await openTables(tempDir())
  cleanUp(() => tables.close())
  const groups = { member: 20, connected: 20, old: 120, throwaway: 1000 }
  const is = (group: string) => (peerId: string) => peerId.startsWith(group)
  const init = { isMember: is('member'), isConnected: is('connected') }
  const known = new KnownPeers(tables.known, clock, init)
  const meet = async (group: keyof typeof groups) => {
    for (let n = 0; n < groups[group]; n++) {
      clock.ms += 10
      await known.remember(`${group} ${n}`, ['/ip4/192.0.2.1/tcp/1'])
    }
  }
  const count = (from: KnownPeers, group: string) =>
    from.all().filter(({ peerId }) => is(group)(peerId)).length
  await meet('member')
  await meet('connected')
  await meet('old')
  // An hour later, they disconnect or connect again.
  clock.ms += 3_600_000
  for (let n = 0; n < 60; n++) await known.seen(`old ${n}`)
  for (let n = 60; n < 120; n++) await known.remember(`old ${n}`, ['/ip4/192.0.2.1/tcp/1'])
  await meet('throwaway')
  const again = new KnownPeers(tables.known, clock, init)
  await again.load()
  for (const peers of [known, again]) {
    expect(count(peers, 'member')).toBe(20)
    expect(count(peers, 'connected')).toBe(20)
    expect(count(peers, 'old')).toBe(120)
    expect(count(peers, 'throwaway')).toBe(96)
  }
  // The peers seen last replace older ones. So a swarm whose peers have changed is found again.
  clock.ms += 1
  await known.remember('newest', ['/ip4/192.0.2.1/tcp/1'])
  expect(known.get('newest')).toBeDefined()
})

interface Dialled {
  redial: Redialler
  dials: { key: string; atMs: number }[]
  connected: Set<string>
  up: Set<string>
}

function redialler(init: { minMs?: number; maxMs?: number; enoughPeers?: number } = {}): Dialled {
  const dials: Dialled['dials'] = []
  const connected = new Set<string>()
  const up = new Set<string>()
  const redial = new Redialler(
    {
      dial: async ({ key }) => {
        dials.push({ key, atMs: performance.now() })
        if (!up.has(key)) throw new Error('refused')
        connected.add(key)
        redial.connected(key)
        return key
      },
      isConnected: (peerId) => connected.has(peerId),
      reliableCount: () => connected.size,
      log: silentLog,
      random: { next: () => 1 },
    },
    { minMs: 20, maxMs: 80, ...init },
  )
  cleanUp(() => redial.stop())
  return { redial, dials, connected, up }
}

const target = (key: string, keep: DialTarget['keep'] = 'always'): DialTarget => ({
  key,
  peerId: key,
  keep,
  addrs: () => ['/ip4/192.0.2.1/tcp/1'],
})

function freezeTime(): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
}

const pausesOf = (dials: Dialled['dials']) =>
  dials.slice(1).map(({ atMs }, at) => atMs - dials[at]!.atMs)

test('redial: retries indefinitely, with backoff up to the limit', async () => {
  freezeTime()
  const { redial, dials, up, connected } = redialler()
  redial.add(target('a'))
  await vi.advanceTimersByTimeAsync(680)
  expect(pausesOf(dials)).toEqual([40, ...Array(8).fill(80)])
  up.add('a')
  await vi.advanceTimersByTimeAsync(80)
  expect(connected.has('a')).toBe(true)
  connected.delete('a')
  const before = dials.length
  redial.disconnected('a')
  await vi.advanceTimersByTimeAsync(20)
  expect(dials).toHaveLength(before + 1)
})

test('redial: a peer that keeps closing its connections is dialled less and less often', async () => {
  freezeTime()
  const { redial, dials, connected, up } = redialler()
  up.add('a')
  redial.add(target('a'))
  for (let count = 1; count <= 5; count++) {
    await vi.advanceTimersToNextTimerAsync()
    expect(dials.length).toBe(count)
    connected.delete('a')
    redial.disconnected('a')
  }
  expect(pausesOf(dials)).toEqual([20, 40, 80, 80])
})

test('redial: known peers are not dialled while there are enough connections', async () => {
  const { redial, dials, up, connected } = redialler({ enoughPeers: 1 })
  connected.add('other')
  redial.add(target('met', 'if-needed'))
  up.add('asked')
  redial.add(target('asked'))
  await eventually('the asked for', () => connected.has('asked'))
  expect(dials.map(({ key }) => key)).toEqual(['asked'])
  connected.clear()
  redial.disconnected('other')
  await eventually('the met', () => dials.some(({ key }) => key === 'met'))
})

test('redial: a suspended peer is not dialled until it connects', async () => {
  const { redial, dials, up, connected } = redialler({ minMs: 1, maxMs: 1 })
  up.add('a')
  redial.add(target('a'))
  await eventually('connected', () => connected.has('a'))
  redial.suspend('a')
  connected.delete('a')
  redial.disconnected('a')
  redial.add(target('b'))
  await eventually('another was dialled often', () => dials.length > 20)
  expect(dials.filter(({ key }) => key === 'a')).toHaveLength(1)
  connected.add('a')
  redial.connected('a')
  connected.delete('a')
  redial.disconnected('a')
  await eventually('dialled again', () => dials.filter(({ key }) => key === 'a').length > 1)
})

test('redial: a peer without known addresses is no longer dialled', async () => {
  const { redial, dials } = redialler({ minMs: 1, maxMs: 1 })
  let addrs = ['/ip4/192.0.2.1/tcp/1']
  redial.add({ ...target('forgotten', 'if-needed'), addrs: () => addrs })
  redial.add(target('other'))
  const of = (key: string) => dials.filter((dial) => dial.key === key).length
  await eventually('both are dialled', () => of('forgotten') > 1 && of('other') > 1)
  addrs = []
  const before = dials.length
  await eventually('the other is dialled on', () => dials.length > before + 20)
  expect(dials.slice(before).filter(({ key }) => key === 'forgotten')).toEqual([])
})
