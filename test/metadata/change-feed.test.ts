import { describe, expect, test } from 'vitest'
import { systemTimers } from '../../src/base/index.js'
import { handlerOf } from '../../src/metadata/commands/table.js'
import {
  type Change,
  ChangeFeed,
  type Command,
  type FeedPage,
  MetadataMachine,
} from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { BOOT, entryOf, machineOn, open } from './machine-support.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from './namespace-support.js'

const C1 = 'cluster-1'

function changed(version: number, path = `/${version}`): Change {
  return { kind: 'changed', path, version }
}

/** The next pages of a reader, each as text. */
function reader(feed: ChangeFeed, since?: { clusterId: string; index: number }) {
  const stop = new AbortController()
  const pages = feed.read({ signal: stop.signal, ...(since && { since }) })
  return {
    stop,
    async next(): Promise<string> {
      const { value } = (await pages.next()) as { value: FeedPage }
      const { position, isReset, changes } = value
      const what = isReset ? 'reset' : changes.map(({ version }) => version).join(' ')
      return `${what} at ${position.index}`
    },
  }
}

describe('feed', () => {
  test('changes hidden from a reader neither end its page nor produce one', async () => {
    const feed = new ChangeFeed()
    feed.restart({ clusterId: C1, index: 0 })
    const seenAs = (change: Change) => (change.path === '/mine' ? change : undefined)
    const pages = feed.read({ since: { clusterId: C1, index: 0 }, seenAs })
    const next = async () => ((await pages.next()).value as FeedPage).changes
    for (let at = 1; at <= 600; at++) feed.add([changed(at, at % 500 === 1 ? '/mine' : '/other')])
    expect(await next()).toEqual([changed(1, '/mine'), changed(501, '/mine')])
    feed.add([changed(601)])
    const waiting = next()
    feed.add([changed(602, '/mine')])
    expect(await waiting).toEqual([changed(602, '/mine')])
  })

  test('a reader gets a reset first, then all changes; another reader resumes where it left off', async () => {
    const feed = new ChangeFeed()
    const first = reader(feed)
    const reset = first.next()
    feed.restart({ clusterId: C1, index: 10 })
    expect(await reset).toBe('reset at 10')
    const next = first.next()
    feed.add([changed(12), changed(12, '/b')])
    feed.add([changed(15)])
    expect(await next).toBe('12 12 15 at 15')
    const second = reader(feed, { clusterId: C1, index: 12 })
    expect(await second.next()).toBe('15 at 15')
    const waiting = second.next()
    feed.add([changed(16)])
    expect(await waiting).toBe('16 at 16')
  })

  test('the memory is limited: a reader that falls too far behind gets a reset, and others lose nothing', async () => {
    const feed = new ChangeFeed({ bytesMax: 100 * 128 })
    feed.restart({ clusterId: C1, index: 0 })
    const slow = reader(feed, { clusterId: C1, index: 0 })
    for (let index = 1; index <= 1000; index++) feed.add([changed(index, ''), changed(index, '')])
    expect(await slow.next()).toBe('reset at 1000')
    const other = reader(feed, { clusterId: C1, index: 990 })
    expect(await other.next()).toMatch(/^991 991 992 .* 1000 1000 at 1000$/)
    feed.add([changed(1001)])
    expect(await slow.next()).toBe('1001 at 1001')
  })

  test('a page never ends in the middle of a command, so an index is enough to resume', async () => {
    const feed = new ChangeFeed()
    feed.restart({ clusterId: C1, index: 0 })
    feed.add([changed(1)])
    feed.add(Array.from({ length: 700 }, () => changed(2)))
    feed.add([changed(3)])
    const all = reader(feed, { clusterId: C1, index: 0 })
    expect(await all.next()).toMatch(/^1( 2){700} at 2$/)
    expect(await all.next()).toBe('3 at 3')
  })

  test('after a restart, a reader resumes if it missed nothing, and otherwise gets a reset', async () => {
    const feed = new ChangeFeed()
    feed.restart({ clusterId: C1, index: 20 })
    // The log is applied again from the durable state on.
    feed.add([changed(21)])
    expect(await reader(feed, { clusterId: C1, index: 20 }).next()).toBe('21 at 21')
    expect(await reader(feed, { clusterId: C1, index: 19 }).next()).toBe('reset at 21')
    // A reader that comes from a member which was ahead of this one.
    const ahead = reader(feed, { clusterId: C1, index: 22 }).next()
    feed.add([changed(22)])
    feed.add([changed(23)])
    expect(await ahead).toBe('23 at 23')
  })

  test('a node that moved to another cluster resets its readers', async () => {
    const feed = new ChangeFeed()
    feed.restart({ clusterId: C1, index: 20 })
    const moved = reader(feed, { clusterId: C1, index: 20 }).next()
    feed.restart({ clusterId: 'cluster-2', index: 300 })
    expect(await moved).toBe('reset at 300')
  })

  test('a reader stops when its signal is aborted', async () => {
    const feed = new ChangeFeed()
    const { next, stop } = reader(feed)
    const page = next()
    stop.abort(new TypeError('enough'))
    await expect(page).rejects.toThrow('enough')
  })
})

