// @module-tag full
/** Uploads by sync and `put` keep their progress, with a real node in this process. */
import { once } from 'node:events'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CallOptions } from '@connectrpc/connect'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  UPLOAD_HEARTBEAT_MS,
  UPLOAD_IDLE_TIMEOUT_MS,
  type UploadPart,
} from '../../src/api-protocol/index.js'
import { DpsError } from '../../src/base/index.js'
import { ApiClient, keptChunks } from '../../src/client/index.js'
import { sha256 } from '../../src/content/index.js'
import { Namespace } from '../../src/drive/index.js'
import { Sync } from '../../src/drive/namespace/sync.js'
import { Uploads } from '../../src/drive/namespace/uploads.js'
import { readConsistently } from '../../src/localfs/index.js'
import { ApiRemote, FolderDisk } from '../../src/sync/adapters/index.js'
import type { DiskStat } from '../../src/sync/engine/index.js'
import { Write, Writes } from '../../src/write/write.js'
import { cli } from '../cli/support.js'
import { CountingProxy } from '../support/counting-proxy.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { contentOf } from '../support/trees.js'
import { Drive } from './computer.js'

const film = randomBytes(40 * MIB, 1)
/**
 * A cut loses the chunk that was arriving, and what the node had not taken from its socket's
 * buffer.
 */
const LOST_BYTES_MAX = 2.5 * MIB
let peer: LocalPeer

beforeAll(async () => {
  peer = await startPeer('uploads')
})

async function tokenFor(path: string): Promise<{ token: string }> {
  const made = await cli(['token', 'create', '--path', path, '--json', '--data-dir', peer.dataDir])
  return JSON.parse(made.stdout)
}

