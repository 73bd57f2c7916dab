// @module-tag slow
/** Files that are changed in place. */
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { digestHex, sha256 } from '../../src/content/index.js'
import { randomBytes } from '../content/support.js'
import {
  bytesAt,
  collected,
  edit,
  NamespaceWorld,
  putBytes as put,
  writeAt,
} from '../support/namespace.js'
import { eventually } from '../support/temp.js'

const KIB = 1024
const MIB = 1024 * KIB

test.each([2, 6])(
  'edit: modified files of %i MiB stay intact while the collector runs',
  async (mib) => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    let bytes: Buffer = Buffer.from(randomBytes(mib * MIB + 5000, 1))
    await put(node, '/a', bytes, { policy: '2-copies', attributes: { mode: 0o600 } })
    const before = await node.namespace.stat('/a')
    for (let i = 0; i < 12; i++) {
      const added = randomBytes(10_000 * i + 1, i)
      const offset = (i * 777_777) % bytes.length
      await Promise.all([writeAt(node, '/a', added, offset), collected(node)])
      const next = Buffer.alloc(Math.max(bytes.length, offset + added.length))
      bytes.copy(next)
      next.set(added, offset)
      bytes = next
      expect(await node.namespace.stat('/a')).toMatchObject({ sizeBytes: bytes.length })
      await collected(node)
      expect((await bytesAt(node, '/a')).equals(bytes)).toBe(true)
    }
    await writeAt(node, '/a', randomBytes(10, 1))
    await edit(node, '/a', (file) => file.resize(MIB))
    await edit(node, '/a', (file) => file.resize(3 * MIB))
    const resized = Buffer.alloc(3 * MIB)
    bytes.copy(resized, 0, 0, MIB)
    await collected(node)
    expect((await bytesAt(node, '/a')).equals(resized)).toBe(true)
    const { policy, attributes, version } = await node.namespace.stat('/a')
    expect(policy).toBe('2-copies')
    expect(attributes.mode).toBe(before.attributes.mode)
    expect(version).toBeGreaterThan(before.version)
    await node.namespace.remove('/a')
    await node.namespace.past.empty({ all: true })
    // Ends the write that further changes would have shared.
    await node.editing.stop()
    await eventually('everything is freed', async () => {
      await collected(node)
      return (await world.store.stats()).chunks === 0
    })
  },
)

test('edit: a policy applied while the change is in flight is preserved', async () => {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  await put(node, '/a', randomBytes(KIB, 1), { policy: '2-copies' })
  const { metadata } = world
  const execute = metadata.execute.bind(metadata)
  const place = { directoryId: 0, names: ['a'] }
  vi.spyOn(metadata, 'execute').mockImplementation(async (command, options) => {
    if (command.type === 'put') await execute({ type: 'applyPolicy', place, policy: '5-copies' })
    return execute(command, options)
  })
  await writeAt(node, '/a', randomBytes(2 * KIB, 2))
  expect(await node.namespace.stat('/a')).toMatchObject({ policy: '5-copies', sizeBytes: 3 * KIB })
})

test('edit: after a failed close, a file waits at its path unless it was opened with a version', async () => {
  const world = await NamespaceWorld.create()
  const { editing } = await world.start()
  const error = new DpsError('RESOURCE_EXHAUSTED', 'the cluster is full')
  world.metadata.failure = () => ({ error, applied: false })
  const pathAfterClose = async (expected: { version?: number }) => {
    const options = { client: 'test', owner: 'me', canWrite: true, create: true, ...expected }
    const { handle } = await editing.open('/a', options)
    await expect(editing.close(handle)).rejects.toThrow('the cluster is full')
    return handle.named.path
  }
  expect([await pathAfterClose({ version: 0 }), await pathAfterClose({})]).toEqual(['', '/a'])
})

test('hash: a node computes the hash of a composed file in the background, even after a crash', async () => {
  const world = await NamespaceWorld.create()
  const first = await world.start()
  const bytes = randomBytes(MIB, 1)
  await put(first, '/a', bytes)
  await writeAt(first, '/a', bytes)
  await writeAt(first, '/a', bytes)
  await first.stop()

  const node = await world.start()
  const { cid } = await node.namespace.stat('/a')
  expect((await node.files.stat(cid!)).sha256).toBe('pending')
  await node.hasher.start()
  const hash = await eventually('the hash is known', async () => {
    const { sha256: known } = await node.files.stat(cid!)
    return known !== 'pending' && known
  })
  expect(hash).toBe(digestHex(sha256(Buffer.concat([bytes, bytes, bytes]))))
  // The content between the two changes was replaced, so it is not read.
  const hashed = world.metadata.commands.filter(({ type }) => type === 'setContentHash')
  expect(hashed).toHaveLength(1)
})
