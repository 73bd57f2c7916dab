// @module-tag full
import { sign } from 'node:crypto'
import { cp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { levelDb } from '../../src/leveldb/index.js'
import { blocksToCheck } from '../../src/metadata/history/checked-blocks.js'
import { History } from '../../src/metadata/history/history.js'
import { entryKey } from '../../src/metadata/namespace/keys.js'
import { ChangedKeys } from '../../src/metadata/replica/changed-keys.js'
import { nextTree } from '../../src/metadata/replica/next-tree.js'
import { PageStore } from '../../src/metadata/replica/page-store.js'
import { readSeal } from '../../src/metadata/seals/seal.js'
import { StoredSnapshot } from '../../src/metadata/state-machine/index.js'
import { bytesOfKey, PREFIX, rangeOf, textOfKey } from '../../src/metadata/state-machine/keys.js'
import { checkedValue, withChecksum } from '../../src/metadata/state-machine/values.js'
import { type Log, silentLog } from '../../src/observability/index.js'
import {
  type Block,
  ChainCheck,
  cutRule,
  linkProblem,
  parseBlock,
  parseNote,
  rowsOf,
  signatureProblem,
  TreeCursor,
} from '../../src/signed-history/index.js'
import { buildTree, rowsOfState, SECRET, SIGNERS, type State } from '../signed-history/support.js'
import { listedBy } from '../support/problems.js'
import { eventually, tempDir } from '../support/temp.js'
import { type LocalNode, LocalNodes } from './local-nodes.js'
import { putLinks } from './machine-support.js'
import { ATTRIBUTES, place } from './namespace-support.js'

const signerOf = (peerId: string) => {
  const { key } = SIGNERS.find((signer) => signer.peerId === peerId)!
  return { peerId, sign: (bytes: Uint8Array) => new Uint8Array(sign(null, bytes, key)) }
}

const mkdir = (node: LocalNode, path: string) =>
  node.metadata.execute({
    type: 'mkdir',
    place: place(path),
    attributes: ATTRIBUTES,
    parents: false,
  })

/** Seals the metadata, and resolves when all voters have signed the block. */
async function seal(node: LocalNode, signatures: number): Promise<number> {
  const { height, index } = await node.metadata.execute({
    type: 'seal',
    secret: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8),
  })
  await eventually(`block ${height} has ${signatures} signatures`, async () => {
    const found = readSeal(await node.metadata.read())
    return found?.block.index === index && found.signatures.length === signatures
  })
  return height
}

async function blocksOf(node: LocalNode, { stale = false } = {}) {
  const notes: string[] = []
  const view = await node.metadata.read({ stale })
  for await (const rows of view.range(rangeOf(PREFIX.blocks))) {
    notes.push(...rows.map(([, note]) => Buffer.from(note).toString()))
  }
  return notes
}

function checkChain(notes: readonly string[]): Block[] {
  const blocks: Block[] = []
  for (const note of notes) {
    const { text, signatures } = parseNote(note)
    const block = parseBlock(text)
    expect(linkProblem(block, blocks.at(-1))).toBeUndefined()
    expect(signatureProblem(block, signatures)).toBeUndefined()
    blocks.push(block)
  }
  return blocks
}

