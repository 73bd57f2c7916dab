import { expect, test } from 'vitest'
import { digestOf } from '../../src/content/index.js'
import { contentOf } from '../../src/metadata/index.js'
import { moveContents } from '../../src/write/index.js'
import { randomBytes } from '../support/data.js'
import { bytesAt, NamespaceWorld, putBytes } from '../support/namespace.js'
import { eventually } from '../support/temp.js'

test('small files are moved with concurrent reads, and an unreadable one stays behind', async () => {
  const it = await NamespaceWorld.create()
  const node = await it.start()
  const { state } = it.metadata
  const files = Array.from({ length: 20 }, (_, i) => randomBytes(1000, i + 1))
  const cids = await Promise.all(files.map((bytes, i) => putBytes(node, `/f${i}`, bytes)))
  const extent = contentOf(state, cids[0]!.bytes)!.extent!

  const { store } = it
  const get = store.get.bind(store)
  const lost = digestOf(cids[3]!)
  let asked = 0
  const allAsked = eventually('all are requested', () => asked >= cids.length)
  store.get = async (digest) => {
    asked++
    await allAsked
    return Buffer.compare(digest, lost) === 0 ? undefined : get(digest)
  }
  await expect(moveContents(node.writes, state, extent, cids)).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
  store.get = get
  const swaps = it.metadata.commands.filter(({ type }) => type === 'rewriteContent')
  expect(swaps).toMatchObject(
    cids.filter((_, i) => i !== 3).map(({ bytes }) => ({ fileId: bytes })),
  )
  for (const [i, bytes] of files.entries())
    expect((await bytesAt(node, `/f${i}`)).equals(bytes)).toBe(true)
})
