import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  CONTENTS,
  contentOf,
  FolderSizes,
  holdersOf,
  isPlacedOn,
  listEntries,
  namespaceTotals,
  referencesOf,
  statEntry,
} from '../../src/metadata/index.js'
import { DIRECTORIES, ENTRIES } from '../../src/metadata/namespace/codec.js'
import { detachedDirectories, namesOf } from '../../src/metadata/namespace/reads.js'
import type { PutContent, PutItem } from '../../src/wire/state/types.js'
import { type ModelNode, ModelTree } from './namespace-model.js'
import { ATTRIBUTES, checkLedger, fileId, NamespaceState, place } from './namespace-support.js'

const HOLDER = 'peer-a'

function openTransaction(state: NamespaceState, holder = HOLDER): number {
  return state.run({ type: 'openTransaction', holder, ttlMs: 60_000 }).transactionId
}

function file(text: string): PutContent {
  return { kind: 'file', fileId: fileId(text), sizeBytes: text.length, policy: 'default' }
}

function item(path: string, content: PutContent, more: Partial<PutItem> = {}): PutItem {
  return { place: place(path), content, attributes: ATTRIBUTES, ...more }
}

/** Puts one entry. @returns the code of its error, or OK */
function put(state: NamespaceState, path: string, content: PutContent, more = {}): string {
  const transactionId = openTransaction(state)
  const items = [item(path, content, more)]
  const [outcome] = state.run({ type: 'put', transactionId, items, closes: true }).items
  return outcome !== undefined && 'code' in outcome ? outcome.code : 'OK'
}

async function pruneAll(state: NamespaceState): Promise<void> {
  for (let round = 0; round < 10_000; round++) {
    const [directoryId] = await detachedDirectories(state, 1)
    if (directoryId === undefined) return
    const names = await namesOf(state, directoryId, 2)
    state.run({ type: 'prune', directoryId, names })
  }
  expect.fail('pruning does not end')
}

/** Everything in the namespace, in the format of the model. */
async function shown(state: NamespaceState, texts: readonly string[]): Promise<string[]> {
  const names = new Map(texts.map((text) => [Buffer.from(fileId(text)).toString('hex'), text]))
  const lines: string[] = []
  const walk = async (directoryId: number, path: string): Promise<void> => {
    lines.push(`${path}/`)
    let before = ''
    for await (const page of listEntries(state, directoryId)) {
      for (const info of page) {
        expect(Buffer.compare(Buffer.from(before), Buffer.from(info.name))).toBeLessThan(0)
        before = info.name
        const at = `${path}/${info.name}`
        if (info.kind === 'directory') await walk(info.directoryId!, at)
        else if (info.kind === 'symlink') lines.push(`${at} -> ${info.target}`)
        else lines.push(`${at} = ${names.get(Buffer.from(info.fileId!).toString('hex'))}`)
      }
    }
  }
  await walk(0, '')
  return lines.sort()
}

/** Checks that the records are consistent with each other. */
function checkRecords(state: NamespaceState): void {
  const references = new Map<string, number>()
  const children = new Map<string, number>()
  const count = (map: Map<string, number>, key: string) => map.set(key, (map.get(key) ?? 0) + 1)
  let files = 0
  let symlinks = 0
  for (const key of state.keys('e/')) {
    count(children, key.slice(2, 10))
    const entry = ENTRIES.decode(state.rows.get(key)![1])
    if (entry.kind === 'symlink') symlinks++
    if (entry.kind !== 'file') continue
    files++
    count(references, Buffer.from(entry.fileId).toString('latin1'))
  }
  let sizeBytes = 0
  for (const key of state.keys('c/')) {
    const id = key.slice(2)
    const content = CONTENTS.decode(state.rows.get(key)![1])
    expect(referencesOf(content)).toBe(references.get(id))
    sizeBytes += content.sizeBytes
  }
  expect(state.keys('c/').map((key) => key.slice(2))).toEqual([...references.keys()].sort())
  checkLedger(state)
  let directories = 0
  for (const key of state.keys('d/')) {
    if (key === 'd/next') continue
    if (key !== 'd/\0\0\0\0\0\0\0\0') directories++
    const { entries } = DIRECTORIES.decode(state.rows.get(key)![1])
    expect(entries).toBe(children.get(key.slice(2)) ?? 0)
  }
  const contents = references.size
  expect(namespaceTotals(state)).toMatchObject({
    files,
    symlinks,
    directories,
    contents,
    sizeBytes,
  })
}