test('history: all members compute the same root, and sign one chain', async () => {
  const nodes = new LocalNodes({ signerOf })
  const [a, b, c] = await Promise.all(SIGNERS.map(({ peerId }) => nodes.start(peerId)))
  await nodes.join(b!, a!)
  await nodes.join(c!, a!)
  await mkdir(a!, '/one')
  expect(await seal(a!, 3)).toBe(1)
  await mkdir(b!, '/two')
  await mkdir(b!, '/two/three')
  expect(await seal(b!, 3)).toBe(2)
  await a!.metadata.execute({ type: 'remove', place: place('/one'), recursive: false })
  expect(await seal(c!, 3)).toBe(3)

  const notes = await blocksOf(c!)
  expect(await blocksOf(a!)).toEqual(notes)
  const blocks = checkChain(notes)
  expect(blocks.map(({ height, folders }) => [height, folders])).toEqual([
    [1, 1],
    [2, 3],
    [3, 2],
  ])
  expect(new Set(blocks.map(({ root }) => root)).size).toBe(3)

  // A check may leave blocks out, and still notices one in the wrong place.
  const afterGap = (note: string | undefined) => {
    const chain = new ChainCheck()
    return [chain.next(notes[0]), chain.next(note, 3)]
  }
  expect(afterGap(notes[2])).toEqual([undefined, undefined])
  expect(afterGap(notes[1])).toEqual([undefined, 'its height is not 3'])

  // The pages of each version contain exactly the namespace of that moment.
  await nodes.stop(b!.peerId)
  const store = await PageStore.open(join(b!.root, 'raft', 'pages'))
  const names = store.versions.map(({ root }) =>
    [...rowsOf(new TreeCursor(store, root), rangeOf(PREFIX.entries))].map(([key]) =>
      Buffer.from(key.subarray(11)).toString(),
    ),
  )
  expect(store.versions.map(({ root }) => root)).toEqual(blocks.map(({ root }) => root))
  await store.close()
  expect(names).toEqual([['one'], ['one', 'two', 'three'], ['two', 'three']])
})

test('history: the daily check reads a limited number of blocks, and a round covers every link', () => {
  const linked = new Set([1])
  let [last, from] = [10_000, 1]
  do {
    last += 24
    const { heights, next } = blocksToCheck(last, [{ height: 5_000 }], from)
    expect(heights.length).toBeLessThanOrEqual(257 + 64 + 1)
    expect(heights).toEqual(expect.arrayContaining([5_000, last - 24, last]))
    for (const [at, height] of heights.entries())
      if (heights[at - 1] === height - 1) linked.add(height)
    from = next
  } while (from > 1)
  expect(linked.size).toBe(last)
  expect(blocksToCheck(last, [], undefined).heights).toHaveLength(last)
})

/** A snapshot of a state that counts the rows that are read. */
function countingSnapshot(index: number, state: State) {
  const counts = { rows: 0 }
  const snapshot: Pick<StoredSnapshot, 'get' | 'rows'> = {
    get(key) {
      counts.rows++
      return state.has(key) ? bytesOfKey(state.get(key)!) : undefined
    },
    async *rows({ gte, lt }) {
      for (const row of rowsOfState(state)) {
        if (Buffer.compare(row[0], gte) < 0 || Buffer.compare(row[0], lt) >= 0) continue
        counts.rows++
        yield row
      }
    },
  }
  return { counts, snapshot: { ...snapshot, meta: { index } } as StoredSnapshot }
}

test.each([
  ['the changed rows', 1000, 128],
  ['the changed folders, after many changes', 20, 88],
  ['groups of folders, after changes in many folders', 8, 1088],
  ['everything, if the changes are not known', undefined, 1988],
])('history: a seal reads only %s', async (_, keysMax, rows) => {
  const state: State = new Map()
  for (let folder = 236; folder < 276; folder++) {
    const id = folder < 258 ? folder : folder + 1000
    for (let file = 0; file < 50; file++) state.set(entryKey(id, `${file}`), 'old'.repeat(30))
  }
  const cut = cutRule(SECRET)
  const before = buildTree(cut, rowsOfState(state))
  const keys = new ChangedKeys(keysMax)
  const change = (changes: [string, string | undefined][]) => {
    for (const [key, value] of changes) {
      if (value === undefined) state.delete(key)
      else state.set(key, value)
      keys.add(key)
    }
  }
  const files = (folder: number, count: number, value?: string) =>
    Array.from({ length: count }, (_, n): [string, typeof value] => [
      entryKey(folder, `${n}`),
      value,
    ])
  // The first key is the beginning of the second one.
  const policies = ['a', 'ab'].map((name): [string, string] => [PREFIX.policies + name, name])
  change([...files(255, 50), ...policies])
  const added = [300, 301, 302, 303, 304, 305].flatMap((folder) => files(folder, 6, 'new'))
  change([...files(256, 40, 'new'), ...added])
  const { counts, snapshot } = countingSnapshot(3, state)

  const store = await PageStore.open(tempDir())
  await store.add(1, { root: before.root, added: before.pages, removed: new Set() })
  const init = { pages: store, cut, pace: () => undefined, changesTogether: 20 }
  const sealed = { snapshot, changes: keysMax === undefined ? undefined : keys }
  const next = await nextTree(store.versions[0]!, sealed, init)
  // Only the pages of the last few changes are still in memory.
  expect(next.staged?.size).toBeGreaterThan(0)
  await store.add(3, next)
  // Enough free pages that they are deleted.
  await store.stage(new Map(Array.from({ length: 1001 }, (_, n) => [`${n}`, Uint8Array.of(n)])))
  await store.remove(1)
  const after = buildTree(cut, rowsOfState(state))
  expect(next.root).toBe(after.root)
  expect((await store.names()).sort()).toEqual([...after.pages.keys()].sort())
  expect([...after.pages.keys()].filter((name) => !store.intact(name))).toEqual([])
  await store.close()
  expect(counts.rows).toBe(rows)
})

