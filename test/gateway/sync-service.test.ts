// @module-tag full
/** The node's side of two-way sync, with whole nodes in this process. */
import { createHash } from 'node:crypto'
import { cpSync } from 'node:fs'
import { Readable } from 'node:stream'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import type {
  LogPosition,
  PathEntry,
  SyncChangeKind,
  UploadPart,
} from '../../src/api-protocol/index.js'
import { DiskFullError } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { FastCdc, fastCdcChunking } from '../../src/content/index.js'
import { MetadataClient, MetadataMachine } from '../../src/metadata/index.js'
import { ExtentCopies } from '../../src/write/copies.js'
import { FileWriter } from '../../src/write/index.js'
import { MIB, randomBytes, seededRandom } from '../support/data.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const above = (path: string) => path.replace(/\/[^/]*$/, '') || '/'
const sha256 = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex')

interface Edit {
  kind: SyncChangeKind
  path: string
  data?: Uint8Array
  target?: string
  to?: string
  mode?: number
  mtimeNs?: bigint
  version?: number
  parentId?: number
  id?: number
}
const file = (path: string, text: string | Uint8Array): Edit => {
  return { kind: 'file', path, data: Buffer.from(text) }
}
const mkdir = (path: string): Edit => ({ kind: 'mkdir', path })
const link = (path: string, target: string): Edit => ({ kind: 'symlink', path, target })
const move = (path: string, to: string): Edit => ({ kind: 'move', path, to })
const remove = (path: string): Edit => ({ kind: 'remove', path })

/** A client that has just seen the ids and versions which it names. */
function deviceOf(client: ApiClient) {
  const stat = async (path: string): Promise<PathEntry | undefined> =>
    (await client.namespace.statPath({ path }).catch(() => undefined))?.entry
  const seen = async <T extends Edit>(edit: T) => ({
    parentId: (await stat(above(edit.path)))?.id ?? 0,
    version: (await stat(edit.path))?.version ?? 0,
    toParentId: (await stat(above(edit.to ?? '/')))?.id ?? 0,
    ...edit,
  })
  const apply = async (edits: Edit[], pass = '') =>
    client.sync.applyChanges({ pass, changes: await Promise.all(edits.map(seen)) })
  const read = async (path: string) =>
    Buffer.concat(await collect((await client.downloadPath(path)).body))
  const tree = async (path: string): Promise<string[]> => {
    const lines: string[] = []
    for (const { entries } of await collect(client.namespace.listPath({ path }))) {
      for (const each of entries) {
        const content = each.kind === 'file' ? await read(each.path) : each.target
        lines.push(`${each.path} ${each.kind} ${each.id} ${content}`)
        if (each.kind === 'directory') lines.push(...(await tree(each.path)))
      }
    }
    return lines
  }
  return {
    client,
    stat: async (path: string) => (await stat(path))!,
    seen,
    apply,
    read,
    tree,
    /** One call for each edit. All must succeed. */
    async make(edits: Edit[], pass = '') {
      for (const edit of edits)
        expect((await apply([edit], pass)).outcomes[0]!.failure, edit.path).toBeUndefined()
    },
    async upload(path: string, parts: UploadPart[] | AsyncIterable<UploadPart>, pass = '') {
      const change = await seen({ kind: 'file', path })
      return (await client.uploadChange({ pass, change }, Readable.from(parts))).outcomes[0]!
    },
    async chunks(path: string) {
      const pages = await collect(client.sync.listChunks((await stat(path))!))
      return pages.flatMap(({ digests, sizes }) =>
        sizes.map((length, i) => {
          return { digest: Buffer.from(digests).toString('hex', 32 * i, 32 * i + 32), length }
        }),
      )
    },
    undo: async (path: string, change = 0) =>
      (await collect(client.versions.undo({ path, change }))).flatMap(({ entries }) => entries),
  }
}
type Device = ReturnType<typeof deviceOf>

