import { expect, onTestFinished, test, vi } from 'vitest'
import { DiskFullError } from '../../../src/base/index.js'
import { ApiClient } from '../../../src/client/index.js'
import { PastVersions } from '../../../src/drive/namespace/past-versions.js'
import { endangeredFiles } from '../../../src/healing/copies/endangered.js'
import { isInScope, listEntries, statEntry } from '../../../src/metadata/index.js'
import { spaceParts } from '../../../src/node/space.js'
import { NamespaceState, place, putText } from '../../metadata/namespace-support.js'
import { startPeer } from '../../support/nodes.js'

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

test("other users' lost files are not listed, and do not produce a page", async () => {
  const view = new NamespaceState()
  for (const path of ['/a/1', '/team/al/2', '/team/ann/3', '/team/anna']) putText(view, path, path)
  const lostAt = async (path: string, scope: string[]) => {
    const pages = await all(
      endangeredFiles({ view, members: new Map(), lost: [] }, path, { scope }),
    )
    return pages.map((files) => files.map(({ path }) => path))
  }
  expect(await lostAt('/', ['/team/ann'])).toEqual([['/team/ann/3']])
  expect(await lostAt('/team/anna', ['/team/anna/own'])).toEqual([])
})

test('a scoped listing is sorted and complete, even if its paths overlap', async () => {
  const view = new NamespaceState()
  for (const name of ['a', 'b', 'c', 'd']) putText(view, `/top/${name}/file`, name)
  putText(view, '/top/file', 'file')
  const scope = ['/top/d/file', '/top/b', '/top/b/file', '/top/d', '/top/none', '/top/file/own']
  const listed = async (options: { after?: string; limit?: number }) => {
    const { directoryId } = statEntry(view, place('/top'))
    const pages = await all(listEntries(view, directoryId!, { scope, ...options }))
    return pages.flat().map(({ name }) => name)
  }
  expect(await listed({})).toEqual(['b', 'd'])
  expect(await listed({ limit: 1 })).toEqual(['b'])
  expect(await listed({ after: 'b', limit: 1 })).toEqual(['d'])
})

test('trash pagination does not reveal what others have removed in between', async () => {
  const view = new NamespaceState()
  const names = ['/mine/a', ...Array.from({ length: 20 }, (_, at) => `/other/${at}`), '/mine/b']
  for (const path of names) for (const text of ['old', 'new']) putText(view, path, text)
  const past = new PastVersions({
    files: {} as never,
    metadata: { read: async () => view } as never,
    peerId: 'me',
  })
  const pages = await all(past.trash({ all: true, mayUse: (path) => isInScope(['/mine'], path) }))
  expect(pages.map((page) => page.map(({ path }) => path))).toEqual([['/mine/b', '/mine/a']])
})

test('a limited user sees no holders, and no file that replaces an ancestor of their folder', async () => {
  const { client, node } = await startPeer('node')
  await client.namespace.mkdir({ path: '/own' })
  for (const path of ['/own/a', '/file']) await client.put({ text: path }, path)
  const { secret: token } = await client.access.createToken({ paths: ['/own', '/file/own'] })
  const limited = new ApiClient({ url: node.api.url, token })
  onTestFinished(() => limited.close())
  const copiesFor = async ({ namespace }: ApiClient) => {
    const { holders, failuresTolerated } = await namespace.statPath({ path: '/own/a' })
    const [page] = await all(namespace.listPath({ path: '/own', copies: true }))
    return [holders.length, failuresTolerated, page!.placements.length]
  }
  expect(await copiesFor(client)).toEqual([1, 0, 1])
  expect(await copiesFor(limited)).toEqual([0, undefined, 0])
  const missing = { code: 'NOT_FOUND', message: '/file does not exist' }
  await expect(limited.namespace.statPath({ path: '/file' })).rejects.toMatchObject(missing)
  await expect(all(limited.namespace.listPath({ path: '/file' }))).rejects.toMatchObject(missing)
})

test('rejected writes share one measurement, and those of limited callers trigger none', async () => {
  let nowMs = 0
  const clock = { now: () => nowMs, monotonicMs: () => nowMs }
  const { meter, explain } = spaceParts(
    { settings: { store: {} }, meta: { sublevel() {} } } as never,
    {
      storage: { store: {}, disks: { unknownSize() {} } },
      metadataParts: { clock, state() {} },
      data: {},
      collector: { collectSoon() {} },
    } as never,
  )
  const measure = vi.spyOn(meter, 'current').mockResolvedValue(undefined)
  vi.spyOn(meter, 'latest').mockReturnValue(undefined)
  const refuse = (isLimited: boolean) =>
    explain(new DiskFullError('/secret/disk is full'), { isLimited })
  expect(await refuse(true)).toMatchObject({
    reason: 'DISK_FULL',
    message: "the node's disk is full",
  })
  expect(measure).toHaveBeenCalledTimes(0)
  await Promise.all([refuse(false), refuse(false)])
  nowMs += 15_000
  await refuse(false)
  expect(measure).toHaveBeenCalledTimes(1)
  nowMs += 1
  await refuse(false)
  expect(measure).toHaveBeenCalledTimes(2)
})