const TEXTS = ['one', 'two', 'three']
const names = fc.array(fc.constantFrom('a', 'b', 'ä', '\u{1f600}', '\uffee'), { maxLength: 3 })
const operation = fc.oneof(
  fc.record({ type: fc.constant('mkdir' as const), names, parents: fc.boolean() }),
  fc.record({
    type: fc.constant('put' as const),
    names,
    parents: fc.boolean(),
    node: fc.oneof(
      fc.record({ kind: fc.constant('file' as const), content: fc.constantFrom(...TEXTS) }),
      fc.record({ kind: fc.constant('symlink' as const), target: fc.constantFrom('x', '/y') }),
      fc.constant({ kind: 'directory' as const }),
    ),
  }),
  fc.record({ type: fc.constant('rename' as const), names, to: names, into: fc.boolean() }),
  fc.record({ type: fc.constant('remove' as const), names, recursive: fc.boolean() }),
  fc.record({ type: fc.constant('prune' as const) }),
)
type Operation = typeof operation extends fc.Arbitrary<infer T> ? T : never

/** Runs one step on the model and on the state, and compares the results. */
async function both(model: ModelTree, state: NamespaceState, step: Operation): Promise<void> {
  if (step.type === 'prune') {
    await pruneAll(state)
    return
  }
  const at = { directoryId: 0, names: step.names }
  if (step.type === 'mkdir') {
    const { parents } = step
    const command = { type: 'mkdir' as const, place: at, attributes: ATTRIBUTES, parents }
    expect(state.refusal(command)).toBe(model.try(() => model.make(step.names, parents)))
  } else if (step.type === 'put') {
    const { node, parents } = step
    const made: ModelNode = node.kind === 'directory' ? { ...node, children: new Map() } : node
    const content: PutContent = node.kind === 'file' ? file(node.content) : node
    const outcome = model.try(() => model.put(step.names, made, parents))
    expect(put(state, step.names.join('/'), content, { parents })).toBe(outcome)
  } else if (step.type === 'rename') {
    const to = { directoryId: 0, names: step.to }
    const outcome = model.try(() => model.rename(step.names, step.to, step.into))
    expect(state.refusal({ type: 'rename', from: at, to, into: step.into })).toBe(outcome)
  } else {
    const { recursive } = step
    const outcome = model.try(() => model.remove(step.names, recursive))
    expect(state.refusal({ type: 'remove', place: at, recursive })).toBe(outcome)
  }
}

test('namespace: any sequence of commands produces the same tree as a simple model', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(operation, { maxLength: 40 }), async (steps) => {
      const model = new ModelTree()
      const state = new NamespaceState()
      for (const step of steps) await both(model, state, step)
      expect(await shown(state, TEXTS)).toEqual(model.shown())
      checkRecords(state)
      await pruneAll(state)
      checkRecords(state)
      expect(await shown(state, TEXTS)).toEqual(model.shown())
      expect(state.keys('t/')).toEqual([])
    }),
    { numRuns: 400 },
  )
})