describe('changes produced by commands', () => {
  const file = (path: string, text = path) => ({
    place: place(path),
    content: { kind: 'file' as const, fileId: fileId(text), sizeBytes: 1, policy: '' },
    attributes: ATTRIBUTES,
    parents: true,
  })

  /** Runs commands and describes the changes of the last one. */
  function changesOf(...commands: Command[]): string[] {
    const state = new NamespaceState()
    const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
    for (const command of commands) {
      state.run(command.type === 'put' ? { ...command, transactionId } : command)
    }
    expect(state.changes.every(({ version }) => version === state.appliedIndex)).toBe(true)
    return state.changes.map(({ kind, from, path }) => `${kind} ${from ? `${from} ` : ''}${path}`)
  }

  const put = (...paths: string[]) => ({
    type: 'put' as const,
    items: paths.map((path) => file(path)),
    closes: false,
  })
  const inRoot = { attributes: ATTRIBUTES, parents: false }

  test('a put: its file and the folders created for it', () => {
    expect(changesOf(put('/a/b/c'))).toEqual(['added /a', 'added /a/b', 'added /a/b/c'])
    expect(changesOf(put('/a/b'), put('/a/b', '/a/c'))).toEqual(['changed /a/b', 'added /a/c'])
  })

  test('a rejected item changes nothing', () => {
    expect(changesOf(put('/a'), put('/a/below-a-file', '/b'))).toEqual(['added /b'])
  })

  test('moving a folder is one change', () => {
    const moved = {
      type: 'rename' as const,
      from: place('/a/b'),
      to: place('/new'),
      into: false,
    }
    expect(changesOf(put('/a/b/1', '/a/b/2'), moved)).toEqual(['moved /a/b /new'])
  })

  test('removing a folder is one change, and deleting its entries later adds none', () => {
    const remove = { type: 'remove' as const, place: place('/a'), recursive: true }
    expect(changesOf(put('/a/b/1', '/a/2'), remove)).toEqual(['removed /a'])
    const directoryId = 1
    const prune = { type: 'prune' as const, directoryId, names: ['b', '2'] }
    expect(changesOf(put('/a/b/1', '/a/2'), remove, prune)).toEqual([])
  })

  test('attributes of files, folders and the root', () => {
    const chmod = (path: string) => ({
      type: 'setAttributes' as const,
      place: place(path),
      mode: 0o700,
    })
    expect(changesOf(put('/a/b'), chmod('/a/b'))).toEqual(['changed /a/b'])
    expect(changesOf(put('/a/b'), chmod('/a'))).toEqual(['changed /a'])
    expect(changesOf(put('/a/b'), chmod('/'))).toEqual(['changed /'])
    const mkdir = { type: 'mkdir' as const, place: place('/d'), ...inRoot }
    expect(changesOf(mkdir)).toEqual(['added /d'])
  })
})

test('the state machine reports its starting point, each command that changed something, and an install', async () => {
  const store = new MemoryStateStore()
  const heard: unknown[] = []
  const feed = {
    restart: (index: number) => heard.push(`from ${index}`),
    add: (changes: readonly Change[]) => {
      if (changes.length > 0) heard.push(changes)
    },
  }
  const make = () =>
    new MetadataMachine(
      { store, handlerOf, timers: systemTimers, log: silentLog, feed },
      { boot: BOOT },
    )
  const machine = make()
  await machine.open(0)
  const mkdir = (path: string) =>
    ({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: false }) as const
  const inSession = { session: 1, seq: 1 }
  await machine.apply([
    entryOf(1, open),
    entryOf(2, mkdir('/a'), inSession),
    // Sent twice, applied once.
    entryOf(3, mkdir('/a'), inSession),
    entryOf(4, mkdir('/a')),
  ])
  await machine.close()
  expect(heard.splice(0)).toEqual(['from 0', [{ kind: 'added', path: '/a', version: 2 }]])

  const again = make()
  await again.open(0)
  const other = machineOn(new MemoryStateStore())
  await other.open(0)
  await other.apply(Array.from({ length: 9 }, (_, at) => entryOf(1 + at, open)))
  const snapshot = await other.snapshot()
  const install = await again.install(snapshot.meta)
  for await (const piece of snapshot.chunks()) await install.write(piece)
  await install.finish()
  await again.adopt(install)
  expect(heard).toEqual(['from 4', 'from 9'])
  await snapshot.close()
  await again.close()
  await other.close()
})
