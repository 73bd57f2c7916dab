import { randomBytes } from 'node:crypto'
import { chmod, lstat, mkdir, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { bytesOfName, cidOf, formatCid, parseCid, sha256 } from '../../src/content/index.js'
import type { AddedEvent } from '../../src/ingest/index.js'
import { skippedNotice } from '../../src/ingest/paths.js'
import type { NewChunk } from '../../src/store/index.js'
import { at, collect, pieces, readAll, summaryOf, tempFolder, world } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'

const KIB = 1024
const MIB = 1024 * KIB

test.each([0, 1, 32 * KIB, 32 * KIB + 1, 256 * KIB, 256 * KIB + 1, 5 * MIB, 9 * MIB + 7])(
  'publish: %i bytes have the same file_id from a file and from a pipe',
  async (size) => {
    const { files } = await world()
    const bytes = randomBytes(size)
    const file = path.join(await tempFolder(), 'data')
    await writeFile(file, bytes)
    const fromFile = summaryOf(await collect(files.publishPaths(at(file), {})))
    const fromPipe = summaryOf(await collect(files.publishStream(pieces(bytes, 70_001), {})))
    expect(fromPipe.root).toBe(fromFile.root)
    expect(fromFile.newBytes).toBeGreaterThanOrEqual(size)
    expect(fromPipe.newBytes).toBe(0)
    expect((await readAll(files, parseCid(fromFile.root))).equals(bytes)).toBe(true)
  },
)

test('publish: --only-hash returns the same CID and stores nothing', async () => {
  const { files, store } = await world()
  const bytes = randomBytes(3 * MIB)
  const dry = summaryOf(await collect(files.publishStream(pieces(bytes, MIB), { onlyHash: true })))
  expect((await store.stats()).chunks).toBe(0)
  const real = summaryOf(await collect(files.publishStream(pieces(bytes, MIB), {})))
  expect(dry.root).toBe(real.root)
})

test('publish: reports a ttl that has no effect, because a longer pin exists', async () => {
  const { files } = await world()
  const file = path.join(await tempFolder(), 'photo.jpg')
  await writeFile(file, 'x')
  const notices = async (ttlMs: number) => {
    const events = await collect(files.publishPaths(at(file), { ttlMs }))
    return events.flatMap((event) => (event.type === 'notice' ? [event.message] : []))
  }
  expect(await notices(60_000)).toEqual([])
  expect(await notices(1000)).toEqual([
    expect.stringMatching(/^photo.jpg is already pinned until 2\S+Z;/),
  ])
  expect(await notices(0)).toEqual([])
  const forEver = expect.stringMatching(/^photo.jpg is already pinned indefinitely/)
  expect(await notices(1000)).toEqual([forEver])
  const { root } = summaryOf(await collect(files.publishPaths(at(file), {})))
  const pinned = await collect(files.pinAdd(parseCid(root), { ttlMs: 1000 }))
  expect(pinned).toContainEqual(expect.objectContaining({ type: 'notice', code: 'KEPT' }))
})

test('publish: fastcdc and chunk sizes change the file_id, not the bytes', async () => {
  const { files } = await world()
  const bytes = randomBytes(3 * MIB)
  const roots = new Set<string>()
  for (const options of [{}, { chunker: 'fastcdc' as const }, { chunkSizeBytes: 100_000 }]) {
    const { root } = summaryOf(await collect(files.publishStream(pieces(bytes, 99_999), options)))
    expect((await readAll(files, parseCid(root))).equals(bytes)).toBe(true)
    roots.add(root)
  }
  expect(roots.size).toBe(3)
})

test('publish: reports added only after the bytes are synced to disk', async () => {
  let barriers = 0
  let open = () => {}
  const gate = new Promise<void>((resolve) => {
    open = resolve
  })
  class GatedStore extends MemoryChunkStore {
    override async barrier(): Promise<void> {
      barriers++
      await gate
    }
  }
  const { files } = await world({ store: new GatedStore() })
  const events = files.publishStream(pieces(randomBytes(MIB), MIB), {})[Symbol.asyncIterator]()
  let added = false
  const seen = (async () => {
    for (let next = await events.next(); !next.done; next = await events.next()) {
      if (next.value.type === 'added') added = true
    }
  })()
  await expect.poll(() => barriers).toBeGreaterThan(0)
  expect(added).toBe(false)
  open()
  await seen
  expect(added).toBe(true)
})

test('publish: a folder keeps names, nesting, empty files and symlinks; the root comes last', async () => {
  const { files, references } = await world()
  const folder = path.join(await tempFolder(), 'root')
  await mkdir(path.join(folder, 'sub', 'deep'), { recursive: true })
  await writeFile(path.join(folder, 'a'), 'aaa')
  await writeFile(path.join(folder, 'B'), '')
  await writeFile(path.join(folder, 'é'), 'x')
  await writeFile(path.join(folder, 'sub', 'deep', 'f'), randomBytes(300 * KIB))
  await symlink('../a', path.join(folder, 'sub', 'link'))
  const events = await collect(files.publishPaths(at(folder), { recursive: true }))
  const added = events.filter((event): event is AddedEvent => event.type === 'added')
  // In byte order of the names, each folder after its contents.
  expect(added.map(({ name }) => name)).toEqual([
    'root/B',
    'root/a',
    'root/sub/deep/f',
    'root/sub/deep',
    'root/sub',
    'root/é',
    'root',
  ])
  const { root, files: count } = summaryOf(events)
  expect(count).toBe(4)
  const entries = await collect(files.list(parseCid(root)))
  expect(entries.map(({ name, kind }) => `${name} ${kind}`)).toEqual([
    'B file',
    'a file',
    'sub directory',
    'é file',
  ])
  const sub = await files.resolve(parseCid(root), ['sub'])
  expect((await collect(files.list(sub))).find(({ name }) => name === 'link')).toMatchObject({
    kind: 'symlink',
    target: '../a',
  })
  expect(await references.pinOf(parseCid(root))).toBeDefined()
})

test('publish: small files are read in batches, and get the same file_ids as when read individually', {
  tags: 'slow',
}, async () => {
  const folder = await tempFolder()
  const names = Array.from({ length: 300 }, (_, n) => `${n}`.padStart(3, '0'))
  const contents = names.map((_, n) => randomBytes(n === 7 ? 40 * KIB : 100 * n))
  for (const [n, name] of names.entries()) await writeFile(path.join(folder, name), contents[n]!)
  const { files } = await world()
  const events = await collect(files.publishPaths(at(folder), { recursive: true }))
  const added = events.filter((event): event is AddedEvent => event.type === 'added')
  for (const [n, bytes] of contents.entries()) {
    const alone = summaryOf(await collect(files.publishStream(pieces(bytes, MIB), {})))
    expect(alone).toMatchObject({ root: added[n]!.cid, newBytes: 0 })
    expect(added[n]!.newBytes).toBeGreaterThan(bytes.length)
  }
})

test('publish: rejects a different file at the path, a symlink, and a folder without -r', async () => {
  const { files } = await world()
  const folder = await tempFolder()
  const file = path.join(folder, 'file')
  await writeFile(file, 'x')
  await symlink('file', path.join(folder, 'link'))
  const { dev, ino } = await lstat(file, { bigint: true })
  const wrong = [{ path: file, dev: String(dev), ino: String(ino + 1n) }]
  const code = (code: string) => expect.objectContaining({ code })
  await expect(collect(files.publishPaths(wrong, {}))).rejects.toEqual(code('FAILED_PRECONDITION'))
  await expect(collect(files.publishPaths(at(path.join(folder, 'link')), {}))).rejects.toEqual(
    code('INVALID_ARGUMENT'),
  )
  await expect(collect(files.publishPaths(at(folder), {}))).rejects.toEqual(
    code('INVALID_ARGUMENT'),
  )
  await expect(collect(files.publishPaths(at(path.join(folder, 'no')), {}))).rejects.toEqual(
    code('NOT_FOUND'),
  )
})

test('publish: an unreadable file is skipped, reported and counted', async ({ skip }) => {
  if (process.getuid?.() === 0) skip('root reads everything')
  const { files } = await world()
  const folder = await tempFolder()
  await writeFile(path.join(folder, 'secret'), 'x')
  await writeFile(path.join(folder, 'open'), 'x')
  await chmod(path.join(folder, 'secret'), 0)
  const events = await collect(files.publishPaths(at(folder), { recursive: true }))
  expect(events).toContainEqual(
    expect.objectContaining({ code: 'PERMISSION_DENIED', path: path.join(folder, 'secret') }),
  )
  expect(summaryOf(events)).toMatchObject({ files: 1, failed: 1 })
})

test('publish: an error skips a file only if it is specific to that file', () => {
  const system = (code: string) =>
    Object.assign(new Error(`${code}: open`), { code, syscall: 'open' })
  expect(skippedNotice('/d/f', system('EACCES')).message).toBe(
    '/d/f was skipped: permission denied',
  )
  expect(skippedNotice('/d/f', system('ENOENT')).message).toBe(
    '/d/f was deleted while its folder was being read',
  )
  expect(() => skippedNotice('/d/f', system('EIO'))).toThrow('/d/f')
  const ofTheStore = new DpsError('PERMISSION_DENIED', 'the store is read-only')
  expect(() => skippedNotice('/d/f', ofTheStore)).toThrow(ofTheStore)
})

test('publish: names and targets that are not UTF-8 keep their bytes', async () => {
  const { files } = await world()
  const folder = await tempFolder()
  const name = Buffer.from([0x63, 0x61, 0x66, 0xe9])
  await writeFile(Buffer.concat([Buffer.from(`${folder}/`), name]), 'latin1')
  await writeFile(path.join(folder, 'café'), 'utf8')
  await symlink(name, path.join(folder, 'link'))
  const events = await collect(files.publishPaths(at(folder), { recursive: true }))
  const added = events.flatMap((event) =>
    event.type === 'added' ? [path.basename(event.name)] : [],
  )
  expect(added).toEqual(['café', 'caf\\xe9', path.basename(folder)])
  const entries = await collect(files.list(parseCid(summaryOf(events).root)))
  expect(entries.map((entry) => bytesOfName(entry.name))).toEqual([
    Buffer.from('café'),
    name,
    Buffer.from('link'),
  ])
  expect(entries[2]?.kind === 'symlink' && bytesOfName(entries[2].target)).toEqual(name)
})

test('publish: many concurrent publishes cause no listener warnings', async () => {
  const { files } = await world()
  const folder = await tempFolder()
  for (let i = 0; i < 40; i++) await writeFile(path.join(folder, `f${i}`), `${i}`)
  const warnings: string[] = []
  const onWarning = ({ name }: Error) => void warnings.push(name)
  process.on('warning', onWarning)
  const publishing = Array.from({ length: 12 }, () =>
    collect(files.publishPaths(at(folder), { recursive: true, forceRead: true })),
  )
  await Promise.all(publishing)
  await new Promise((resolve) => setImmediate(resolve))
  process.off('warning', onWarning)
  expect(warnings).toEqual([])
})

test('publish: reports the entries of a folder as added after its root is pinned', async () => {
  class FullStore extends MemoryChunkStore {
    override put(chunks: readonly NewChunk[]) {
      const isLast = chunks.some(({ bytes }) => bytes.length > 100 * KIB)
      if (isLast) throw new DpsError('RESOURCE_EXHAUSTED', 'disk full')
      return super.put(chunks)
    }
  }
  const { files, references } = await world({ store: new FullStore() })
  const folder = await tempFolder()
  for (let i = 0; i < 200; i++) await writeFile(path.join(folder, `f${i}`), `${i}`)
  await writeFile(path.join(folder, 'last'), randomBytes(200 * KIB))
  const seen: string[] = []
  const publishing = async () => {
    for await (const { type } of files.publishPaths(at(folder), { recursive: true }))
      seen.push(type)
  }
  await expect(publishing()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(seen).not.toContain('added')
  expect(await collect(references.pins())).toEqual([])
})

test("publish: repeated failures on a full disk don't leak memory", async () => {
  class FullStore extends MemoryChunkStore {
    override put(): Promise<never> {
      return Promise.reject(new DpsError('RESOURCE_EXHAUSTED', 'disk full'))
    }
  }
  const { files } = await world({ store: new FullStore() })
  // More failures than there are slabs: if one leaked a slab, the next publish would hang.
  for (let i = 0; i < 12; i++) {
    const events = files.publishStream(pieces(randomBytes(9 * MIB), MIB), {})
    await expect(collect(events)).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  }
})

test('publish: a source that fails publishes nothing', async () => {
  const { files, references } = await world()
  async function* broken(): AsyncGenerator<Uint8Array> {
    yield randomBytes(5 * MIB)
    throw new DpsError('CANCELLED', 'the client went')
  }
  await expect(collect(files.publishStream(broken(), {}))).rejects.toMatchObject({
    code: 'CANCELLED',
  })
  expect(await collect(references.pins())).toEqual([])
})

test('publish: stops when nobody reads its events', async () => {
  const { files, references } = await world()
  let pulled = 0
  async function* endless(): AsyncGenerator<Uint8Array> {
    for (; pulled < 10_000; pulled++) {
      await new Promise((resolve) => setImmediate(resolve))
      yield randomBytes(MIB)
    }
  }
  for await (const event of files.publishStream(endless(), {})) {
    if (event.type === 'progress') break
  }
  expect(pulled).toBeLessThan(200)
  expect(await collect(references.pins())).toEqual([])
})

test('publish: a directory of stored files equals the published folder', async () => {
  const { files } = await world()
  const folder = path.join(await tempFolder(), 'd')
  await mkdir(folder)
  await writeFile(path.join(folder, 'b'), 'bb')
  await writeFile(path.join(folder, 'a'), 'aa')
  const { root } = summaryOf(await collect(files.publishPaths(at(folder), { recursive: true })))
  const entries = await collect(files.list(parseCid(root)))
  const made = summaryOf(await collect(files.publishDirectory(entries.reverse(), {})))
  expect(made.root).toBe(root)
  expect(formatCid(parseCid(made.root))).toBe(root)
})

test('publish: the entries of an uploaded folder are public only through its pin', async () => {
  const { files, references } = await world()
  const noPin = { noPin: true }
  const cidFrom = async (events: ReturnType<typeof files.publishStream>) =>
    parseCid(summaryOf(await collect(events)).root)
  const file = await cidFrom(files.publishStream(pieces(randomBytes(8), 8), noPin))
  const entry = { name: 'a', sizeBytes: 8 }
  const inner = await cidFrom(
    files.publishDirectory([{ ...entry, kind: 'file', cid: file }], noPin),
  )
  const arePublicRoots = () => Promise.all([file, inner].map((cid) => references.isPublicRoot(cid)))
  expect(await arePublicRoots()).toEqual([true, true])
  await collect(files.publishDirectory([{ ...entry, kind: 'directory', cid: inner }], {}))
  expect(await arePublicRoots()).toEqual([false, false])
})

test('publish: rejects a directory with files that are not stored', async () => {
  const { files } = await world()
  const cid = cidOf('chunk', sha256(randomBytes(8)))
  const entries = [{ name: 'f', kind: 'file' as const, cid, sizeBytes: 8 }]
  await expect(collect(files.publishDirectory(entries, {}))).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
  })
})