describe('namespace: contents', () => {
  test('the content of a replaced file is released if no other entry uses it', () => {
    const state = new NamespaceState()
    put(state, '/a', file('one'))
    put(state, '/b', file('one'))
    put(state, '/a', file('two'))
    expect(referencesOf(contentOf(state, fileId('one'))!)).toBe(1)
    expect(isPlacedOn(state, HOLDER, fileId('one'))).toBe(true)
    put(state, '/b', file('two'))
    expect(contentOf(state, fileId('one'))).toBeUndefined()
    expect(isPlacedOn(state, HOLDER, fileId('one'))).toBe(false)
    expect(referencesOf(contentOf(state, fileId('two'))!)).toBe(2)
  })

  test('putting the same content again keeps it, with a new version', () => {
    const state = new NamespaceState()
    put(state, '/a', file('one'))
    const { version } = statEntry(state, place('/a'))
    put(state, '/a', file('one'))
    expect(referencesOf(contentOf(state, fileId('one'))!)).toBe(1)
    expect(statEntry(state, place('/a')).version).toBeGreaterThan(version)
  })

  test('a second node that puts an object also holds it; both release it when it is removed', () => {
    const state = new NamespaceState()
    put(state, '/a', file('one'))
    const transactionId = openTransaction(state, 'peer-b')
    const items = [item('/b', file('one'))]
    state.run({ type: 'put', transactionId, items, closes: true, copies: 2 })
    expect(holdersOf(state, fileId('one'))).toEqual(['peer-a', 'peer-b'])
    state.run({ type: 'remove', place: place('/a'), recursive: false })
    expect(isPlacedOn(state, 'peer-b', fileId('one'))).toBe(true)
    state.run({ type: 'remove', place: place('/b'), recursive: false })
    expect(state.keys('a/')).toEqual([])
  })

  test('files that are too large to count are rejected, without affecting others', () => {
    const state = new NamespaceState()
    const sizeBytes = Number.MAX_SAFE_INTEGER
    const content = { kind: 'file', fileId: fileId('big'), sizeBytes, policy: '' } as const
    expect(put(state, '/big', content)).toBe('OK')
    expect(put(state, '/again', content)).toBe('OK')
    expect(put(state, '/more', file('one'))).toBe('RESOURCE_EXHAUSTED')
    checkRecords(state)
  })

  test('the objects in a removed folder are released when it is pruned', async () => {
    const state = new NamespaceState()
    for (const path of ['/f/a', '/f/g/b', '/f/g/c']) put(state, path, file(path), { parents: true })
    state.run({ type: 'remove', place: place('/f'), recursive: true })
    expect(() => statEntry(state, place('/f'))).toThrow('/f does not exist')
    expect(state.keys('c/')).toHaveLength(3)
    await pruneAll(state)
    expect(state.keys('c/')).toEqual([])
    expect(state.keys('e/')).toEqual([])
    checkRecords(state)
  })
})

describe('namespace: transactions', () => {
  test('commits after a transaction is closed are rejected', () => {
    const state = new NamespaceState()
    const transactionId = openTransaction(state)
    state.run({ type: 'closeTransactions', transactionIds: [transactionId], expiredOnly: false })
    const items = [item('/a', file('one'))]
    const refusal = state.refusal({ type: 'put', transactionId, items, closes: true })
    expect(refusal).toBe('FAILED_PRECONDITION')
    expect(state.keys('c/')).toEqual([])
  })

  test('a transaction expires by the leader’s time, unless it is renewed', () => {
    const state = new NamespaceState()
    const [first, second] = [openTransaction(state), openTransaction(state)]
    state.timeMs += 50_000
    state.run({ type: 'renewTransaction', transactionId: second, ttlMs: 60_000 })
    const close = {
      type: 'closeTransactions' as const,
      transactionIds: [first, second],
      expiredOnly: true,
    }
    expect(state.run(close).closed).toBe(0)
    state.timeMs += 20_000
    expect(state.run(close).closed).toBe(1)
    expect(state.refusal({ type: 'renewTransaction', transactionId: first, ttlMs: 1 })).toBe(
      'NOT_FOUND',
    )
    expect(state.refusal({ type: 'renewTransaction', transactionId: second, ttlMs: 1 })).toBe('OK')
  })

  test("failed files in a batch don't affect the others", async () => {
    const state = new NamespaceState()
    put(state, '/plain', file('one'))
    const transactionId = openTransaction(state)
    const dots = { directoryId: 0, names: ['new', 'folder', '..', 'b'] }
    const items = [
      item('/a', file('two')),
      { ...item('', file('three'), { parents: true }), place: dots },
      item('/made/plain', file('three'), { parents: true, expected: 7 }),
      item('/plain/b', file('three'), { parents: true }),
      item('/x/y/c', file('two'), { parents: true }),
    ]
    const result = state.run({ type: 'put', transactionId, items, closes: true })
    const codes = result.items.map((each) => ('code' in each ? each.code : 'OK'))
    expect(codes).toEqual(['OK', 'INVALID_ARGUMENT', 'ABORTED', 'FAILED_PRECONDITION', 'OK'])
    expect(await shown(state, TEXTS)).toEqual(
      ['/', '/a = two', '/plain = one', '/x/', '/x/y/', '/x/y/c = two'].sort(),
    )
    expect(contentOf(state, fileId('three'))).toBeUndefined()
    checkRecords(state)
  })
})