function chunksOf(bytes: Uint8Array): { digest: string; length: number }[] {
  const cutter = new FastCdc(fastCdcChunking())
  const chunks = []
  for (let at = 0; at < bytes.length; at += chunks.at(-1)!.length) {
    const length = cutter.cut(bytes.subarray(at), true)
    chunks.push({ digest: sha256(bytes.subarray(at, at + length)), length })
  }
  return chunks
}

/** The parts that a client sends for a changed file. */
async function deltaTo(bytes: Uint8Array, device: Device, path: string): Promise<UploadPart[]> {
  const offsets = new Map<string, number>()
  let end = 0
  for (const { digest, length } of await device.chunks(path)) {
    offsets.set(digest, end)
    end += length
  }
  end = 0
  return chunksOf(bytes).map(({ digest, length }) => {
    const offset = offsets.get(digest)
    end += length
    return offset === undefined ? bytes.subarray(end - length, end) : { offset, length }
  })
}

const codes = (answer: { outcomes: { failure?: { code: string } | undefined }[] }) =>
  answer.outcomes.map(({ failure }) => failure?.code ?? 'OK')

let peer: LocalPeer
let owner: Device
let folders = 0
beforeAll(async () => {
  peer = await startPeer('sync')
  owner = deviceOf(peer.client)
})
afterEach(() => void vi.restoreAllMocks())

/** A new folder, and a device that may use only this one. */
async function start() {
  const top = `/top${++folders}`
  await owner.make([mkdir(top)])
  const invite = async () => {
    const { secret } = await peer.client.access.createToken({ role: 'writer', paths: [top] })
    const client = new ApiClient({ ...peer.node.api, token: secret })
    cleanUp(() => client.close())
    return deviceOf(client)
  }
  return { top, device: await invite(), invite }
}

