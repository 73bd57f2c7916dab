// @module-tag slow
/** A put stores its files on several nodes at once. The other nodes are simulated. */

import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type AbortOptions, DpsError, raceSignal, systemClock } from '../../src/base/index.js'
import { digestKey, parseCid } from '../../src/content/index.js'
import type { PutEvent, PutOptions } from '../../src/drive/index.js'
import { extentWith, pendingHoldersOf, ROOT_DIRECTORY, storedAs } from '../../src/metadata/index.js'
import type { FilesNetwork } from '../../src/read/index.js'
import { missingOf } from '../../src/read/missing.js'
import { randomBytes } from '../support/data.js'
import { collect, pieces, summaryOf, tempFolder } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { NamespaceWorld, onlineNode, type Process, SELF, writeAt } from '../support/namespace.js'

const MIB = 1024 * 1024
const never = (options?: AbortOptions) => raceSignal(new Promise<never>(() => {}), options?.signal)

async function worldOf(
  others: readonly string[],
  onStore: FilesNetwork['store'] = async () => {},
): Promise<{ it: NamespaceWorld; node: Process }> {
  const it = await NamespaceWorld.create()
  it.others = others.map(onlineNode)
  it.onStore = onStore
  return { it, node: await it.start() }
}

async function put(
  { namespace }: Process,
  path: string,
  bytes: Uint8Array,
  options: PutOptions = {},
) {
  const events = await collect(namespace.putStream(pieces(bytes, MIB), path, options))
  const [added, summary] = [find(events, 'added'), find(events, 'summary')]
  return { cid: parseCid(added.cid), copies: summary.copies, members: summary.members }
}

function find<T extends PutEvent['type']>(events: PutEvent[], type: T) {
  return events.find((event) => event.type === type) as Extract<PutEvent, { type: T }>
}

/** The states of the holders of the file's last extent, by peer id. */
function holdersOf({ metadata }: NamespaceWorld, cid: { bytes: Uint8Array }) {
  const { holders } = extentWith(metadata.state, storedAs(metadata.state, cid.bytes).at(-1)!)!
  return Object.fromEntries(holders.map(({ peerId, state }) => [peerId, state]))
}