describe('namespace: versions', () => {
  test('any change that expects a different version is rejected', () => {
    const state = new NamespaceState()
    put(state, '/a', file('one'))
    state.run({ type: 'mkdir', place: place('/d'), attributes: ATTRIBUTES, parents: false })
    const at = place('/a')
    const { version } = statEntry(state, at)
    const stale = { expected: version - 1 }
    expect(put(state, '/a', file('two'), stale)).toBe('ABORTED')
    expect(put(state, '/a', file('two'), { expected: 0 })).toBe('ALREADY_EXISTS')
    const remove = { type: 'remove' as const, place: at, recursive: false }
    expect(state.refusal({ ...remove, ...stale })).toBe('ABORTED')
    const change = { type: 'setAttributes' as const, place: at, mode: 1 }
    expect(state.refusal({ ...change, ...stale })).toBe('ABORTED')
    const move = { type: 'rename' as const, from: at, to: place('/b'), into: false }
    expect(state.refusal({ ...move, expectedFrom: version - 1 })).toBe('ABORTED')
    const onto = { ...move, to: place('/d'), expectedTo: 0 }
    expect(state.refusal(onto)).toBe('ALREADY_EXISTS')
    expect(state.refusal({ ...move, expectedFrom: version, expectedTo: 0 })).toBe('OK')
    expect(put(state, '/b', file('two'), { expected: version })).toBe('ABORTED')
    const moved = statEntry(state, place('/b')).version
    expect(put(state, '/b', file('two'), { expected: moved })).toBe('OK')
  })

  test('a recreated entry has a new version', () => {
    const state = new NamespaceState()
    put(state, '/a', file('one'))
    const { version } = statEntry(state, place('/a'))
    state.run({ type: 'remove', place: place('/a'), recursive: false })
    put(state, '/a', file('one'))
    expect(put(state, '/a', file('two'), { expected: version })).toBe('ABORTED')
  })
})

