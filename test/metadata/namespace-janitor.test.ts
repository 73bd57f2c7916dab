// @module-tag slow
import { describe, expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { Lifecycle } from '../../src/base/lifecycle.js'
import { isOnlyCopy, onlyCopiesOf } from '../../src/metadata/cluster/only-copies.js'
import { encodeCommand } from '../../src/metadata/commands/table.js'
import {
  type Command,
  contentOf,
  contentsPlacedOn,
  importNamespace,
  listEntries,
  namespaceJanitor,
  namespaceTotals,
  S3_VERSIONS_ATTRIBUTE,
  statEntry,
} from '../../src/metadata/index.js'
import { usageOf } from '../../src/metadata/namespace/usage.js'
import { RETAINED, RETAINED_KEY, retainedBlocks } from '../../src/metadata/seals/retention.js'
import { PREFIX } from '../../src/metadata/state-machine/index.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { silentLog } from '../../src/observability/index.js'
import { eventually } from '../support/temp.js'
import { ATTRIBUTES, fileId, NamespaceState, place, putText } from './namespace-support.js'

/** A metadata client with a single state. The test decides whether it is the leader. */
class FakeMetadata {
  readonly state = new NamespaceState()
  readonly commands: Command[] = []
  leading = true
  readonly #changes = new Set<() => void>()
  readonly #applied = new Set<(keys: readonly string[] | 'all') => void>()

  status() {
    return { leading: this.leading }
  }

  async execute<C extends Command>(command: C) {
    this.commands.push(command)
    const result = this.state.run(command)
    for (const listener of this.#applied) listener(this.state.written)
    return result
  }

  async read() {
    return this.state
  }

  lead(leading: boolean): void {
    this.leading = leading
    for (const listener of this.#changes) listener()
  }

  onChange(listener: () => void): () => void {
    this.#changes.add(listener)
    return () => this.#changes.delete(listener)
  }

  onApplied(listener: (keys: readonly string[] | 'all') => void): () => void {
    this.#applied.add(listener)
    return () => this.#applied.delete(listener)
  }
}

function janitor(metadata: FakeMetadata) {
  const due: (() => void)[] = []
  const timers = {
    after: (delayMs: number, run: () => void) => {
      if (delayMs === 0) setImmediate(run)
      else due.push(run)
      return () => {}
    },
  }
  const clock = { now: () => metadata.state.timeMs, monotonicMs: () => 0 }
  const parts = { metadata: metadata as never, clock, timers, log: silentLog }
  const workers = namespaceJanitor(parts)
  const all = new Lifecycle(Object.values(workers))
  const settled = () => workers.pruning.settled()
  return { janitor: { start: () => all.start(), stop: () => all.stop(), settled }, due }
}

function fill(state: NamespaceState, path: string, files: number): void {
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const items = Array.from({ length: files }, (_, i) => ({
    place: place(`${path}/${i % 7}/file ${i}`),
    content: { kind: 'file' as const, fileId: fileId(`${i}`), sizeBytes: 1, policy: '' },
    attributes: ATTRIBUTES,
    parents: true,
  }))
  for (let at = 0; at < files; at += 500) {
    const batch = items.slice(at, at + 500)
    state.run({ type: 'put', transactionId, items: batch, closes: false })
  }
  state.run({ type: 'closeTransactions', transactionIds: [transactionId], expiredOnly: false })
}

describe('janitor', () => {
  test('an entry whose expiry is refused does not keep the others from expiring', async () => {
    const metadata = new FakeMetadata()
    const { state } = metadata
    for (const path of ['/a', '/b', '/c']) {
      putText(state, path, path)
      state.run({ type: 'setExpiry', place: place(path), ttlMs: 1 })
    }
    state.timeMs += 1000
    const execute = metadata.execute.bind(metadata)
    metadata.execute = async (command) => {
      const isRefused =
        command.type === 'expire' && command.entries.some(({ name }) => name === 'a')
      if (isRefused) throw new DpsError('RESOURCE_EXHAUSTED', 'too many tokens')
      return execute(command)
    }
    const workers = janitor(metadata).janitor
    await workers.start()
    await eventually('the others have expired', () => state.keys(PREFIX.expiries).length === 1)
    await workers.stop()
    expect(statEntry(state, place('/a')).kind).toBe('file')
  })

  test('a removed folder is pruned completely, with commands of limited size', async () => {
    const metadata = new FakeMetadata()
    const { state } = metadata
    const { janitor: worker } = janitor(metadata)
    await worker.start()
    fill(state, '/big', 3000)
    fill(state, '/kept', 10)
    await metadata.execute({ type: 'remove', place: place('/big'), recursive: true })
    await worker.settled()
    expect(state.keys('t/')).toEqual([])
    expect(state.keys('c/')).toHaveLength(10)
    const prunes = metadata.commands.filter((command) => command.type === 'prune')
    expect(prunes.length).toBeGreaterThan(7)
    for (const { names } of prunes) expect(names.length).toBeLessThanOrEqual(512)
    await worker.stop()
  })

  test('only the leader prunes, and a new leader continues', async () => {
    const metadata = new FakeMetadata()
    const { state } = metadata
    metadata.leading = false
    fill(state, '/big', 2000)
    state.run({ type: 'remove', place: place('/big'), recursive: true })
    const { janitor: worker } = janitor(metadata)
    await worker.start()
    await worker.settled()
    expect(metadata.commands).toEqual([])
    metadata.lead(true)
    await worker.settled()
    expect(state.keys('e/')).toEqual([])
    await worker.stop()
  })

  test('only expired transactions are closed', async () => {
    const metadata = new FakeMetadata()
    const { state } = metadata
    const open = (ttlMs: number) =>
      state.run({ type: 'openTransaction', holder: 'me', ttlMs }).transactionId
    open(1000)
    open(100_000)
    state.timeMs += 5000
    const { janitor: worker, due } = janitor(metadata)
    await worker.start()
    due.shift()?.()
    await expect.poll(() => state.keys('u/').length).toBe(1)
    await worker.stop()
  })
})

async function paths(state: NamespaceState, directoryId = 0, above = ''): Promise<string[]> {
  const found: string[] = []
  for await (const page of listEntries(state, directoryId)) {
    for (const { name, kind, directoryId, target = '' } of page) {
      found.push(`${above}/${name} ${kind} ${target}`.trimEnd())
      if (kind === 'directory') found.push(...(await paths(state, directoryId, `${above}/${name}`)))
    }
  }
  return found
}

describe('import', () => {
  function former(): NamespaceState {
    const state = new NamespaceState()
    fill(state, '/a/b', 30)
    const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
    const content = { kind: 'symlink' as const, target: 'b' }
    const items = [{ place: place('/a/link'), content, attributes: ATTRIBUTES }]
    state.run({ type: 'put', transactionId, items, closes: true })
    return state
  }

  test('a leaving node lists the files that only it holds', async () => {
    const state = former()
    const { names: paths, onlyCopies } = await onlyCopiesOf(state, 'me')
    expect(onlyCopies).toBe(namespaceTotals(state).files)
    expect(paths).toHaveLength(onlyCopies)
    for (const path of paths) {
      const { fileId } = statEntry(state, place(path))
      expect(isOnlyCopy(state, 'me', fileId!)).toBe(true)
    }
    expect(await onlyCopiesOf(state, 'another')).toEqual({ onlyCopies: 0, names: [] })
  })

  test('a namespace is imported completely below a path, and the import can be repeated', async () => {
    const from = former()
    const into = new FakeMetadata()
    fill(into.state, '/theirs', 3)
    for (let time = 0; time < 2; time++) {
      const { files } = await importNamespace(from, into as never, '/from/laptop', 'me')
      expect(files).toBe(30)
    }
    const expected = (await paths(from)).map((line) => `/from/laptop${line}`)
    const there = (await paths(into.state)).filter((line) => line.startsWith('/from/laptop/'))
    expect(there).toEqual(expected)
    const held: Uint8Array[] = []
    for await (const page of contentsPlacedOn(into.state, 'me')) held.push(...page)
    expect(held).toHaveLength(30)
    expect(into.state.keys('u/')).toEqual([])
    const { attributes } = statEntry(into.state, place('/from/laptop/a/b/1/file 1'))
    expect(attributes).toEqual(ATTRIBUTES)
  })

  test('imported folders keep their times and modes', async () => {
    const from = former()
    const into = new FakeMetadata()
    from.run({ type: 'setAttributes', place: place('/a/b'), mtimeNs: 7n, mode: 0o700 })
    await importNamespace(from, into as never, '/', 'me')
    const { attributes } = statEntry(into.state, place('/a/b'))
    expect(attributes).toEqual(statEntry(from, place('/a/b')).attributes)
  })

  test('an import with long paths and targets keeps its commands within the size limit', async () => {
    const from = new NamespaceState()
    const content = { kind: 'symlink' as const, target: 'x'.repeat(1000) }
    const above = `/${'é'.repeat(100)}/${'é'.repeat(100)}`
    for (let i = 0; i < 1024; i++) {
      const item = { place: place(`${above}/${i}`), content, attributes: ATTRIBUTES, parents: true }
      from.run({ type: 'put', items: [item], closes: false })
    }
    const into = new FakeMetadata()
    await importNamespace(from, into as never, '/', 'me')
    const sizes = into.commands.map((command) =>
      command.type === 'put' ? encodeCommand(command).body.byteLength : 0,
    )
    expect(Math.max(...sizes)).toBeLessThan(1024 * 1024)
    expect(statEntry(into.state, place(above)).entries).toBe(1024)
  })

  test('an existing entry is kept, and stops a conflicting import', async () => {
    const into = new FakeMetadata()
    const { state } = into
    const { transactionId } = state.run({ type: 'openTransaction', holder: 'you', ttlMs: 1000 })
    const content = { kind: 'file' as const, fileId: fileId('other'), sizeBytes: 5, policy: '' }
    const item = { place: place('/a/link'), content, attributes: ATTRIBUTES, parents: true }
    state.run({ type: 'put', transactionId, items: [item], closes: true })
    const importing = importNamespace(former(), into as never, '/', 'me')
    await expect(importing).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
    expect(statEntry(state, place('/a/link')).kind).toBe('file')
  })

  test('an object that is not stored locally is not imported', async () => {
    const importing = importNamespace(former(), new FakeMetadata() as never, '/', 'somebody else')
    await expect(importing).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  })
})

describe('past versions', () => {
  const DAY_MS = 86_400_000

  test('expired ones are dropped unless a block needs them or a bucket keeps them', async () => {
    const metadata = new FakeMetadata()
    const { state } = metadata
    const { janitor: worker, due } = janitor(metadata)
    const texts = () =>
      ['locked', 'version', 'sealed', 'expired', 'new', 'now'].filter((text) =>
        contentOf(state, fileId(text)),
      )
    const sealNow = () => {
      const block = { height: 1, index: state.appliedIndex, timeMs: state.timeMs, ranMs: 0 }
      const blocks = [...retainedBlocks(state), { ...block, height: state.appliedIndex }]
      const key = bytesOfKey(RETAINED_KEY)
      state.rows.set(RETAINED_KEY, [key, RETAINED.encode(blocks)])
    }
    const days = { allMs: 0, hourlyMs: 0, dailyMs: 30 * DAY_MS, weeklyMs: 0, monthlyMs: 0 }
    putText(state, '/f', 'locked')
    // As many as one command drops.
    const folders = Array.from({ length: 256 }, (_, n) => place(`/folder ${n}`))
    for (const folder of folders) {
      state.run({ type: 'mkdir', place: folder, attributes: ATTRIBUTES, parents: false })
    }
    sealNow()
    state.run({ type: 'setRetention', ...days, lockMs: 30 * DAY_MS })
    for (const folder of folders) {
      state.run({ type: 'remove', place: folder, recursive: false, by: 'x' })
    }
    const bucket = place('/bucket')
    state.run({ type: 'mkdir', place: bucket, attributes: ATTRIBUTES, parents: false })
    const value = Buffer.from('1')
    state.run({ type: 'setUserAttribute', place: bucket, name: S3_VERSIONS_ATTRIBUTE, value })
    putText(state, '/bucket/f', 'version')
    state.run({ type: 'remove', place: place('/bucket/f'), recursive: false, by: 'x' })
    putText(state, '/f', 'expired')
    putText(state, '/f', 'new')
    state.timeMs += DAY_MS
    putText(state, '/f', 'now')
    state.timeMs += 7 * DAY_MS - 10_000

    const leaves = (left: readonly string[]) => {
      for (const run of due.splice(0)) run()
      return eventually(`only ${left} are left`, () => texts().join() === left.join())
    }
    await worker.start()
    await leaves(['locked', 'version', 'new', 'now'])
    state.timeMs += 10_000
    await leaves(['locked', 'version', 'now'])
    // Under a quota, data that only blocks need takes up no space in the trash.
    state.run({ type: 'setQuota', place: place('/'), limitBytes: 100 })
    for (const run of due.splice(0)) run()
    await eventually(
      'only the bucket has a past version',
      () => usageOf(state, 0).past.entries === 1,
    )
    expect(texts()).toEqual(['locked', 'version', 'now'])
    await worker.stop()
  })
})