describe('ApplyChanges', () => {
  test('applies each kind of change, and responds with the resulting id and version', async () => {
    const { top, device } = await start()
    const large = randomBytes(MIB, 1)
    const made = [
      mkdir(`${top}/d`),
      { ...file(`${top}/a`, 'a'), mode: 0o755, mtimeNs: 5n },
      file(`${top}/empty`, ''),
      file(`${top}/large`, large),
      link(`${top}/l`, 'a'),
    ]
    const { outcomes, position } = await device.apply(made)
    for (const [at, { path }] of made.entries()) {
      const { id, version, cid } = await device.stat(path)
      expect(outcomes[at], path).toEqual({ id, version, cid })
      expect(position!.index).toBeGreaterThanOrEqual(version)
    }
    expect(await device.stat(`${top}/a`)).toMatchObject({ mode: 0o755, mtimeNs: 5n })
    expect((await device.stat(`${top}/large`)).sha256).toBe(sha256(large))
    expect(await device.chunks(`${top}/large`)).toEqual(chunksOf(large))

    await device.client.durability.applyPolicy({ path: `${top}/a`, policy: '1-copies' })
    const edited = await device.apply([
      file(`${top}/a`, 'b'),
      move(`${top}/large`, `${top}/d/moved`),
      { kind: 'attributes', path: `${top}/empty`, mode: 0o600 },
      remove(`${top}/l`),
    ])
    for (const [at, name] of ['a', 'd/moved', 'empty'].entries()) {
      const { id, version } = await device.stat(`${top}/${name}`)
      expect(edited.outcomes[at], name).toMatchObject({ id, version })
    }
    expect(edited.outcomes.map(({ id }) => id)).toEqual([1, 3, 2, 4].map((at) => outcomes[at]!.id))
    expect(await device.client.namespace.statPath({ path: `${top}/a` })).toMatchObject({
      entry: { mode: 0o755 },
      policy: '1-copies',
    })
    expect((await device.stat(`${top}/empty`)).mode).toBe(0o600)
    expect(await device.stat(`${top}/l`)).toBeUndefined()
  })

  test('rejects each invalid change individually', async () => {
    const { top, device } = await start()
    await device.make([mkdir(`${top}/d`), mkdir(`${top}/small`), file(`${top}/a`, 'a')])
    await peer.client.namespace.setQuota({ path: `${top}/small`, limitBytes: 10 })
    const old = await device.stat(`${top}/d`)
    await device.make([file(`${top}/d/new`, 'new')])
    const cases: [Edit, string][] = [
      [{ ...file(`${top}/a`, 'b'), version: 0 }, 'ALREADY_EXISTS'],
      [{ ...file(`${top}/a`, 'b'), version: 1 }, 'ABORTED'],
      [{ ...mkdir(`${top}/d`), version: 0 }, 'ALREADY_EXISTS'],
      [{ ...file(`${top}/b`, 'b'), parentId: old.id }, 'ABORTED'],
      [file(`${top}/missing/b`, 'b'), 'ABORTED'],
      [{ ...remove(`${top}/d`), version: old.version }, 'ABORTED'],
      // The folder has the version of this file.
      [{ ...remove(`${top}/d`), id: (await device.stat(`${top}/d/new`)).id }, 'ABORTED'],
      [{ ...file(`${top}/a`, 'b'), id: old.id }, 'ABORTED'],
      [{ ...remove(`${top}/gone`), version: 1 }, 'NOT_FOUND'],
      [move(`${top}/a`, `${top}/d`), 'ALREADY_EXISTS'],
      [move(`${top}/a`, '/elsewhere'), 'PERMISSION_DENIED'],
      [file('/elsewhere', 'b'), 'PERMISSION_DENIED'],
      [file(`${top}/..`, 'b'), 'INVALID_ARGUMENT'],
      [file(`${top}/${'n'.repeat(256)}`, 'b'), 'INVALID_ARGUMENT'],
      [{ kind: '', path: `${top}/a` }, 'INVALID_ARGUMENT'],
      [file(`${top}/small/b`, 'more than ten bytes'), 'RESOURCE_EXHAUSTED'],
      [file(`${top}/fine`, 'fine'), 'OK'],
    ]
    // A message can't have these values, so the call is not made.
    for (const wrong of [{ version: -1 }, { kind: 'rename' as never }]) {
      const refused = device.apply([{ ...file(`${top}/c`, 'c'), ...wrong }])
      await expect(refused).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
    }
    const answer = await device.apply(cases.map(([edit]) => edit))
    expect(codes(answer)).toEqual(cases.map(([, code]) => code))
    expect(answer.outcomes.at(-2)!.failure!.reason).toBe('QUOTA_EXCEEDED')
    expect((await device.tree(top)).map((line) => line.split(' ')[0])).toEqual(
      ['a', 'd', 'd/new', 'fine', 'small'].map((name) => `${top}/${name}`),
    )
    const log = JSON.stringify(await peer.client.access.listAudit({}))
    expect(log).toMatch(/SyncService\/ApplyChanges[^}]*\/elsewhere[^}]*PERMISSION_DENIED/)
    expect(log).toMatch(/SyncService\/ApplyChanges[^}]*\/gone[^}]*OK/)
  })

  test('applies changes that need no free space on a full disk', async () => {
    const { top, device } = await start()
    vi.spyOn(ExtentCopies.prototype, 'add').mockRejectedValue(new DiskFullError('/secret is full'))
    const answer = await device.apply([file(`${top}/a`, 'a'), mkdir(`${top}/d`)])
    expect(codes(answer)).toEqual(['RESOURCE_EXHAUSTED', 'OK'])
    expect(answer.outcomes[0]!.failure!.message).not.toContain('secret')
  })

  test('accepts at most 1,000 files totalling 4 MiB, in a few commands', async () => {
    const { top, device } = await start()
    const parentId = (await device.stat(top)).id
    const changes = Array.from({ length: 1000 }, (_, i) => {
      return { ...file(`${top}/${'n'.repeat(200)}${i}`, randomBytes(4194, i + 1)), parentId }
    })
    for (const more of [mkdir(`${top}/d`), file(`${top}/x`, randomBytes(8000, 9))]) {
      const tooMuch = [...changes.slice(more.data ? 1 : 0), more]
      await expect(device.client.sync.applyChanges({ changes: tooMuch })).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
      })
    }
    const { mock } = vi.spyOn(MetadataClient.prototype, 'execute')
    const { outcomes } = await device.client.sync.applyChanges({ changes })
    expect(mock.calls.length).toBeLessThan(10)
    const files = outcomes.map(({ id, version }, at) => ({ path: changes[at]!.path, id, version }))
    const read = await device.client.sync.readFiles({ files })
    expect(read.outcomes.map(({ data }) => sha256(data))).toEqual(
      changes.map(({ data }) => sha256(data!)),
    )
  })
})

