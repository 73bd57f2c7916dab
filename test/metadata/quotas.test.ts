// @module-tag full
/** Quotas of folders: what counts, and what is refused. */
import { expect, test } from 'vitest'
import type { Command } from '../../src/metadata/commands/table.js'
import { type DirectoryId, quotas, readDirectory, statEntry } from '../../src/metadata/index.js'
import { ENTRIES, PAST_VERSIONS } from '../../src/metadata/namespace/codec.js'
import { QuotaTransaction } from '../../src/metadata/namespace/commands/quota-transaction.js'
import { entryDirectoryOf, entryNameOf, numberOfKey } from '../../src/metadata/namespace/keys.js'
import { DEPTH_MAX } from '../../src/metadata/namespace/limits.js'
import { DETACHED } from '../../src/metadata/namespace/records.js'
import { usageOf } from '../../src/metadata/namespace/usage.js'
import { RecordTransaction, StateTransaction } from '../../src/metadata/state-machine/index.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from './namespace-support.js'

const FULL = 'RESOURCE_EXHAUSTED'
const by = 'me'

function start() {
  const state = new NamespaceState()
  /** The code with which the command or its first item was refused, or OK. */
  const run = (command: Command): string => {
    try {
      const { items } = state.run(command) as { items?: { code?: string }[] }
      return items?.[0]?.code ?? 'OK'
    } catch (error) {
      if (error instanceof TypeError) throw error
      return (error as { code: string }).code
    }
  }
  let serial = 0
  const put = (path: string, sizeBytes: number) => {
    const { transactionId } = state.run({ type: 'openTransaction', holder: by, ttlMs: 1000 })
    const content = {
      kind: 'file' as const,
      fileId: fileId(`${serial++}`),
      sizeBytes,
      policy: 'default',
    }
    const items = [{ place: place(path), content, attributes: ATTRIBUTES, parents: true }]
    return run({ type: 'put', transactionId, items, closes: true, by })
  }
  const mkdir = (path: string) =>
    run({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: true })
  const limit = (path: string, limitBytes: number) => {
    mkdir(path)
    return run({ type: 'setQuota', place: place(path), limitBytes })
  }
  const move = (from: string, to: string) =>
    run({ type: 'rename', from: place(from), to: place(to), into: false, by })
  const remove = (path: string) => run({ type: 'remove', place: place(path), recursive: true, by })
  const versions = () => state.keys('v/').map((key) => numberOfKey(state.rows.get(key)![0]))
  const restore = (past = versions().at(-1)!) => run({ type: 'restore', items: [{ past }], by })
  const drop = (numbers = versions()) =>
    run({ type: 'dropVersions', versions: numbers, expiredOnly: false })
  const usage = (path: string) => quotas(state).find((each) => each.path === path)!.usage
  const idOf = (path: string) => statEntry(state, place(path)).directoryId!
  return { state, run, put, mkdir, limit, move, remove, versions, restore, drop, usage, idOf }
}

test("only a file that exceeds a folder's quota is rejected", () => {
  const { state, put, limit, usage } = start()
  put('/a/1', 5)
  limit('/a', 10)
  expect([put('/a/x/2', 5), put('/a/x/3', 1), put('/b/3', 99)]).toEqual(['OK', FULL, 'OK'])
  const items = [{ from: place('/b/3'), to: place('/a/3') }]
  expect(state.run({ type: 'copy', items }).items).toMatchObject([
    { message: 'no room in /a: its files may have 10 B together' },
  ])
  // Replacing a file frees its space for the new one.
  expect(put('/a/1', 4)).toBe('OK')
  expect(usage('/a')).toMatchObject({
    files: { bytes: 9, entries: 3 },
    past: { bytes: 5, entries: 1 },
  })
  limit('/a', 0)
  expect(put('/a/x/3', 99)).toBe('OK')
})

