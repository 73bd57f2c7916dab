/** A write counts on bytes that the cluster has, and they are removed before its commit. */
import { expect, test } from 'vitest'
import { randomBytes } from '../content/support.js'
import { place } from '../metadata/namespace-support.js'
import { pieces } from '../support/files.js'
import { bytesAt, edit, NamespaceWorld, putBytes, writeAt } from '../support/namespace.js'

const MIB = 1024 * 1024
const BYTES = randomBytes(2 * MIB, 1)

async function start() {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  await putBytes(node, '/same', BYTES)
  const { metadata } = world
  /** Destroys `/same` just before the next put. */
  const removeLater = () => {
    metadata.failure = ({ type }) => {
      if (type !== 'put') return undefined
      metadata.failure = () => undefined
      metadata.state.run({ type: 'remove', place: place('/same'), recursive: false })
      return undefined
    }
  }
  return { node, removeLater }
}

test('a resumable upload is committed all the same', async () => {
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

test('the error of a write that is not repeated is no conflict of versions', async () => {
  const { node, removeLater } = await start()
  const { cid } = await node.namespace.stat('/same')
  removeLater()
  await expect(node.namespace.putContent(cid!, '/a', { version: 0 })).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    reason: 'CONTENT_GONE',
  })
})