test('reads specify the expected id and version', async () => {
  const { top, device } = await start()
  await device.make([file(`${top}/a`, 'a'), file(`${top}/large`, randomBytes(3 * MIB, 9))])
  await device.make([file(`${top}/empty`, '')])
  const [a, large, empty, folder] = await Promise.all(
    ['/a', '/large', '/empty', ''].map((name) => device.stat(top + name)),
  )
  const wrong = [{ id: 1 }, { version: 1 }, { path: `${top}/b` }, { path: '/elsewhere' }]
  const files = [a!, large!, empty!, ...wrong.map((each) => ({ ...a, ...each })), folder!]
  const answer = await device.client.sync.readFiles({ files })
  expect(codes(answer).join(' ')).toBe(
    'OK OK OK ABORTED ABORTED NOT_FOUND PERMISSION_DENIED FAILED_PRECONDITION',
  )
  expect(sha256(answer.outcomes[1]!.data)).toBe(large!.sha256)
  await expect(device.client.sync.readFiles({ files: [large!, large!] })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
  })
  expect(await collect(device.client.sync.listChunks(empty!))).toMatchObject([{ cid: empty!.cid }])
  await expect(collect(device.client.sync.listChunks({ ...a, id: 1 }))).rejects.toMatchObject({
    code: 'ABORTED',
  })
  const check = async (path: string) => (await device.client.sync.checkFolder({ path })).folder
  expect(await check(top)).toEqual(folder)
  expect([await check(`${top}/b`), await check(`${top}/a/b`)]).toEqual([undefined, undefined])
})

test('a listing by id fails if another folder has the path, or takes it during the listing', async () => {
  const { top, device } = await start()
  const path = `${top}/d`
  await device.make([mkdir(path), file(`${path}/a`, 'a')])
  const { id } = await device.stat(path)
  const list = (id: number) => collect(device.client.namespace.listPath({ path, id }))
  expect(await list(id)).toHaveLength(1)
  await expect(list(id + 1)).rejects.toMatchObject({ code: 'ABORTED' })
  const { page } = MetadataMachine.prototype
  const spy = vi.spyOn(MetadataMachine.prototype, 'page')
  spy.mockImplementation(async function (this: MetadataMachine, ...args) {
    spy.mockRestore()
    const result = await page.apply(this, args)
    await device.make([move(path, `${top}/e`), mkdir(path)])
    return result
  })
  await expect(list(id)).rejects.toMatchObject({ code: 'ABORTED' })
})