test('a whole folder is moved or restored only if it fits', () => {
  const { put, limit, move, remove, restore, usage } = start()
  for (const path of ['/a/x/y/1', '/b/x/2', '/b/z/3']) put(path, 6)
  limit('/a', 10)
  expect(move('/b/x', '/a/new')).toBe(FULL)
  remove('/a/x')
  expect(usage('/a')).toMatchObject({
    files: { bytes: 0, entries: 0 },
    past: { bytes: 6, entries: 3 },
  })
  expect([move('/b/x', '/a/new'), restore()]).toEqual(['OK', FULL])
  expect([move('/a/new', '/b/x'), restore()]).toEqual(['OK', 'OK'])
  expect(usage('/a')).toMatchObject({
    files: { bytes: 6, entries: 3 },
    past: { bytes: 0, entries: 0 },
  })
})

test('a folder with a quota, and its ancestors, cannot be moved or removed', () => {
  const { state, run, mkdir, limit, move, remove } = start()
  for (const path of ['/home/ann', '/other']) mkdir(path)
  const expire = (path: string) => run({ type: 'setExpiry', place: place(path), ttlMs: 1 })
  expire('/home')
  limit('/home/ann', 10)
  state.run({ type: 'expire', entries: [{ directoryId: 0, name: 'home' }] })
  for (const path of ['/home/ann', '/home']) {
    const undone = run({ type: 'restore', items: [{ place: place(path) }], by })
    const codes = [remove(path), move(path, '/away'), move('/other', path), expire(path), undone]
    expect(new Set(codes)).toEqual(new Set(['FAILED_PRECONDITION']))
  }
  limit('/home/ann', 0)
  expect(remove('/home')).toBe('OK')
})

test('files and past versions together may use twice the quota, and removal is always allowed', () => {
  const { put, limit, move, remove, drop } = start()
  limit('/a', 10)
  expect([put('/a/x/f', 10), put('/a/x/f', 10), put('/a/x/f', 1)]).toEqual(['OK', 'OK', FULL])
  limit('/a', 2)
  expect([move('/a/x/f', '/a/f'), remove('/a/f'), remove('/a/x'), put('/a/g', 1)]).toEqual([
    'OK',
    'OK',
    'OK',
    FULL,
  ])
  drop()
  expect(put('/a/g', 2)).toBe('OK')
})

test('a past version counts even after its folder is removed', () => {
  const { put, limit, remove, drop, versions, usage, state } = start()
  limit('/a', 10)
  put('/a/x/f', 7)
  remove('/a/x/f')
  remove('/a/x')
  drop(versions().slice(1))
  expect(usage('/a').past).toEqual({ bytes: 7, entries: 1 })
  drop()
  expect(usage('/a').past).toEqual({ bytes: 0, entries: 0 })
  // Only the root has anything left.
  expect(state.keys('B/')).toHaveLength(1)
})

test('empty entries, large attributes and delete markers count', () => {
  const { run, put, mkdir, limit, remove, usage } = start()
  limit('/a', 10)
  put('/a/f', 0)
  const attribute = (path: string) =>
    run({
      type: 'setUserAttribute',
      place: place(path),
      name: 'user.x',
      value: new Uint8Array(3100),
    })
  expect([attribute('/a/f'), attribute('/a'), usage('/a').files.entries]).toEqual(['OK', 'OK', 7])
  expect([mkdir(`/a${'/d'.repeat(994)}`), mkdir(`/a${'/d'.repeat(993)}`)]).toEqual([FULL, 'OK'])
  expect([put('/a/g', 0), mkdir('/a/g'), attribute('/a/d')]).toEqual([FULL, FULL, FULL])
  const marker = () => run({ type: 'firstMarker', place: place('/a/k') })
  expect([remove('/a/d'), mkdir(`/a${'/d'.repeat(993)}`)]).toEqual(['OK', 'OK'])
  expect(Array.from({ length: 8 }, marker)).toEqual([...Array(7).fill('OK'), FULL])
})

