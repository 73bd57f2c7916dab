/** Quotas of folders: what counts, and what is refused. */
import { expect, onTestFinished, test } from 'vitest'
import { systemTime } from '../../src/base/index.js'
import { leastRoom, QuotaWorker, quotas } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { SoloMetadata } from '../support/namespace.js'
import { eventually } from '../support/temp.js'
import { ATTRIBUTES, fileId, type NamespaceState, place, putText } from './namespace-support.js'

async function leader() {
  const metadata = new SoloMetadata()
  const leading = { status: () => ({ leading: true }), onChange: () => () => {} }
  const worker = new QuotaWorker({
    ...systemTime,
    metadata: Object.assign(metadata, leading) as never,
    log: silentLog,
  })
  await worker.start()
  onTestFinished(() => worker.stop())
  const { state } = metadata
  const limit = (path: string, limitBytes: number) =>
    metadata.execute({ type: 'setQuota', place: place(path), limitBytes })
  const move = (from: string, to: string) =>
    metadata.execute({ type: 'rename', from: place(from), to: place(to), into: false, by: 'me' })
  /** What the folders use, when everything is counted. */
  const used = () =>
    eventually('all folders are counted', () => {
      const found = quotas(state)
      if (found.some(({ marked }) => marked > 0)) return undefined
      return Object.fromEntries(found.map(({ path, usedBytes }) => [path, usedBytes]))
    })
  return { metadata, state, limit, move, used }
}

/** Returns the outcome, also of a put that is refused. */
function put(state: NamespaceState, path: string, text: string) {
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const content = {
    kind: 'file' as const,
    fileId: fileId(text),
    sizeBytes: text.length,
    policy: 'default',
  }
  const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
  return state.run({ type: 'put', transactionId, items, closes: true }).items[0]
}

test('a file that makes a folder too large is refused, and others are not', async () => {
  const { state, limit, used } = await leader()
  putText(state, '/a/1', '12345')
  await limit('/a', 10)
  expect(await used()).toEqual({ '/a': 5 })
  putText(state, '/a/x/2', '12345')
  expect(put(state, '/a/x/3', '1')).toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    message: 'no room in /a: its files may have 10 B together',
  })
  putText(state, '/b/3', 'much longer than that')
  // A file that is replaced makes room for the new one.
  putText(state, '/a/1', '1234')
  expect(await used()).toEqual({ '/a': 9 })
  await limit('/a', 0)
  putText(state, '/a/x/3', 'much longer than that')
  expect(await used()).toEqual({})
})

test('folders that are moved, removed and restored are counted', async () => {
  const { metadata, state, limit, move, used } = await leader()
  for (const path of ['/a/1', '/a/x/2', '/b/3']) putText(state, path, '12345')
  await limit('/a', 100)
  await limit('/b', 12)
  expect(await used()).toEqual({ '/a': 10, '/b': 5 })
  await move('/a/x', '/b/x')
  expect(await used()).toEqual({ '/a': 5, '/b': 10 })
  await move('/a/1', '/c')
  await metadata.execute({ type: 'remove', place: place('/b/x'), recursive: true, by: 'me' })
  expect(await used()).toEqual({ '/a': 0, '/b': 5 })
  await move('/b', '/a/b')
  expect(await used()).toEqual({ '/a': 5, '/a/b': 5 })
  const { directoryId } = place('/')
  expect(leastRoom(state, directoryId)).toBeUndefined()
  await metadata.execute({ type: 'remove', place: place('/a'), recursive: true, by: 'me' })
  expect(await used()).toEqual({})
})

test('files in a folder that is too large already can be renamed and replaced by smaller ones', async () => {
  const { state, limit, move, used } = await leader()
  for (const path of ['/a/1', '/a/x/2', '/b/3']) putText(state, path, '12345')
  await limit('/a', 5)
  expect(await used()).toEqual({ '/a': 10 })
  await move('/a/1', '/a/x/1')
  putText(state, '/a/x/1', '1234')
  expect(await used()).toEqual({ '/a': 9 })
  await expect(move('/b/3', '/a/3')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(put(state, '/a/x/1', '12345')).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(await used()).toEqual({ '/a': 9 })
})