describe('uploadChange', () => {
  test('stores only the changed chunks, across repeated edits', async () => {
    const { top, device } = await start()
    const path = `${top}/large`
    let bytes: Uint8Array = randomBytes(12 * MIB, 2)
    const { id } = await device.upload(path, [bytes.subarray(0, 5), bytes.subarray(5)])
    expect((await device.stat(path)).sha256).toBe(sha256(bytes))
    const { mock } = vi.spyOn(FileWriter.prototype, 'add')
    for (const at of [0, 6 * MIB, bytes.length]) {
      bytes = Buffer.concat([bytes.subarray(0, at), randomBytes(100, at + 1), bytes.subarray(at)])
      const outcome = await device.upload(path, await deltaTo(bytes, device, path))
      const { version, cid } = await device.stat(path)
      expect(outcome).toEqual({ id, version, cid })
      expect(sha256(await device.read(path))).toBe(sha256(bytes))
      expect(await device.chunks(path)).toEqual(chunksOf(bytes))
      const stored = mock.calls.splice(0).flatMap(([blocks]) => blocks)
      expect(stored.length).toBeGreaterThan(0)
      expect(stored.length).toBeLessThan(4)
    }
  })

  test.each<[string, (Uint8Array | { offset: number; length: number })[]]>([
    ['nothing', []],
    ['a few bytes of the old file', [{ offset: 7, length: 3 }]],
    ['the beginning of the old file', [{ offset: 0, length: 5 * MIB }]],
    ['a small part of it', [{ offset: 1, length: 2 * MIB }, Buffer.from('end')]],
    [
      'ranges in any order',
      [{ offset: 3 * MIB, length: 3 * MIB }, Buffer.from('x'), { offset: 0, length: 6 * MIB }],
    ],
  ])('builds a file from %s', async (_, parts) => {
    const { top, device } = await start()
    const old = randomBytes(6 * MIB, 3)
    await device.upload(`${top}/a`, [old])
    expect((await device.upload(`${top}/a`, parts)).failure).toBeUndefined()
    const pieces = parts.map((part) =>
      part instanceof Uint8Array ? part : old.subarray(part.offset, part.offset + part.length),
    )
    expect(sha256(await device.read(`${top}/a`))).toBe(sha256(Buffer.concat(pieces)))
  })

  test('changes nothing after an invalid range, a conflict, a full quota or a source error', async () => {
    const { top, device } = await start()
    const path = `${top}/a`
    await device.make([file(path, 'old')])
    await peer.client.namespace.setQuota({ path: top, limitBytes: 8 * MIB })
    const codeOf = async (...args: Parameters<Device['upload']>) =>
      (await device.upload(...args)).failure?.code
    expect(await codeOf(path, [{ offset: 1, length: 3 }])).toBe('INVALID_ARGUMENT')
    expect(await codeOf(`${top}/new`, [{ offset: 0, length: 1 }])).toBe('INVALID_ARGUMENT')
    expect(await codeOf(path, Array(20).fill(randomBytes(MIB, 9)))).toBe('RESOURCE_EXHAUSTED')
    const error = new Error('the file has changed')
    async function* failing() {
      yield randomBytes(5 * MIB, 9)
      throw error
    }
    await expect(device.upload(path, failing())).rejects.toBe(error)
    expect(`${await device.read(path)}`).toBe('old')
    async function* overtaken() {
      yield randomBytes(5 * MIB, 9)
      await owner.make([file(path, 'theirs')])
    }
    // The node may not have noticed the end of the upload before, whose bytes count for the quota
    // until then.
    await peer.client.namespace.setQuota({ path: top, limitBytes: 16 * MIB })
    expect(await codeOf(path, overtaken())).toBe('ABORTED')
    expect(`${await device.read(path)}`).toBe('theirs')
  })

  test('rejects a body that is truncated inside a part', async () => {
    const head = Buffer.from(`01${'05'.padStart(16, '0')}${'0'.repeat(16)}`, 'hex')
    const { url, token } = peer.node.api
    for (const body of [head.subarray(0, 9), Buffer.concat([head, Buffer.from('four')])]) {
      const init = { method: 'PUT', headers: { authorization: `Bearer ${token}` }, body }
      expect(await (await fetch(`${url}/v1/sync/cut`, init)).text()).toContain('incomplete')
    }
    expect(await owner.stat('/cut')).toBeUndefined()
  })
})