test('reservations and upload parts share one limit', () => {
  const { run, put, mkdir, limit, usage, idOf, move } = start()
  limit('/a', 10)
  const directoryId = idOf('/a')
  const reserve = (name: string, reservedBytes: number) => {
    mkdir(`/.s3-uploads/${name}`)
    return run({
      type: 'countAsUpload',
      place: place(`/.s3-uploads/${name}`),
      directoryId,
      reservedBytes,
    })
  }
  expect(reserve('r', 6)).toBe('OK')
  expect(usage('/a').uploads).toEqual({ bytes: 6, entries: 1 })
  // Its parts count only beyond the reservation.
  const parts = [put('/.s3-uploads/r/1', 5), put('/.s3-uploads/r/2', 6), put('/.s3-uploads/r/2', 2)]
  expect([parts, usage('/a').uploads]).toEqual([['OK', FULL, 'OK'], { bytes: 7, entries: 2 }])
  run({ type: 'remove', place: place('/.s3-uploads/r/2'), recursive: false })
  mkdir('/.s3-uploads/u')
  run({ type: 'countAsUpload', place: place('/.s3-uploads/u'), directoryId })
  expect([put('/.s3-uploads/u/1', 5), put('/.s3-uploads/u/1', 4), reserve('s', 1)]).toEqual([
    FULL,
    'OK',
    FULL,
  ])
  expect(usage('/a')).toMatchObject({ files: { bytes: 0 }, uploads: { bytes: 10, entries: 2 } })
  // The sums must stay a tree.
  expect([limit('/a', 0), move('/.s3-uploads', '/x'), move('/a', '/x/u/a')]).toEqual([
    'OK',
    'OK',
    'INVALID_ARGUMENT',
  ])
  limit('/a', 10)
  run({ type: 'remove', place: place('/x/u'), recursive: true })
  run({ type: 'remove', place: place('/x/r'), recursive: true })
  expect(usage('/a').uploads).toEqual({ bytes: 0, entries: 0 })
})

test('after any commands, the totals match the entries and past versions', () => {
  const { state, put, mkdir, move, remove, restore, drop, versions } = start()
  let seed = 1
  const below = (bound: number) => {
    seed = (seed * 48271) % 2147483647
    return seed % bound
  }
  const path = () => Array.from({ length: 1 + below(3) }, () => `/${'abc'[below(3)]}`).join('')
  const version = () => versions()[below(versions().length || 1)] ?? 0
  const rows = (prefix: string) => state.keys(prefix).map((key) => state.rows.get(key)!)
  const prune = () => {
    for (const [key] of rows('t/').slice(0, 1)) {
      const directoryId = numberOfKey(key)
      const own = rows('e/').filter(([key]) => entryDirectoryOf(key) === directoryId)
      state.run({ type: 'prune', directoryId, names: own.map(([key]) => entryNameOf(key)) })
    }
  }
  const steps = [
    () => put(path(), below(100)),
    () => put(path(), below(100)),
    () => mkdir(path()),
    () => move(path(), path()),
    () => remove(path()),
    () => restore(version()),
    () => drop([version()]),
    prune,
  ]
  for (let left = 600; left > 0; left--) {
    steps[below(steps.length)]!()
    const past = rows('v/').map(([, value]) => PAST_VERSIONS.decode(value).entry)
    const inTrash = new Set(
      past.flatMap((entry) => (entry.kind === 'directory' ? entry.directoryId : [])),
    )
    const kindIn = (id: DirectoryId): 'files' | 'past' | undefined => {
      const parentId = readDirectory(state, id)?.parentId
      if (id === 0) return 'files'
      if (parentId === DETACHED) return inTrash.has(id) ? 'past' : undefined
      return kindIn(parentId!)
    }
    const sums = { files: { bytes: 0, entries: 0 }, past: { bytes: 0, entries: 0 } }
    const current = rows('e/').map(
      ([key, value]) => [kindIn(entryDirectoryOf(key)), ENTRIES.decode(value)] as const,
    )
    for (const [kind, entry] of [...current, ...past.map((entry) => ['past', entry] as const)]) {
      if (kind === undefined) continue
      sums[kind].entries++
      sums[kind].bytes += entry.kind === 'file' ? entry.sizeBytes : 0
    }
    expect(usageOf(state, 0)).toMatchObject(sums)
  }
})