describe('sync', () => {
  test('resumes a file after disconnects and restarts, even if it changed with the same size and timestamp', async () => {
    const drive = new Drive(peer)
    const a = await drive.computer('a')
    const line = await CountingProxy.to(peer.node.api.url)
    await a.connect({ node: { api: { ...peer.node.api, url: line.url } } } as LocalPeer)
    a.write({ film })
    fs.utimesSync(a.at('film'), 1000, 1000)
    line.cutSentEvery(10 * MIB, 3)
    for (let cut = 0; cut < 3; cut++) {
      await expect(a.sync()).rejects.toMatchObject({ reason: 'NODE_UNREACHABLE' })
      a.restart()
    }
    const changed = Buffer.from(film).fill(1, MIB, MIB + 10)
    a.write({ film: changed })
    fs.utimesSync(a.at('film'), 1000, 1000)
    await drive.expectEverywhere([a], { film: contentOf(changed) })
    expect(line.traffic.sent).toBeLessThan(film.length + 3 * LOST_BYTES_MAX + MIB)
  })

  /** A computer on which `change` runs before each read of a file. */
  async function changing(change: (path: string, reads: number) => void) {
    const drive = new Drive(peer)
    const state = { reads: 0, isOn: true }
    class Disk extends FolderDisk {
      override open(path: string) {
        const file = super.open(path)
        if (path !== 'log') return file
        const read = (offset: number, length: number) => {
          // Like a program that writes now and then, and not between any two system calls.
          if (state.isOn && length > 100) change(a.at(path), state.reads++)
          return file.read(offset, length)
        }
        return { ...file, read }
      }
    }
    const a = await drive.computer('a', { disk: (root) => new Disk(root) })
    const stored = async () =>
      Buffer.concat(await collect((await peer.client.downloadPath(`${drive.path}/log`)).body))
    return { drive, a, state, stored }
  }

  test.each([0.1, 6])(
    'a constantly growing %d MiB file arrives as a snapshot, and then only appended data is sent',
    async (mib) => {
      const { drive, a, state, stored } = await changing((path) => fs.appendFileSync(path, 'line'))
      a.write({ log: film.subarray(0, Math.floor(mib * MIB)) })
      let before = 0
      for (const sentBytesMax of [1.5 * mib * MIB + 50_000, 0.15 * MIB]) {
        expect(await a.sync()).toMatchObject({ problems: [] })
        const bytes = await stored()
        expect(bytes.length).toBeGreaterThan(before)
        expect(bytes.equals(fs.readFileSync(a.at('log')).subarray(0, bytes.length))).toBe(true)
        expect(a.traffic.sent).toBeLessThan(sentBytesMax)
        before = bytes.length
      }
      state.isOn = false
      await drive.expectEverywhere([a], { log: contentOf(fs.readFileSync(a.at('log'))) })
    },
  )

  test.each([0.1, 6])(
    'a %d MiB file that grows and is then rewritten at its original size arrives with its latest timestamp',
    async (mib) => {
      const [first, last] = [0, 1].map((at) => film.subarray(at, at + Math.floor(mib * MIB)))
      const lastTime = new Date('2020-01-01')
      const { drive, a } = await changing((path, reads) => {
        if (reads === 0) fs.appendFileSync(path, 'line')
        if (reads !== 1) return
        fs.writeFileSync(path, last!)
        fs.utimesSync(path, lastTime, lastTime)
      })
      a.write({ log: first! })
      await a.sync()
      const b = await drive.computer('b')
      await drive.expectEverywhere([a, b], { log: contentOf(last!) })
      expect(fs.statSync(b.at('log')).mtime).toEqual(lastTime)
    },
  )

  test('a file that never stops growing arrives after ten seconds, and sync then settles', async () => {
    const { a, stored } = await changing(() => {})
    a.write({ log: 'first' })
    const reports = []
    for (let pass = 0; pass < 6; pass++) {
      a.nowMs += 3_000
      fs.appendFileSync(a.at('log'), '.')
      fs.utimesSync(a.at('log'), new Date(a.nowMs), new Date(a.nowMs))
      reports.push(await a.pass())
    }
    expect(reports.map(({ changes }) => changes)).toEqual([0, 0, 0, 0, 1, 0])
    expect(reports.at(-1)).toMatchObject({ isSettling: false })
    expect(`${await stored()}`).toBe('first.....')
  })

  test('on a disk with coarse timestamps, a write just after a growing file was read is not missed', async () => {
    const coarse = (stat: DiskStat) => ({ ...stat, ctimeMs: stat.mtimeMs })
    class Disk extends FolderDisk {
      override stat(path: string) {
        const stat = super.stat(path)
        return stat && coarse(stat)
      }
      override open(path: string) {
        const file = super.open(path)
        return { ...file, stat: () => coarse(file.stat()) }
      }
    }
    const drive = new Drive(peer)
    const a = await drive.computer('a', { disk: (root) => new Disk(root) })
    const record = (sound: string) => {
      a.write({ sound })
      const seconds = Math.floor(a.nowMs / 1000)
      fs.utimesSync(a.at('sound'), seconds, seconds)
    }
    for (let length = 1; length <= 5; length++) {
      a.nowMs += 3_000
      record('?'.padEnd(length, '~'))
      await a.pass()
    }
    expect(await drive.tree()).toEqual({ sound: '?~~~~' })
    // A recorder ends with the header.
    record('5~~~~')
    await drive.expectEverywhere([a], { sound: '5~~~~' })
  })

  test.each(['new', 'synced'])(
    'a %s file sent before it settled is reread, because an edit may have kept its timestamps',
    async (was) => {
      const drive = new Drive(peer)
      let tickMs = 1000
      const coarse = <T extends object | undefined>(stat: T) =>
        stat && { ...stat, mtimeMs: tickMs, ctimeMs: tickMs }
      class Disk extends FolderDisk {
        override stat(path: string) {
          return path === 'log' ? coarse(super.stat(path)) : super.stat(path)
        }
        override open(path: string) {
          const file = super.open(path)
          return path === 'log' ? { ...file, stat: () => coarse(file.stat()) } : file
        }
      }
      const a = await drive.computer('a', { disk: (root) => new Disk(root) })
      a.write({ log: 'first' })
      if (was === 'synced') await a.sync()
      let changes = 0
      for (let pass = 0; pass < 5; pass++) {
        a.nowMs += 3_000
        tickMs = a.nowMs
        fs.appendFileSync(a.at('log'), '.')
        changes += (await a.pass()).changes
      }
      expect(changes).toBe(1)
      fs.writeFileSync(a.at('log'), 'FIRST', { flag: 'r+' })
      a.nowMs += 3_000
      await drive.expectEverywhere([a], { log: 'FIRST.....' })
    },
  )

  test('waits for the chunks of the replaced version as long as they keep arriving', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const bytes = film.subarray(0, 1000)
    const sentAfter = async (pauseMs: number) => {
      async function* listChunks(_: unknown, { signal, timeoutMs = Infinity }: CallOptions) {
        for (let page = 1; page <= 3; page++) {
          vi.advanceTimersByTime(pauseMs)
          signal?.throwIfAborted()
          if (page * pauseMs > timeoutMs) throw new DpsError('DEADLINE_EXCEEDED', 'too late')
          yield { cid: '', digests: sha256(bytes), sizes: [bytes.length] }
        }
      }
      let sent: UploadPart[] = []
      const uploadChange = async (_: unknown, parts: AsyncIterable<UploadPart>) => {
        sent = await collect(parts)
        return { outcomes: [], position: {} }
      }
      const client = { sync: { listChunks, listDraft: () => [] }, uploadChange }
      const file = { path: 'film', id: 1, version: 1 }
      await new ApiRemote(client as never, '/').upload(
        { ...file, kind: 'file', parentId: 0 },
        { pieces: [bytes], sizeBytes: bytes.length, replaced: file },
        {} as never,
      )
      return sent
    }
    expect(await sentAfter(20_000)).toEqual([{ offset: 0, length: bytes.length }])
    expect(await sentAfter(40_000)).toEqual([bytes])
  })

  test('data appended to a file after it becomes ignored is not uploaded', async () => {
    const { drive, a } = await changing((path, reads) => {
      if (reads !== 1) return
      fs.writeFileSync(join(path, '../.dpsignore'), 'log')
      fs.appendFileSync(path, 'secret')
    })
    a.write({ log: film.subarray(0, 4 * MIB) })
    await a.sync()
    await expect(drive.stat('log')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test.each([2, 5, 9, 14, 19])(
    'a growing file that is rewritten at read %i never arrives torn',
    async (at) => {
      const [old, other] = [film.subarray(0, 4 * MIB), film.subarray(4 * MIB, 9 * MIB)]
      const { drive, a } = await changing((path, reads) => {
        if (reads === at) fs.writeFileSync(path, other)
        else if (reads === 1) fs.appendFileSync(path, 'line')
      })
      a.write({ log: old })
      await a.sync()
      await a.sync()
      const versions = [await drive.stat('log'), ...(await drive.pastVersions('log'))]
      for (const { cid } of versions) {
        const bytes = Buffer.concat(await collect((await peer.client.download(cid)).body))
        const whole = [Buffer.concat([old, Buffer.from('line')]), other]
        expect(whole.map(contentOf)).toContain(contentOf(bytes))
      }
    },
  )
})

describe('put', () => {
  async function remote(folder: string) {
    await peer.client.namespace.mkdir({ path: folder, parents: true })
    const [line, cwd] = [await CountingProxy.to(peer.node.api.url), tempDir()]
    const { token } = await tokenFor(folder)
    fs.writeFileSync(join(cwd, 'film'), film)
    const env = { DPS_NODE: line.url, DPS_TOKEN: token }
    /** @param stopBytes after so many, the user presses Ctrl-C */
    const put = (stopBytes?: number) =>
      cli(['put', '-q', 'film', folder], {
        cwd,
        env,
        onStart: (signal) => stopBytes && line.cutSentEvery(stopBytes, 1, () => signal('SIGINT')),
      })
    return { line, cwd, put }
  }

  test('retries and reports each disconnect, and sends nothing when run again', async () => {
    const { line, cwd, put } = await remote('/cut')
    line.cutSentEvery(10 * MIB, 3)
    const { code, stdout, stderr } = await put()
    expect(stderr).toContain('retrying for up to 10 minutes')
    expect(code).toBe(0)
    expect(line.traffic.sent).toBeLessThan(film.length + 3 * LOST_BYTES_MAX)
    const plain = await cli(['put', '-q', 'film', '/plain', '--data-dir', peer.dataDir], { cwd })
    expect(stdout).toBe(plain.stdout)
    line.traffic.sent = 0
    expect(await put()).toMatchObject({ code: 0, stdout })
    expect(line.traffic.sent).toBeLessThan(50_000)
  })

  test('resumes after Ctrl-C, but not for another caller', async () => {
    const [first, second] = [await remote('/shared'), await remote('/shared')]
    const listing = vi.spyOn(Uploads.prototype, 'listDraft')
    await first.put(30 * MIB)
    const draft = { path: '/shared/film', name: listing.mock.calls[0]![1].draft!.name }
    const other = new ApiClient({ url: second.line.url, token: (await tokenFor('/shared')).token })
    cleanUp(() => other.close())
    for (const client of [other, peer.client])
      expect(await keptChunks(client, draft, {})).toEqual({ token: '', indexes: new Map() })
    first.line.traffic.sent = 0
    expect(await first.put()).toMatchObject({ code: 0 })
    // The buffers of the sockets are lost too.
    expect(first.line.traffic.sent).toBeLessThan(30 * MIB)
  })

  describe.each(['local', 'remote'])('by a %s command whose response is lost', (where) => {
    /** Puts a folder, and cuts the line when the node reports the entry `at`. */
    async function putCut(name: string, at: string, meanwhile: (top: string) => Promise<unknown>) {
      const [top, cwd] = [`/${where}-${name}`, tempDir()]
      await peer.client.namespace.mkdir({ path: `${top}/sub`, parents: true })
      for (const old of ['old', 'sub/z']) await write(`${top}/${old}`, 'old')
      fs.mkdirSync(join(cwd, 'sub'))
      for (const file of ['a', 'b', 'old', 'sub/z']) fs.writeFileSync(join(cwd, file), 'mine')
      fs.symlinkSync('mine', join(cwd, 'link'))
      const [{ putPath }, { put }] = [Namespace.prototype, Sync.prototype]
      const local = vi.spyOn(Namespace.prototype, 'putPath')
      const batches = vi.spyOn(Sync.prototype, 'put')
      const large = vi.spyOn(Write.prototype, 'beginFile')
      const small = vi.spyOn(Writes.prototype, 'putSmall')
      onTestFinished(() => void [local, batches, large, small].map((each) => each.mockRestore()))
      async function cut(): Promise<never> {
        for (const each of [local, batches]) each.mockRestore()
        await meanwhile(top)
        for (const each of [large, small]) each.mockClear()
        throw new DpsError('UNAVAILABLE', 'the line is cut', { reason: 'NODE_UNREACHABLE' })
      }
      async function* events(all: AsyncIterable<{ path?: string }>) {
        let isCut = false
        for await (const event of all) {
          isCut ||= event.path === `${top}/${at}`
          if (!isCut) yield event
        }
        if (isCut) await cut()
      }
      if (where === 'local')
        local.mockImplementation(function (this: Namespace, ...call) {
          return events(putPath.apply(this, call) as never) as never
        })
      batches.mockImplementation(async function (this: Sync, ...call) {
        const result = await put.apply(this, call)
        const paths = result.outcomes.map((each) => 'added' in each && each.added.path)
        return paths.includes(`${top}/${at}`) ? await cut() : result
      })
      const env = { DPS_NODE: peer.node.api.url, DPS_TOKEN: (await tokenFor(top)).token }
      const words = ['put', '-r', cwd, top]
      const ran = await (where === 'local'
        ? cli([...words, '--data-dir', peer.dataDir])
        : cli(words, { env }))
      expect(ran.stderr).toContain('retrying')
      const text = async (name: string) =>
        `${Buffer.concat(await collect((await peer.client.downloadPath(`${top}/${name}`)).body))}`
      const again = small.mock.calls.filter(
        ([{ item, blocks }]) => blocks && item.place.names.join('/').endsWith(at),
      )
      return { ...ran, top, text, reads: large.mock.calls.length + again.length }
    }
    const write = (path: string, text: string) => peer.client.put({ text }, path)

    test('finishes, and stores no file twice', async () => {
      const { code, stdout, top, text, reads } = await putCut('alone', 'sub/z', async () => {})
      expect({ code, reads }).toEqual({ code: 0, reads: 0 })
      expect(stdout).toContain(`${top}/sub/z`)
      expect(await text('old')).toBe('mine')
    })

    test('keeps newer files, even in a folder that was moved there', async () => {
      await peer.client.namespace.mkdir({ path: `/${where}-other` })
      await write(`/${where}-other/z`, 'moved')
      const { code, stderr, text } = await putCut('newer', 'a', async (top) => {
        await write(`${top}/a`, 'ours')
        await peer.client.namespace.move({ from: `${top}/sub`, to: `${top}/aside` })
        await peer.client.namespace.move({ from: `/${where}-other`, to: `${top}/sub` })
      })
      expect(stderr).toContain('/a has changed since this upload started')
      expect(code).not.toBe(0)
      const texts = await Promise.all(['a', 'b', 'old', 'sub/z'].map(text))
      expect(texts).toEqual(['ours', 'mine', 'mine', 'moved'])
    })

    test('keeps a file that has replaced its symlink', async () => {
      const { text } = await putCut('link', 'link', (top) => write(`${top}/link`, 'ours'))
      expect(await text('link')).toBe('ours')
    })
  })

  test('retries a limited number of times if its draft has changed since it was listed', async () => {
    const { cwd, put } = await remote('/gone')
    fs.writeFileSync(join(cwd, 'film'), 'short')
    const gone = new DpsError('UNAVAILABLE', 'it has changed', { reason: 'CONTENT_GONE' })
    const receiving = vi.spyOn(Uploads.prototype, 'receive').mockRejectedValueOnce(gone)
    onTestFinished(() => receiving.mockRestore())
    expect(await put()).toMatchObject({ code: 0 })
    receiving.mockClear().mockRejectedValue(gone)
    expect((await put()).stderr).toContain('it has changed')
    expect(receiving).toHaveBeenCalledTimes(3)
  })

  test('reads a growing file, and rejects one that is rewritten', async () => {
    const path = join(tempDir(), 'file')
    const read = async (change: () => void) => {
      fs.writeFileSync(path, film.subarray(0, 2 * MIB))
      const pieces: Uint8Array[] = []
      for await (const piece of readConsistently(path)) if (pieces.push(piece) === 1) change()
      return contentOf(Buffer.concat(pieces))
    }
    const grown = await read(() => fs.appendFileSync(path, 'more'))
    expect(grown).toBe(contentOf(fs.readFileSync(path)))
    await expect(read(() => fs.writeFileSync(path, film.subarray(1, 3 * MIB)))).rejects.toThrow(
      'changed while it was being read',
    )
  })
})

test('an upload continues while both sides are alive, and times out a minute after the node last responded', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  onTestFinished(() => void vi.useRealTimers())
  const line = await CountingProxy.to(peer.node.api.url)
  const client = new ApiClient({ ...peer.node.api, url: line.url })
  cleanUp(() => client.close())
  async function* waiting() {
    yield Buffer.from('first')
    await new Promise(() => {})
  }
  const receiving = vi.spyOn(Uploads.prototype, 'receive')
  let failure: unknown
  const putting = collect(client.putParts(waiting(), '/slow', { draft: '', sizeBytes: 9 })).catch(
    (error) => (failure = error),
  )
  await eventually('both sides have begun', () => receiving.mock.calls.length > 0)
  const beats = UPLOAD_IDLE_TIMEOUT_MS / UPLOAD_HEARTBEAT_MS + 1
  for (let beat = 0; beat < 2 * beats; beat++) {
    const { sent, received } = line.traffic
    vi.advanceTimersByTime(UPLOAD_HEARTBEAT_MS)
    await eventually(
      'both beats',
      () => line.traffic.sent > sent && line.traffic.received > received,
    )
  }
  expect(failure).toBeUndefined()
  // Nothing can arrive within one turn of the event loop.
  vi.advanceTimersByTime(beats * UPLOAD_HEARTBEAT_MS)
  expect(await putting).toMatchObject({ reason: 'NODE_UNREACHABLE' })
})

test('listing a draft may be slow, and times out a minute after the node last responded', async () => {
  const line = await CountingProxy.to(peer.node.api.url)
  const client = new ApiClient({ ...peer.node.api, url: line.url })
  cleanUp(() => client.close())
  const slow = new AbortController()
  const listing = vi.spyOn(Uploads.prototype, 'listDraft').mockClear()
  listing.mockReturnValue(once(slow.signal, 'abort').then(() => ({ token: '', chunks: [] })))
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => {
    vi.useRealTimers()
    listing.mockRestore()
    slow.abort()
  })
  let [pages, failure]: [number, unknown] = [0, undefined]
  async function* listDraft(...call: Parameters<typeof client.sync.listDraft>) {
    for await (const page of client.sync.listDraft(...call)) {
      yield page
      pages++
    }
  }
  const asking = keptChunks(
    { sync: { listDraft } } as never,
    { path: '/slow', name: '' },
    {},
  ).catch((error) => (failure = error))
  while (listing.mock.calls.length === 0) await nextTurn()
  for (let beat = 1; beat <= UPLOAD_IDLE_TIMEOUT_MS / UPLOAD_HEARTBEAT_MS + 1; beat++) {
    vi.advanceTimersByTime(UPLOAD_HEARTBEAT_MS)
    while (pages < beat && failure === undefined) await nextTurn()
  }
  expect(failure).toBeUndefined()
  vi.advanceTimersByTime(UPLOAD_IDLE_TIMEOUT_MS)
  expect(await asking).toMatchObject({ reason: 'NODE_UNREACHABLE' })
})