describe('one undo reverts a pass', () => {
  const FIRST = [mkdir('/d'), file('/d/x', 'x'), file('/a', 'a'), file('/b', 'b'), link('/l', 'a')]
  const swap = (a: string, b: string) => [move(a, '/tmp'), move(b, a), move('/tmp', b)]
  const within = (top: string, edits: Edit[]) =>
    edits.map((each) => ({ ...each, path: top + each.path, ...(each.to && { to: top + each.to }) }))

  test.each<[string, Edit[]]>([
    ['puts, moves and removes', [remove('/b'), file('/a', 'new'), move('/d', '/e'), mkdir('/n')]],
    ['moves a file and edits it', [move('/a', '/c'), file('/c', 'new')]],
    ['edits a file twice and moves it', [file('/a', '1'), file('/a', '2'), move('/a', '/c')]],
    ['swaps names', [...swap('/a', '/b'), ...swap('/l', '/d')]],
    ['moves files into new folders', [mkdir('/n'), mkdir('/n/m'), move('/a', '/n/m/a')]],
    ['edits a file in a new folder', [mkdir('/n'), move('/a', '/n/a'), file('/n/a', 'new')]],
    ['empties a folder and removes it', [move('/d/x', '/x'), remove('/d')]],
    ['fills a folder and removes it', [move('/a', '/d/a'), file('/d/y', 'y'), remove('/d')]],
    ['swaps a file and a folder', [remove('/a'), mkdir('/a'), remove('/d'), file('/d', 'd')]],
    ['moves a file over another', [remove('/b'), move('/a', '/b'), file('/a', 'new')]],
    ['changes what it adds', [mkdir('/n'), file('/n/y', '1'), file('/n/y', '2'), remove('/n/y')]],
  ])('that %s', async (_, edits) => {
    const { top, device } = await start()
    await device.make(within(top, FIRST), 'first')
    const before = await device.tree(top)
    await device.make(within(top, edits), 'second')
    expect((await device.undo(top)).filter(({ error }) => error !== '')).toEqual([])
    expect(await device.tree(top)).toEqual(before)
  })

  test.each(
    Array.from({ length: Number(process.env.DPS_TEST_UNDO_SEEDS ?? 10) }, (_, at) => at + 1),
  )('of random changes (seed %i)', async (seed) => {
    const { top, device } = await start()
    await device.make(within(top, FIRST), 'first')
    const before = await device.tree(top)
    const random = seededRandom(seed)
    const one = <T>(items: T[]) => items[Math.floor(random() * items.length)]!
    const path = () => `${one(['', '', '/d', '/a', '/d/d'])}/${one([...'abdlx'])}`
    const made: string[] = []
    while (made.length < 8) {
      const at = path()
      const moved = move(at, path())
      const edit = one([
        mkdir(at),
        file(at, `${random()}`),
        link(at, `${random()}`),
        remove(at),
        moved,
        moved,
      ])
      const answer = await device.apply(within(top, [edit]), 'second')
      if (codes(answer)[0] === 'OK') made.push(`${edit.kind} ${at} ${edit.to ?? ''}`)
    }
    expect(
      (await device.undo(top)).filter(({ error }) => error !== ''),
      `${made}`,
    ).toEqual([])
    expect(await device.tree(top), `${made}`).toEqual(before)
    // Nothing of it is left for the next undo, which takes back the pass before.
    // A symlink that has come back has a new version, so that undo no longer knows it.
    await device.undo(top)
    expect(
      (await device.tree(top)).filter((line) => !line.includes(' symlink ')),
      `${made}`,
    ).toEqual([])
  })

  test('whose calls and uploads run concurrently', async () => {
    const { top, device } = await start()
    await device.make(within(top, FIRST), 'first')
    const before = await device.tree(top)
    const [{ change }] = await Promise.all([
      device.apply(within(top, [remove('/a'), move('/b', '/c'), mkdir('/n')]), 'second'),
      device.apply(within(top, [file('/d/x', 'new'), remove('/l')]), 'second'),
      device.upload(`${top}/large`, [randomBytes(MIB, 9)], 'second'),
    ])
    await device.undo(top, change)
    expect(await device.tree(top)).toEqual(before)
  })

  test("but not another caller's changes, even in the same pass", async () => {
    const { top, device, invite } = await start()
    const other = await invite()
    await other.make([file(`${top}/theirs`, 'theirs')], 'same')
    const before = await device.tree(top)
    await device.make([file(`${top}/mine`, 'mine')], 'same')
    await device.undo(top)
    expect(await device.tree(top)).toEqual(before)
  })

  test("but keeps someone else's edit between its own changes", async () => {
    const { top, device } = await start()
    await device.make([file(`${top}/a`, 'old')])
    await device.make([file(`${top}/a`, 'mine')], 'pass')
    await owner.make([file(`${top}/a`, 'theirs')])
    await device.make([move(`${top}/a`, `${top}/b`)], 'pass')
    await device.undo(top)
    expect(`${await device.read(`${top}/a`)}`).toBe('theirs')
  })

  test('but keeps a new folder with a file that can’t be moved back', async () => {
    const { top, device } = await start()
    await device.make([file(`${top}/a`, 'old')])
    await device.make(within(top, [mkdir('/n'), mkdir('/n/m')]), 'pass')
    const { change } = await device.apply([move(`${top}/a`, `${top}/n/m/a`)], 'pass')
    await owner.make([file(`${top}/a`, 'theirs')])
    const before = await device.tree(top)
    await device.undo(top, change)
    expect(await device.tree(top)).toEqual(before)
  })
})