describe('put: copies on other nodes', () => {
  test('every chunk and manifest is on all holders before the file is committed', async () => {
    const stores = new Map([1, 2].map((n) => [`n${n}`, new MemoryChunkStore()]))
    const leases = new Set<string>()
    const { it, node } = await worldOf([...stores.keys()], async (peerId, lease, chunks) => {
      leases.add(lease)
      await stores.get(peerId)!.put(chunks)
    })
    const { cid, copies, members } = await put(node, '/a', randomBytes(9 * MIB, 1))
    expect({ copies, members }).toEqual({ copies: 3, members: 3 })
    const own: string[] = []
    for await (const { digest } of it.store.list()) own.push(digestKey(digest))
    for (const store of stores.values()) {
      const there: string[] = []
      for await (const { digest } of store.list()) there.push(digestKey(digest))
      expect(there).toEqual(own)
    }
    const state = 'confirmed'
    expect(holdersOf(it, cid)).toEqual({ [SELF]: state, n1: state, n2: state })
    expect([...leases]).toEqual([`mine/1`])
  })

  test('a failed holder is marked pending, and the put succeeds', async () => {
    const { it, node } = await worldOf(['n1', 'n2'], async (peerId) => {
      if (peerId === 'n1') throw new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
    })
    const { cid, copies } = await put(node, '/a', randomBytes(3 * MIB, 1))
    expect(copies).toBe(2)
    expect(holdersOf(it, cid).n1).toBe('pending')
  })

  test('a node that was avoided gets the file before the commit if the other holder fails', async () => {
    let failing = 'n1'
    const stores = new Map(['n1', 'n2'].map((peerId) => [peerId, new MemoryChunkStore()]))
    const { it, node } = await worldOf([...stores.keys()], async (peerId, _, chunks) => {
      if (peerId === failing) throw new DpsError('UNAVAILABLE', 'it is starting')
      await stores.get(peerId)!.put(chunks)
    })
    // With another policy, so that the files don't share an extent.
    await put(node, '/a', randomBytes(10, 1), { policy: '3-copies' })
    failing = 'n2'
    const { cid, copies } = await put(node, '/b', randomBytes(6 * MIB, 2))
    expect(copies).toBe(2)
    expect(holdersOf(it, cid)).toEqual({ [SELF]: 'confirmed', n1: 'confirmed', n2: 'pending' })
    expect(await missingOf(cid, stores.get('n1')!, {})).toBeUndefined()
  })

  test('an avoided node gets a small file if the other holder stops responding', async () => {
    let isFirst = true
    const { it, node } = await worldOf(['n1', 'n2'], async (peerId, _, __, options) => {
      if (isFirst && peerId === 'n1') throw new DpsError('UNAVAILABLE', 'it is starting')
      if (!isFirst && peerId === 'n2') await never(options)
    })
    await put(node, '/a', randomBytes(10, 1), { policy: '3-copies' })
    isFirst = false
    const { cid } = await put(node, '/b', randomBytes(4096, 2))
    expect(holdersOf(it, cid)).toEqual({ [SELF]: 'confirmed', n1: 'confirmed', n2: 'pending' })
  })

  test('other nodes are tried, each once, until the file has two copies', async () => {
    const tried: string[] = []
    const { it, node } = await worldOf(['n1', 'n2', 'n3', 'n4'], async (peerId) => {
      if (!tried.includes(peerId)) tried.push(peerId)
      if (tried.indexOf(peerId) < 2) throw new DpsError('UNAVAILABLE', 'it has crashed')
    })
    const { cid, copies } = await put(node, '/a', randomBytes(MIB, 1), { policy: '2-copies' })
    expect([copies, tried.length]).toEqual([2, 3])
    expect(holdersOf(it, cid)).toEqual({ [SELF]: 'confirmed', [tried[2]!]: 'confirmed' })
  })

  test('holders sync a large file once, after its last chunk, and count only if that succeeds', async () => {
    const calls: string[] = []
    const { it, node } = await worldOf(['n1', 'n2'], async (peerId, _, __, options) => {
      await new Promise((resolve) => setImmediate(resolve))
      if (peerId === 'n1') calls.push(options?.unsynced === undefined ? 'synced' : 'later')
    })
    it.onSync = async (peerId) => {
      if (peerId === 'n1') calls.push('sync')
      else throw new DpsError('DATA_LOSS', 'it has restarted')
    }
    const { cid, copies } = await put(node, '/large', randomBytes(21 * MIB, 2))
    expect(calls.join(' ')).toMatch(/^(synced )+(later )+sync$/)
    expect(copies).toBe(2)
    expect(holdersOf(it, cid)).toEqual({ [SELF]: 'confirmed', n1: 'confirmed', n2: 'pending' })
  })

  test('the policy determines how many nodes get a file', async () => {
    const { it, node } = await worldOf(['n1', 'n2', 'n3'])
    for (const copies of [1, 2, 4]) {
      const policy = `${copies}-copies`
      const put1 = await put(node, `/${copies}`, randomBytes(10, copies), { policy })
      expect(put1.copies).toBe(copies)
      expect(Object.keys(holdersOf(it, put1.cid))).toHaveLength(copies)
    }
  })

  test('an unresponsive holder is dropped, both during and at the end of the transfer', async () => {
    for (const sizeMib of [1, 60]) {
      const { it, node } = await worldOf(['n1', 'n2'], async (peerId, _, __, options) => {
        if (peerId === 'n2') await never(options)
      })
      const { cid, copies } = await put(node, '/a', randomBytes(sizeMib * MIB, 1))
      expect(copies).toBe(2)
      expect(holdersOf(it, cid).n2).toBe('pending')
    }
  })

  test('subsequent files go to another node instead of the failed one', async () => {
    let gone: string | undefined
    const { it, node } = await worldOf(['n1', 'n2', 'n3'], async (peerId) => {
      gone ??= peerId
      if (peerId === gone) throw new DpsError('UNAVAILABLE', 'it is gone')
    })
    const { cid } = await put(node, '/a', randomBytes(10, 1))
    expect(holdersOf(it, cid)[gone!]).toBe('pending')
    it.others = it.others.map((each) => ({ ...each, isOnline: each.peerId !== gone }))
    const next = await put(node, '/b', randomBytes(10, 2))
    expect(next.copies).toBe(3)
    expect(holdersOf(it, next.cid)).not.toHaveProperty([gone!])
  })

  test('holders that are removed from the cluster during the put do not fail it, and do not count', async () => {
    const { it, node } = await worldOf(['n1', 'n2'], async () => {
      // From now on, this node is the only member.
      const { state, clusterId } = it.metadata
      const member = { peerId: SELF, incarnation: 1, name: '', zone: '', addrs: [] }
      state.run({ type: 'foundCluster', clusterId, mode: 'hybrid', ...member })
      it.others = []
    })
    const { cid, copies } = await put(node, '/a', randomBytes(10, 1))
    expect([copies, holdersOf(it, cid)[SELF]]).toEqual([1, 'confirmed'])
  })

  test('a put fails with an explanation if it cannot make the copies that its policy requires', async () => {
    let isFull = true
    const { it, node } = await worldOf(['n1'], async () => {
      if (isFull) throw new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
    })
    const policy = { needed: 1, shards: 3, minCopies: 2, announce: false }
    it.metadata.state.run({ type: 'setPolicy', name: 'safe', policy })
    it.others = it.others.map((each) => ({ ...each, name: 'nas' }))
    const tryPut = () => put(node, '/a', randomBytes(10, 1), { policy: 'safe' })
    await expect(tryPut()).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message:
        "the policy 'safe' requires 2 copies, but only 1 could be made (nas: the disk is full)",
    })
    await expect(node.namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    isFull = false
    expect((await tryPut()).copies).toBe(2)
  })

  test('an already published file is not reread, but is still sent to the holders', async () => {
    const { it, node } = await worldOf(['n1', 'n2'])
    // Files that have just changed are always read again, so this is an old one.
    const source = { path: fileURLToPath(import.meta.resolve('typescript')), dev: '', ino: '' }
    await collect(node.files.publishPaths([source], {}))
    const events = await collect(node.namespace.putPath(source, '/a'))
    expect(find(events, 'summary')).toMatchObject({ newBytes: 0, copies: 3 })
    const state = 'confirmed'
    const holders = holdersOf(it, parseCid(find(events, 'added').cid))
    expect(holders).toEqual({ [SELF]: state, n1: state, n2: state })
  })

  test('resumable uploads and changed files go to the holders before the commit', async () => {
    let sentBytes = 0
    const { it, node } = await worldOf(['m0', 'm1'], async (peerId, _, chunks) => {
      for (const { bytes } of chunks) sentBytes += bytes.length
      await it.members[Number(peerId.slice(1))]!.put(chunks)
    })
    it.members.push(new MemoryChunkStore(), new MemoryChunkStore())
    const everywhere = { [SELF]: 'confirmed', m0: 'confirmed', m1: 'confirmed' }
    const bytes = randomBytes(3 * MIB, 1)
    const { signal } = new AbortController()
    const { id } = await node.uploads.create({ path: '/a', sizeBytes: bytes.length })
    const { put: uploaded } = await node.uploads.append(id, 0, pieces(bytes, MIB), { signal })
    expect(holdersOf(it, uploaded!.cid)).toEqual(everywhere)
    expect(sentBytes).toBeGreaterThan(2 * bytes.length)

    sentBytes = 0
    const cid = await writeAt(node, '/a', randomBytes(10, 2))
    expect(holdersOf(it, cid)).toEqual(everywhere)
    // Only the last chunk has changed.
    expect(sentBytes).toBeLessThan(2 * MIB)
    // A drained node isn't in the list, and gets no new files, although it has the old one.
    it.others = ['m1', 'm2'].map(onlineNode)
    it.members.push(new MemoryChunkStore())
    // The list of nodes is read again after a moment.
    const later = systemClock.monotonicMs() + 1000
    const clock = vi.spyOn(systemClock, 'monotonicMs').mockReturnValue(later)
    onTestFinished(() => clock.mockRestore())
    const next = await writeAt(node, '/a', randomBytes(10, 3))
    expect(holdersOf(it, next)).toEqual({ [SELF]: 'confirmed', m1: 'confirmed', m2: 'confirmed' })
  })

  test('a long-running large upload finishes soon after its last byte, even after an interruption', async () => {
    let isSlow = false
    const sent = new Set<string>()
    const { it, node } = await worldOf(['n1', 'n2'], async (peerId, _, chunks, options) => {
      if (isSlow && peerId === 'n2') await never(options)
      if (peerId === 'n1') for (const { digest } of chunks) sent.add(digestKey(digest))
    })
    const bytes = randomBytes(66 * MIB, 4)
    const { signal } = new AbortController()
    const { id } = await node.uploads.create({ path: '/a', sizeBytes: bytes.length })
    await node.uploads.append(id, 0, pieces(bytes.subarray(0, 65 * MIB), MIB), { signal })
    // A slow holder may delay a put by a tenth of its time. The hour between two requests doesn't
    // count.
    const now = performance.now.bind(performance)
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 3_600_000)
    onTestFinished(() => clock.mockRestore())
    isSlow = true
    const rest = pieces(bytes.subarray(65 * MIB), MIB)
    const { put: uploaded } = await node.uploads.append(id, 65 * MIB, rest, { signal })
    // The last part may share its extent with the one before, which n2 has.
    const last = storedAs(it.metadata.state, uploaded!.cid.bytes).at(-1)!
    expect(Object.keys(holdersOf(it, uploaded!.cid)).sort()).toEqual([SELF, 'n1', 'n2'])
    expect(pendingHoldersOf(it.metadata.state, last)).toEqual(['n2'])
    expect(sent.size).toBeGreaterThan(66 * 4)
  })

  test("a file that inherits its folder's policy still does so after a change", async () => {
    const { it, node } = await worldOf(['n1', 'n2'])
    await node.namespace.mkdir('/few')
    const apply = (policy: string) =>
      it.metadata.execute({
        type: 'applyPolicy',
        place: { directoryId: ROOT_DIRECTORY, names: ['few'] },
        policy,
      })
    await apply('2-copies')
    await put(node, '/few/a', randomBytes(10, 1))
    const cid = await writeAt(node, '/few/a', randomBytes(10, 2))
    expect(Object.keys(holdersOf(it, cid))).toHaveLength(2)
    const { policy, policyFrom } = await node.namespace.stat('/few/a')
    expect({ policy, policyFrom }).toEqual({ policy: '2-copies', policyFrom: '/few' })
  })

  test('links and folders, which have no copies, do not count in the summary', async () => {
    const { node } = await worldOf(['n1', 'n2'])
    const path = await tempFolder()
    await writeFile(join(path, 'file'), 'bytes')
    await symlink('file', join(path, 'link'))
    const events = node.namespace.putPath({ path, dev: '', ino: '' }, '/a', { recursive: true })
    expect(find(await collect(events), 'summary')).toMatchObject({ symlinks: 1, copies: 3 })
  })

  test('a published file or folder gets a path and copies without storing new data locally', async () => {
    const { it, node } = await worldOf(['n1', 'n2'])
    const folder = await tempFolder()
    await mkdir(join(folder, 'below'))
    await writeFile(join(folder, 'below', 'file'), randomBytes(3 * MIB, 1))
    await symlink('below/file', join(folder, 'link'))
    for (let i = 0; i < 100; i++) await writeFile(join(folder, 'below', `${i}`), `${i}`)
    const source = { path: folder, dev: '', ino: '' }
    const options = { recursive: true }
    const root = summaryOf(await collect(node.files.publishPaths([source], options)))!.root
    const before = await it.store.stats()
    const execute = vi.spyOn(it.metadata, 'execute')
    const put = await node.namespace.putContent(parseCid(root!), '/named', { policy: '2-copies' })
    expect(put).toEqual({ path: '/named', files: 101, directories: 2, leftOut: 0 })
    expect(execute.mock.calls.length, 'many files are committed at once').toBeLessThan(10)
    expect((await it.store.stats()).usedBytes).toBe(before.usedBytes)
    const { cid, policy } = await node.namespace.stat('/named/below/file')
    expect([policy, Object.keys(holdersOf(it, cid!)).length]).toEqual(['2-copies', 2])
    expect((await node.namespace.stat('/named/link')).target).toBe('below/file')
  })

  test('a cancelled put does not wait for a required holder', async () => {
    const controller = new AbortController()
    let messages = 0
    const { node } = await worldOf(['n1'], async (_peerId, _lease, _chunks, options) => {
      messages++
      if (messages === 2) controller.abort(new DpsError('CANCELLED', 'the client is gone'))
      await never(options)
    })
    const source = pieces(randomBytes(40 * MIB, 1), MIB)
    const putting = collect(node.namespace.putStream(source, '/a', {}, controller))
    await expect(putting).rejects.toMatchObject({ code: 'CANCELLED' })
  })

  test('only part of a large file is held in memory while a required holder is slow', async () => {
    const sizeBytes = 60 * MIB
    let [waitingBytes, mostBytes, sentBytes] = [0, 0, 0]
    let answer: (() => void)[] = []
    const { node } = await worldOf(['n1'], async (_peerId, _lease, chunks) => {
      const bytes = chunks.reduce((sum, chunk) => sum + chunk.bytes.byteLength, 0)
      sentBytes += bytes
      waitingBytes += bytes
      mostBytes = Math.max(mostBytes, waitingBytes)
      // Never answers before the next message.
      if (answer.length === 0 && sentBytes < sizeBytes) {
        await new Promise<void>((resolve) => answer.push(resolve))
      } else {
        for (const resolve of answer) resolve()
        answer = []
      }
      waitingBytes -= bytes
    })
    const { copies } = await put(node, '/a', randomBytes(sizeBytes, 1))
    expect(copies).toBe(2)
    expect(sentBytes).toBeGreaterThanOrEqual(sizeBytes)
    expect(mostBytes).toBeLessThanOrEqual(32 * MIB)
  })
})