test.each([
  [
    'a file',
    async (path: string) => {
      const name = (await readdir(path)).find((file) => file.endsWith('.log'))!
      const bytes = await readFile(join(path, name))
      bytes[20]! ^= 1
      await writeFile(join(path, name), bytes)
    },
  ],
  [
    'a page',
    async (path: string) => {
      const db = levelDb(path, { writeBufferSize: 2 ** 20, maxFileSize: 2 ** 20, cacheSize: 0 })
      for await (const key of db.keys(rangeOf('p/'))) await db.put(key, Uint8Array.of(1, 2, 3))
      await db.close()
    },
  ],
])('history: after corruption of %s, a node signs the next block', async (_, damage) => {
  const nodes = new LocalNodes({ signerOf })
  const [{ peerId }] = SIGNERS as [(typeof SIGNERS)[0]]
  const before = await nodes.start(peerId)
  await mkdir(before, '/one')
  await seal(before, 1)
  await nodes.stop(peerId)
  await damage(join(before.root, 'raft', 'pages'))

  const node = await nodes.start(peerId, before.root)
  await mkdir(node, '/two')
  expect(await seal(node, 1)).toBe(2)
  const events = []
  for await (const event of new History(node).verify()) events.push(event)
  expect(events).toEqual([{ type: 'summary', blocks: 2, damaged: 0, states: 1 }])
  expect(await readdir(join(node.root, 'raft'))).toContain('pages.damaged')
})

/** A single node whose first block has 4,000 entries. */
async function sealedNode() {
  const nodes = new LocalNodes({ signerOf })
  const node = await nodes.start(SIGNERS[0]!.peerId)
  for (let from = 0; from < 4000; from += 1000) await node.metadata.execute(putLinks(from, 1000))
  await seal(node, 1)
  return { nodes, node }
}

/** The names of the entries in the newest stored state. */
async function sealedNames({ current }: LocalNode): Promise<string[]> {
  const store = await current.replica!.pages.open()
  const rows = rowsOf(new TreeCursor(store, store.versions.at(-1)!.root), rangeOf(PREFIX.entries))
  return [...rows].map(([key]) => textOfKey(key.subarray(11)))
}

test('history: the first seal after a crash reads the changes and a small part of the rest', async () => {
  const { nodes, node } = await sealedNode()
  await mkdir(node, '/before')
  const { machine } = node.current.replica!
  await eventually('it is on disk', () => machine.durableIndex === machine.appliedIndex)
  // The state is copied while it is open, so nothing that a stop writes is in it.
  const [state, crashed] = [join(node.root, 'raft', 'state-0'), tempDir()]
  await cp(state, crashed, { recursive: true })
  await nodes.stop(node.peerId)
  await rm(state, { recursive: true })
  await cp(crashed, state, { recursive: true })

  let read = 0
  const { rows } = StoredSnapshot.prototype
  const spy = vi.spyOn(StoredSnapshot.prototype, 'rows')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation(async function* (this: StoredSnapshot, range) {
    for await (const row of rows.call(this, range)) {
      read++
      yield row
    }
  })
  const back = await nodes.start(node.peerId, node.root)
  await mkdir(back, '/after')
  await seal(back, 1)
  expect((await sealedNames(back)).slice(0, 3)).toEqual(['after', 'before', 'link-000000'])
  expect(read).toBeLessThan(1100)
})