/** Builds `/top/d/d/…` by moves, which are cheap. `bottom` is the id of its deepest folder. */
function withChain(depth: number) {
  const it = start()
  const below = '/d'.repeat(30)
  it.mkdir(`/top${'/d'.repeat((depth - 1) % 31)}`)
  const bottom = it.idOf(`/top${'/d'.repeat((depth - 1) % 31)}`)
  for (let left = depth - 1; left >= 31; left -= 31) {
    it.mkdir(`/next${below}`)
    expect([it.move('/top', `/next${below}/d`), it.move('/next', '/top')]).toEqual(['OK', 'OK'])
  }
  return { ...it, bottom }
}

test('no command nests folders beyond the depth limit', () => {
  const { run, mkdir, move, remove, versions, bottom } = withChain(DEPTH_MAX)
  const REFUSED = 'INVALID_ARGUMENT'
  const deeper = place('x', bottom)
  mkdir('/a')
  expect([
    run({ type: 'mkdir', place: deeper, attributes: ATTRIBUTES, parents: false }),
    run({ type: 'copy', items: [{ from: place('/a'), to: deeper }] }),
    run({ type: 'countAsUpload', place: place('/a'), directoryId: bottom }),
    move('/top', '/a/top'),
  ]).toEqual(Array(4).fill(REFUSED))
  // The sums of a removed folder stay below its last parent.
  expect([remove('/top/d'), move('/top', '/a/top')]).toEqual(['OK', REFUSED])
  const restoreAt = (path: string) =>
    run({ type: 'restore', items: [{ past: versions()[0]!, place: place(path) }], by })
  expect([restoreAt('/a/b/c'), restoreAt('/a/b')]).toEqual([REFUSED, 'OK'])
  expect(move('/top', '/a/top')).toBe('OK')
})

test('setting a quota reads the ancestors that quotas share only once', () => {
  let reads = 0
  // The folders up to 100 form a chain, and the others are at its bottom.
  const directory = (id: DirectoryId) => {
    reads++
    return { parentId: Math.min(id - 1, 100) }
  }
  const records = new RecordTransaction(new StateTransaction(new NamespaceState()))
  const limits = new QuotaTransaction({ records, tree: { directory } } as never)
  for (let id = 101; id < 150; id++) limits.set(id, 1)
  reads = 0
  limits.set(150, 1)
  expect([reads, limits.isFixed(1), limits.isFixed(150)]).toEqual([150, true, true])
})

test('an upload cannot hide folders from the depth limit', () => {
  const { run, mkdir, idOf } = start()
  for (const path of ['/a', '/flat', '/nested/x']) mkdir(path)
  const count = (path: string) =>
    run({ type: 'countAsUpload', place: place(path), directoryId: idOf('/a') })
  expect([count('/nested'), count('/flat'), mkdir('/flat/x')]).toEqual([
    'INVALID_ARGUMENT',
    'OK',
    'INVALID_ARGUMENT',
  ])
})

test('a command in deep folders stops when its lookup budget is exhausted', () => {
  const { state, run, bottom } = withChain(1000)
  const content = { kind: 'symlink' as const, target: 'x' }
  const items = Array.from({ length: 1024 }, (_, n) => ({
    place: place(`${n}`, bottom),
    content,
    attributes: ATTRIBUTES,
    ttlMs: 1,
  }))
  const changes = state.run({ type: 'put', items, closes: false }).items
  const done = changes.findIndex((change) => 'code' in change)
  expect(done).toBeGreaterThan(100)
  expect(changes.at(-1)).toMatchObject({ code: FULL, message: expect.stringContaining('deep') })
  expect(readDirectory(state, bottom)!.entries).toBe(done)
  // The leader's commands aren't refused, or the entries would stay for ever.
  const entries = items.slice(0, 512).map((_, n) => ({ directoryId: bottom, name: `${n}` }))
  const { expired } = state.run({ type: 'expire', entries })
  expect(expired).toBeGreaterThan(0)
  expect(expired).toBeLessThan(Math.min(done, 512))
  const many = place('/d'.repeat(1000), bottom)
  expect(run({ type: 'mkdir', place: many, attributes: ATTRIBUTES, parents: true })).toBe(FULL)
})