describe('namespace: directories', () => {
  test('a moved directory keeps its number, so that work in it continues', () => {
    const state = new NamespaceState()
    put(state, '/a/b/c', file('one'), { parents: true })
    const { directoryId } = statEntry(state, place('/a/b'))
    state.run({ type: 'rename', from: place('/a/b'), to: place('/z'), into: false })
    const transactionId = openTransaction(state)
    const items = [{ ...item('', file('two')), place: place('d', directoryId) }]
    state.run({ type: 'put', transactionId, items, closes: true })
    expect(statEntry(state, place('/z/d')).kind).toBe('file')
  })

  test('nothing can be put in or below a removed directory', () => {
    const state = new NamespaceState()
    put(state, '/a/b/c', file('one'), { parents: true })
    const { directoryId } = statEntry(state, place('/a/b'))
    state.run({ type: 'remove', place: place('/a'), recursive: true })
    const below = place('d', directoryId)
    const command = { type: 'mkdir' as const, place: below, attributes: ATTRIBUTES, parents: true }
    expect(state.refusal(command)).toBe('NOT_FOUND')
  })

  test('a listing fails if its directory is removed concurrently', async () => {
    const state = new NamespaceState()
    for (let i = 0; i < 8; i++) {
      const each = place(`/d/sub${i}`)
      state.run({ type: 'mkdir', place: each, attributes: ATTRIBUTES, parents: true })
    }
    const { directoryId = 0 } = statEntry(state, place('/d'))
    const pages = listEntries(state, directoryId)
    expect((await pages.next()).value).toHaveLength(3)
    state.run({ type: 'remove', place: place('/d'), recursive: true })
    await pruneAll(state)
    const rest = async () => {
      for await (const _ of pages);
    }
    await expect(rest()).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('only detached directories can be pruned', () => {
    const state = new NamespaceState()
    put(state, '/a/b', file('one'), { parents: true })
    const { directoryId } = statEntry(state, place('/a'))
    state.run({ type: 'prune', directoryId: directoryId!, names: ['b'] })
    expect(statEntry(state, place('/a/b')).kind).toBe('file')
  })

  test('a directory keeps its permissions, and its times are updated when its entries change', () => {
    const state = new NamespaceState()
    const attributes = { mode: 0o2750, uid: 7, gid: 8, mtimeNs: 123_456_789n }
    state.run({ type: 'mkdir', place: place('/d'), attributes, parents: false })
    expect(statEntry(state, place('/d'))).toMatchObject({ attributes, entries: 0 })
    put(state, '/d/f', file('one'))
    const { attributes: after, entries } = statEntry(state, place('/d'))
    expect(entries).toBe(1)
    expect(after.mode).toBe(0o2750)
    expect(after.mtimeNs).toBeGreaterThan(1_700_000_000_000_000_000n)
    state.run({ type: 'setAttributes', place: place('/d'), mode: 0o700, mtimeNs: -5n })
    const changed = { mode: 0o700, uid: 7, gid: 8, mtimeNs: -5n }
    expect(statEntry(state, place('/d')).attributes).toEqual(changed)
  })

  test('the root has attributes, which can be changed', () => {
    const state = new NamespaceState()
    expect(statEntry(state, place('/'))).toMatchObject({ kind: 'directory', entries: 0 })
    state.run({ type: 'setAttributes', place: place('/'), mode: 0o700, expected: 0 })
    expect(statEntry(state, place('/')).attributes.mode).toBe(0o700)
  })
})

describe('namespace: names', () => {
  const bad: [what: string, path: readonly string[]][] = [
    ['that is empty', ['']],
    ['that is .', ['.']],
    ['that is ..', ['a', '..']],
    ['with a slash', ['a/b']],
    ['with a NUL', ['a\0']],
    ['of more than 255 bytes', ['ü'.repeat(128)]],
  ]
  test.each(bad)('a name %s is rejected', (_what, path) => {
    const state = new NamespaceState()
    const at = { directoryId: 0, names: path }
    const command = { type: 'mkdir' as const, place: at, attributes: ATTRIBUTES, parents: true }
    expect(state.refusal(command)).toBe('INVALID_ARGUMENT')
    put(state, '/f', file('one'))
    const move = { type: 'rename' as const, from: place('/f'), to: at, into: false }
    expect(state.refusal(move)).toBe('INVALID_ARGUMENT')
    expect(state.keys('e/')).toHaveLength(1)
  })

  test('a reserved name is allowed below the root, and a name of 255 bytes anywhere', () => {
    const state = new NamespaceState()
    expect(put(state, '/a/ipfs', file('one'), { parents: true })).toBe('OK')
    expect(put(state, `/${'x'.repeat(255)}`, file('one'))).toBe('OK')
  })
})

test('folder sizes: count files at all depths, up to an entry limit', async () => {
  const state = new NamespaceState()
  state.run({ type: 'mkdir', place: place('/a/b'), parents: true, attributes: ATTRIBUTES })
  expect(put(state, '/a/one', file('1'))).toBe('OK')
  expect(put(state, '/a/b/three', file('333'))).toBe('OK')
  const { directoryId } = statEntry(state, place('/a'))
  const sizes = (limits: object) => new FolderSizes(state, limits)
  const all = { sizeBytes: 4, sizeIsPartial: false }
  expect(await sizes({}).below(directoryId!)).toEqual(all)
  // Two folders and three entries.
  expect(await sizes({ folderEntriesMax: 5 }).below(directoryId!)).toEqual(all)
  const partial = { sizeBytes: 1, sizeIsPartial: true }
  expect(await sizes({ folderEntriesMax: 4 }).below(directoryId!)).toEqual(partial)
  const listing = sizes({ listingEntriesMax: 6 })
  expect(await listing.below(directoryId!)).toEqual(all)
  expect(await listing.below(directoryId!)).toEqual({ sizeBytes: 0, sizeIsPartial: true })
  const shared = sizes({ listingEntriesMax: 6 })
  const both = await Promise.all([shared.below(directoryId!), shared.below(directoryId!)])
  expect(both.some(({ sizeIsPartial }) => sizeIsPartial)).toBe(true)
})