test('history: seals compare one part at a time with the state, even across restarts', async () => {
  let { nodes, node } = await sealedNode()
  const seen: boolean[] = []
  for (let round = 0; round < 4; round++) {
    await nodes.stop(node.peerId)
    if (round === 0) {
      await tamper(node, PREFIX.entries, (key, value) => [key.replace('003500', '003500!'), value])
    }
    node = await nodes.start(node.peerId, node.root)
    await seal(node, 1)
    seen.push((await sealedNames(node)).includes('link-003500!'))
  }
  expect(seen).toEqual([false, false, false, true])
})

test('history: a seal compares everything after the state is rebuilt from the log', async () => {
  const { nodes, node } = await sealedNode()
  const restart = async (change: () => Promise<void>) => {
    await nodes.stop(node.peerId)
    await change()
    const back = await nodes.start(node.peerId, node.root)
    await seal(back, 1)
    return sealedNames(back)
  }
  const wrong = () =>
    tamper(node, PREFIX.entries, (key, value) => [key.replace('link-000000', 'wrong'), value])
  // Without pages, the next seal reads the wrong record. It comes after the part that later seals
  // compare.
  const pages = join(node.root, 'raft', 'pages')
  expect(await restart(() => wrong().then(() => rm(pages, { recursive: true })))).toContain('wrong')
  const damaged = () => writeFile(join(node.root, 'raft', 'state-damaged'), '')
  expect(await restart(damaged)).not.toContain('wrong')
})

test('history: a seal compares everything if the pages are from a diverged branch', async () => {
  const { nodes, node } = await sealedNode()
  await nodes.stop(node.peerId)
  const backup = tempDir()
  await cp(node.root, backup, { recursive: true })
  const lost = await nodes.start(node.peerId, node.root)
  await mkdir(lost, '/was-lost')
  await seal(lost, 1)
  await nodes.stop(node.peerId)
  // A backup of a running node can have newer pages than its state.
  await rm(join(backup, 'raft', 'pages'), { recursive: true })
  await cp(join(node.root, 'raft', 'pages'), join(backup, 'raft', 'pages'), { recursive: true })
  const restored = await nodes.start(node.peerId, backup)
  for (let n = 0; n < 20; n++) await mkdir(restored, `/${n}`)
  await restored.metadata.execute({ type: 'seal', secret: SECRET })
  await eventually('it is stored', async () => (await sealedNames(restored)).includes('19'))
  expect(await sealedNames(restored)).not.toContain('was-lost')
})

test('history: checking it before the first block creates no files', async () => {
  const node = await new LocalNodes({ signerOf }).start(SIGNERS[0]!.peerId)
  const events = []
  for await (const event of new History(node).verify()) events.push(event)
  expect(events).toEqual([{ type: 'summary', blocks: 0, damaged: 0, states: 0 }])
  expect(await readdir(join(node.root, 'raft'))).not.toContain('pages')
})

test('history: a shorter rule requires force even while a clock that is ahead is distrusted', async () => {
  const node = await new LocalNodes({ signerOf }).start(SIGNERS[0]!.peerId)
  for (const path of ['/one', '/two']) {
    await mkdir(node, path)
    await seal(node, 1)
  }
  const clock = { now: () => Date.now() + 400 * DAY_MS, confirmedNow: () => Date.now() }
  const nothing = { allMs: 0, hourlyMs: 0, dailyMs: 0, weeklyMs: 0, monthlyMs: 0, lockMs: 0 }
  await expect(new History({ ...node, clock }).setRetention(nothing)).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
  })
})

