/** A write counts on bytes that the cluster has, and they are removed before its commit. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { parseCid } from '../../src/content/index.js'
import { KnownFiles } from '../../src/ingest/index.js'
import { randomBytes } from '../content/support.js'
import { place } from '../metadata/namespace-support.js'
import { collect, pieces, summaryOf } from '../support/files.js'
import { bytesAt, edit, NamespaceWorld, putBytes, writeAt } from '../support/namespace.js'
import { tempDir } from '../support/temp.js'

const MIB = 1024 * 1024
const BYTES = randomBytes(2 * MIB, 1)

async function start() {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  await putBytes(node, '/same', BYTES)
  const { metadata } = world
  /** Destroys `/same` just before the next put of a file. */
  const removeLater = () => {
    metadata.failure = (command) => {
      if (command.type !== 'put' || command.items.every(({ content }) => content.kind !== 'file'))
        return undefined
      metadata.failure = () => undefined
      metadata.state.run({ type: 'remove', place: place('/same'), recursive: false })
      return undefined
    }
  }
  return { node, metadata, removeLater }
}

test('a resumable upload is still committed', async () => {
  const { node, removeLater } = await start()
  const { id } = await node.uploads.create({ path: '/a', sizeBytes: BYTES.length, version: 0 })
  removeLater()
  await node.uploads.append(id, 0, pieces(BYTES, MIB), { signal: new AbortController().signal })
  expect((await bytesAt(node, '/a')).equals(BYTES)).toBe(true)
})

test('an open file that expects a version keeps its changes', async () => {
  const { node, removeLater } = await start()
  const change = Buffer.from('changed')
  await putBytes(node, '/a', BYTES)
  await writeAt(node, '/same', change, 0)
  const { version } = await node.namespace.stat('/a')
  removeLater()
  await edit(node, '/a', (file) => file.write(0, [{ length: change.length, bytes: change }]), {
    version,
  })
  const expected = Buffer.concat([change, BYTES.subarray(change.length)])
  expect((await bytesAt(node, '/a')).equals(expected)).toBe(true)
})

test('a put of a CID is still committed', async () => {
  const { node, removeLater } = await start()
  const { cid } = await node.namespace.stat('/same')
  removeLater()
  expect(await node.namespace.putContent(cid!, '/a', { version: 0 })).toMatchObject({ files: 1 })
  expect((await bytesAt(node, '/a')).equals(BYTES)).toBe(true)
})

test('a put of a published folder resends only the missing file', async () => {
  const { node, metadata, removeLater } = await start()
  const path = tempDir()
  writeFileSync(join(path, 'same'), BYTES)
  writeFileSync(join(path, 'other'), 'other')
  const published = node.files.publishPaths([{ path, dev: '', ino: '' }], { recursive: true })
  const root = parseCid(summaryOf(await collect(published))!.root!)
  removeLater()
  const put = await node.namespace.putContent(root, '/a', { version: 0 })
  expect(put).toEqual({ path: '/a', files: 2, directories: 1, leftOut: 0 })
  expect((await bytesAt(node, '/a/same')).equals(BYTES)).toBe(true)
  const sent = (name: string) =>
    metadata.commands
      .flatMap((command) => (command.type === 'put' ? command.items : []))
      .filter(({ place }) => place.names.join('/') === name).length
  expect(['a', 'a/other', 'a/same'].map(sent)).toEqual([1, 1, 2])
})

test('a put of a local file that the cluster used to have is still committed', async () => {
  const { node, removeLater } = await start()
  const path = join(tempDir(), 'same')
  writeFileSync(path, BYTES)
  // Files that were just changed are always read.
  vi.spyOn(KnownFiles.prototype, 'find').mockResolvedValueOnce([
    { cid: (await node.namespace.stat('/same')).cid!, sizeBytes: BYTES.length, chunks: 2 } as never,
  ])
  onTestFinished(() => void vi.restoreAllMocks())
  removeLater()
  await collect(node.namespace.putPath({ path, dev: '', ino: '' }, '/a', { version: 0 }))
  expect((await bytesAt(node, '/a')).equals(BYTES)).toBe(true)
})

test('a write that fails on every retry is not reported as a version conflict', async () => {
  const { node, metadata } = await start()
  const { cid } = await node.namespace.stat('/same')
  const error = new DpsError('UNAVAILABLE', 'gone', { reason: 'CONTENT_GONE' })
  metadata.failure = ({ type }) => (type === 'put' ? { error, applied: false } : undefined)
  await expect(node.namespace.putContent(cid!, '/a', { version: 0 })).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    reason: 'CONTENT_GONE',
  })
})