test('every way of adding or changing an entry increases its version and those of its ancestors', async () => {
  const { top } = await start()
  const { namespace, versions, history, edit } = peer.client
  const [from, folder] = [`${top}/from`, `${top}/in/here`]
  await owner.make([mkdir(from), mkdir(`${top}/in`), mkdir(folder)])
  for (const name of ['f', 'l', 'd']) {
    const [source, path] = [`${from}/${name}`, `${folder}/${name}`]
    const made = { f: [file(source, 'f')], l: [link(source, 'f')] }[name]
    await owner.make(made ?? [mkdir(source), file(`${source}/x`, 'x')])
    const { height } = (await history.seal({})).block!
    const drop = () => namespace.removePath({ path, recursive: true })
    const ways: [string, () => Promise<unknown>, (() => Promise<unknown>)?][] = [
      ['copy', () => namespace.copy({ from: source, to: path, exactly: true })],
      ['attributes', () => namespace.setAttributes({ path, mode: 0o700 })],
      ['restore', () => versions.restore({ path }), drop],
      ['undo of a removal', () => owner.undo(top), drop],
      [
        'history restore',
        async () => history.restoreHistory({ height, path: source, target: path }),
        drop,
      ],
      ['move', () => namespace.move({ from: source, to: path, exactly: true }), drop],
      ['undo of a move', () => owner.undo(top), () => owner.make([move(path, source)])],
    ]
    if (name === 'f') {
      const replace = () => owner.make([file(path, `${Math.random()}`)])
      const writeInPlace = async () => {
        const { handle } = await edit.openWrite({ client: 'c', path })
        await edit.closeFile({ handle, ranges: [{ offset: 0, data: Uint8Array.of(1) }] })
      }
      ways.push(
        ['undo of an edit', () => owner.undo(top), replace],
        ['restore of a version', () => versions.restore({ path }), replace],
        ['write in place', writeInPlace],
        [
          'history restore in place',
          () => history.restoreHistory({ height, path: source, target: path }),
        ],
      )
    }
    for (const [way, change, prepare] of ways) {
      await prepare?.()
      const changedSince = (await owner.stat(top)).version
      await change()
      const pages = await collect(namespace.listPath({ path: folder, changedSince }))
      expect(
        pages.flatMap(({ entries }) => entries.map((each) => each.name)),
        way,
      ).toEqual([name])
      for (const each of [folder, `${top}/in`, top, '/'])
        expect((await owner.stat(each)).version, `${way}: ${each}`).toBeGreaterThan(changedSince)
    }
  }
})