test('history: a state is not deleted while it is being read', async () => {
  const nodes = new LocalNodes({ signerOf })
  const node = await nodes.start(SIGNERS[0]!.peerId)
  const oldest = async () => (await node.current.replica!.pages.open()).versions[0]!.index
  await seal(node, 1)
  const first = await oldest()
  await seal(node, 1)
  const reading = new History(node).export()
  await reading.next()
  await node.metadata.execute({ type: 'releaseBlocks', heights: [1] })
  await seal(node, 1)
  expect(await oldest()).toBe(first)
  await reading.return()
  await seal(node, 1)
  expect(await oldest()).toBeGreaterThan(first)
})

async function threeNodes(init = {}) {
  const errors: string[] = []
  const log: Log = {
    ...silentLog,
    child: () => log,
    error: (_: unknown, message?: string) => void errors.push(message ?? ''),
  }
  const nodes = new LocalNodes({ signerOf, ...init }, log)
  const [a, b, c] = await Promise.all(SIGNERS.map(({ peerId }) => nodes.start(peerId)))
  await nodes.join(b!, a!)
  await nodes.join(c!, a!)
  return { nodes, errors, a: a!, b: b!, c: c! }
}

/** Resolves when a node has the states of all blocks, all intact. */
async function hasAllStates(node: LocalNode, blocks: number): Promise<void> {
  await eventually(`the states of ${blocks} blocks`, async () => {
    const events = []
    for await (const event of new History(node).verify()) events.push(event)
    const [summary] = events
    return events.length === 1 && summary!.type === 'summary' && summary!.states === blocks
  })
}

test('history: an export includes the state that other members have just sealed', async () => {
  const { nodes, a, b } = await threeNodes()
  const { cut } = nodes.networkOf(a.metadata.status().clusterId)
  await seal(a, 3)
  cut.add(b.metadata.status().nodeId)
  await seal(a, 2)
  cut.clear()
  let text = ''
  for await (const lines of new History(b).export()) text += lines.join('')
  expect(text.match(/"block":/g)).toHaveLength(2)
  expect(text).not.toContain('"hasState":false')
})

test('history: a member that was offline gets the missing states from the others', async () => {
  // The log is too short for the member, so it receives the current state instead of the commands.
  const { nodes, a, b, c } = await threeNodes({ keepLogBytes: 0 })
  await mkdir(a, '/first')
  await seal(a, 3)
  await nodes.stop(c.peerId)
  for (let n = 2; n <= 5; n++) {
    for (let folder = 0; folder < 50; folder++) await mkdir(a, `/${n}-${folder}`)
    await seal(a, 2)
  }
  const back = await nodes.start(c.peerId, c.root)
  await hasAllStates(back, 5)
  await mkdir(a, '/last')
  await seal(a, 3)
  for (const node of [a, b, back]) await hasAllStates(node, 6)
})

test("history: a corrupt page is replaced with another member's copy while the node is running", async () => {
  const { a, c } = await threeNodes()
  await mkdir(a, '/first')
  await seal(a, 3)
  await mkdir(a, '/second')
  await seal(a, 3)
  const store = await c.current.replica!.pages.open()
  const { root } = store.versions[0]!
  await store.replace([{ name: root, bytes: Uint8Array.of(1, 2, 3) }])
  expect(() => new TreeCursor(store, root)).toThrow(`page ${root} is damaged`)
  await eventually('the page is intact', () => store.intact(root) !== undefined)
  await hasAllStates(c, 2)
})

/** Changes the stored state of a node that is not running. */
async function tamper(
  node: LocalNode,
  prefix: string,
  change: (key: string, value: string) => [key: string, value: string],
): Promise<void> {
  const [state] = (await readdir(join(node.root, 'raft'))).filter((name) =>
    name.startsWith('state-'),
  )
  const sizes = { writeBufferSize: 2 ** 20, maxFileSize: 2 ** 20, cacheSize: 0 }
  const db = levelDb(join(node.root, 'raft', state!), sizes)
  for await (const [key, sealed] of db.iterator(rangeOf(prefix))) {
    const [changed, value] = change(textOfKey(key), textOfKey(checkedValue(key, sealed)))
    await db.put(bytesOfKey(changed), withChecksum(bytesOfKey(changed), bytesOfKey(value)))
  }
  await db.close()
}

test('history: a member with a diverged state reports the difference, and gets the correct state', async () => {
  const { nodes, errors, a, c } = await threeNodes()
  await mkdir(a, '/right')
  await seal(a, 3)
  await nodes.stop(c.peerId)
  await tamper(c, PREFIX.entries, (key, value) => [key.replace('right', 'wrong'), value])

  const back = await nodes.start(c.peerId, c.root)
  await mkdir(a, '/later')
  await seal(a, 3)
  await eventually('the state is right', async () => {
    const names: string[] = []
    const view = await back.metadata.read({ stale: true })
    for await (const rows of view.range(rangeOf(PREFIX.entries))) {
      names.push(...rows.map(([key]) => textOfKey(key.subarray(11))))
    }
    return names.join() === 'later,right'
  })
  expect(errors).toEqual([
    'this node computed a different state for block 2 than the majority; the first difference is /wrong',
  ])
  await hasAllStates(back, 2)
})

test('history: a state with altered history is rejected, and the status reports it', async () => {
  const { nodes, errors, a, b, c } = await threeNodes({ keepLogBytes: 0 })
  await mkdir(a, '/first')
  await seal(a, 3)
  const { lastIndex } = c.current.replica!.runner.status()
  for (const { peerId } of [a, b, c]) await nodes.stop(peerId)
  // Two members change the first block together, while the third one is offline.
  for (const node of [a, b]) {
    await tamper(node, PREFIX.blocks, (key, note) => [key, note.replace('folders 1', 'folders 7')])
  }
  const liars = await Promise.all([a, b].map((node) => nodes.start(node.peerId, node.root)))
  // True when the log lacks entries that the third member needs, so that it gets a state instead.
  // It has received a few more entries while the others stopped.
  const isShort = (node: LocalNode) =>
    node.current.replica!.runner.status().firstIndex > lastIndex + 20
  for (let folder = 0; !liars.every(isShort); folder++) await mkdir(liars[0]!, `/${folder}`)

  const back = await nodes.start(c.peerId, c.root)
  const refused =
    'another member sent a state with an altered history: block 1: this node has a different'
  await eventually('it refuses the state', () => errors.some((error) => error.startsWith(refused)))
  expect(listedBy(back.cluster).map(({ message }) => message)).toContainEqual(
    expect.stringContaining(`this node can't catch up: ${refused}`),
  )
  const [note] = await blocksOf(back, { stale: true })
  expect(note).toContain('folders 1')
})

test('history: a state that is missing unsealed changes is rejected', async () => {
  const { nodes, errors, a, b, c } = await threeNodes({ keepLogBytes: 0 })
  await mkdir(a, '/first')
  const stopAll = () => Promise.all([a, b, c].map(({ peerId }) => nodes.stop(peerId)))
  const startAll = (all: LocalNode[]) =>
    Promise.all(all.map(({ peerId, root }) => nodes.start(peerId, root)))
  await stopAll()
  for (const { root } of [a, b])
    await cp(join(root, 'raft'), join(root, 'old'), { recursive: true })
  const [, , newer] = await startAll([a, b, c])
  await mkdir(newer!, '/unsealed')
  const { appliedIndex } = await newer!.metadata.read()
  await stopAll()
  for (const { root } of [a, b]) {
    await rm(join(root, 'raft'), { recursive: true })
    await rename(join(root, 'old'), join(root, 'raft'))
  }
  const restored = await startAll([a, b])
  const isShort = (node: LocalNode) =>
    node.current.replica!.runner.status().firstIndex > appliedIndex + 20
  for (let folder = 0; !restored.every(isShort); folder++) await mkdir(restored[0]!, `/${folder}`)

  await startAll([c])
  const refused = 'another member sent a state that is missing the latest changes on this node'
  await eventually('it refuses the state', () => errors.includes(refused))
})