describe('a position', () => {
  const positionOf = async ({ client }: LocalPeer) =>
    (await client.sync.checkFolder({ path: '/' })).position!
  const isInPast = async ({ client }: LocalPeer, seen: LogPosition) =>
    (await client.sync.checkFolder({ path: '/', seen })).isInPast
  const write = (node: LocalPeer, name: string, count = 1) =>
    deviceOf(node.client).make(Array.from({ length: count }, (_, i) => mkdir(`/${name}${i}`)))

  test('stays in the history across restarts, but not after a restore, however much the log grows', async () => {
    const first = await startPeer('restored')
    await write(first, 'early')
    const early = await positionOf(first)
    await first.node.stop()
    const backup = tempDir()
    cpSync(first.dataDir, backup, { recursive: true })
    const second = await startPeer('restored', {}, first.dataDir)
    await write(second, 'lost')
    const lost = await positionOf(second)
    expect([await isInPast(second, early), await isInPast(second, lost)]).toEqual([true, true])
    await second.node.stop()

    const restored = await startPeer('restored', {}, backup)
    expect(await isInPast(restored, lost)).toBe(false)
    await write(restored, 'other', 10)
    expect((await positionOf(restored)).index).toBeGreaterThan(lost.index)
    expect([await isInPast(restored, early), await isInPast(restored, lost)]).toEqual([true, false])
    // As if the backup was made while the node ran, and its epoch continued afterwards.
    expect(await isInPast(restored, { ...early, index: lost.index })).toBe(false)
    expect(await isInPast(restored, { ...early, clusterId: 'another' })).toBe(false)

    const change = { kind: 'file', path: '/late', parentId: 0, version: 0 } as const
    const aborted = { code: 'ABORTED' }
    const { client } = restored
    const request = { pass: 'p', seen: lost }
    await expect(client.sync.applyChanges({ ...request, changes: [change] })).rejects.toMatchObject(
      aborted,
    )
    const parts = Readable.from([randomBytes(MIB, 9)])
    await expect(client.uploadChange({ ...request, change }, parts)).rejects.toMatchObject(aborted)
    expect(await deviceOf(client).stat('/late')).toBeUndefined()
  })

  test('is in the history on every member and after elections, and an offline holder fails only its own files', async () => {
    const peers = await startPeers(3)
    const [a, b, c] = peers as [LocalPeer, LocalPeer, LocalPeer]
    const [device, away] = [deviceOf(b.client), deviceOf(c.client)]
    const bytes = randomBytes(6 * MIB, 4)
    await device.make([mkdir('/single'), mkdir('/coded')])
    await b.client.durability.applyPolicy({ path: '/single', policy: '1-copies' })
    await b.client.durability.applyPolicy({ path: '/coded', policy: '2+1' })
    await away.make([file('/single/a', 'only there'), file('/a', 'everywhere')])
    await away.upload('/single/large', [randomBytes(6 * MIB, 5)])
    for (const path of ['/large', '/coded/large']) {
      await away.upload(path, [bytes])
      const changed = Buffer.concat([Buffer.from(path), bytes])
      await device.upload(path, await deltaTo(changed, device, path))
      expect(sha256(await deviceOf(a.client).read(path))).toBe(sha256(changed))
    }
    const seen = await positionOf(a)
    await eventually('the leader is another one', () =>
      a.client.cluster.transfer({ peer: 'n1' }).then(
        () => true,
        () => false,
      ),
    )
    await write(a, 'later')
    expect((await positionOf(a)).epoch).not.toBe(seen.epoch)
    for (const each of peers) expect(await isInPast(each, seen)).toBe(true)

    await c.node.stop()
    const files = [await device.stat('/single/a'), await device.stat('/a')]
    expect(codes(await b.client.sync.readFiles({ files }))).toEqual(['UNAVAILABLE', 'OK'])
    const { failure } = await device.upload('/single/large', [{ offset: 0, length: 5 * MIB }])
    expect(failure?.code).toBe('FAILED_PRECONDITION')
  })
})
