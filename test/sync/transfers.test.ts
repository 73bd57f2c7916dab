// @module-tag full
/** Large files keep their progress, and let small changes pass. On a real disk with a real node. */
import * as fs from 'node:fs'
import { afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { delay, raceSignal } from '../../src/base/index.js'
import { ApiRemote, FolderDisk } from '../../src/sync/adapters/index.js'
import { BatchSize } from '../../src/sync/engine/batch-size.js'
import { LocalTrash } from '../../src/sync/pairs/local-trash.js'
import { SyncTree } from '../../src/sync/plan/index.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { eventually } from '../support/temp.js'
import { contentOf } from '../support/trees.js'
import { type Computer, Drive, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('transfers')
})
afterEach(() => void vi.restoreAllMocks())

const partsOf = (computer: Computer) =>
  fs.readdirSync(computer.at('.dps-sync/incoming')).map((name) => `.dps-sync/incoming/${name}`)

/**
 * Begins a pass that looks at both sides again and again, each time a second later. It is stopped
 * after the test.
 */
function livePass(computer: Computer) {
  const stopping = new AbortController()
  let count = 0
  const nextRescan = async ({ signal }: { signal: AbortSignal }) => {
    await delay(20, { signal })
    computer.nowMs += 1_000
    count++
    return { isFull: true }
  }
  const pass = computer.pass({ nextRescan, signal: stopping.signal })
  const ended = pass.catch(() => {})
  onTestFinished(async () => {
    stopping.abort()
    await ended
  })
  const looks = (more: number) => {
    const wanted = count + more
    return eventually(`${more} looks`, () => count >= wanted)
  }
  return { pass, looks }
}

describe('a download that is interrupted', () => {
  const film = randomBytes(20 * MIB, 1)

  async function halfDownloaded() {
    const drive = new Drive(peer)
    await drive.put({ film: film.subarray(0, 4 * MIB) })
    const a = await drive.computer('a')
    a.line.cutEvery(2 * MIB, 1)
    await expect(a.pass()).rejects.toMatchObject({ reason: 'NODE_UNREACHABLE' })
    expect(partsOf(a)).toHaveLength(1)
    return { drive, a, part: a.at(partsOf(a)[0]!) }
  }

  test('ten times, with restarts, completes with at most 20 percent overhead', async () => {
    const drive = new Drive(peer)
    await drive.put({ film })
    const a = await drive.computer('a')
    a.line.cutEvery(1.8 * MIB, 10)
    for (let cut = 0; cut < 10; cut++) {
      await expect(a.pass()).rejects.toMatchObject({ reason: 'NODE_UNREACHABLE' })
      a.restart()
    }
    await a.pass()
    expect([a.tree(), partsOf(a)]).toEqual([{ film: contentOf(film) }, []])
    expect(a.traffic.received).toBeLessThan(1.2 * film.length)
  })

  test('reuses its partial file only up to the first corruption', async () => {
    const { a, part } = await halfDownloaded()
    fs.writeFileSync(part, fs.readFileSync(part).fill(0, MIB, MIB + 1))
    expect(await a.sync()).toMatchObject({ problems: [], changes: 1 })
    expect(a.tree()).toEqual({ film: contentOf(film.subarray(0, 4 * MIB)) })
    expect(a.traffic.received).toBeLessThan(3.1 * MIB)
  })

  test.each(['overwritten', 'replaced'])(
    'is not installed if its partial file was %s mid-transfer',
    async (how) => {
      const { a, part } = await halfDownloaded()
      const { download } = ApiRemote.prototype
      vi.spyOn(ApiRemote.prototype, 'download').mockImplementationOnce(async function (
        this: ApiRemote,
        ...args
      ) {
        const rest = await download.apply(this, args)
        return (async function* () {
          if (how === 'replaced') fs.rmSync(part)
          const other = Buffer.alloc(how === 'replaced' ? 4 * MIB : 9)
          fs.writeFileSync(part, other, { flag: how === 'replaced' ? 'w' : 'r+' })
          fs.utimesSync(part, 1, 1)
          yield* rest
        })()
      })
      expect(await a.sync()).toMatchObject({ problems: [] })
      expect(a.tree()).toEqual({ film: contentOf(film.subarray(0, 4 * MIB)) })
    },
  )

  test('never mixes its partial file with a later version', async () => {
    const { drive, a } = await halfDownloaded()
    const later = film.subarray(5 * MIB, 6 * MIB)
    await drive.put({ film: later })
    expect(await a.sync()).toMatchObject({ problems: [], changes: 1 })
    expect([a.tree(), partsOf(a)]).toEqual([{ film: contentOf(later) }, []])
  })

  test('discards its partial file when the file is no longer needed', async () => {
    const { a } = await halfDownloaded()
    await a.set({ ignore: ['film'] })
    await a.sync()
    expect([a.tree(), partsOf(a)]).toEqual([{}, []])
  })
})

describe.each(['upload', 'download'] as const)('while a large %s runs', (direction) => {
  const film = randomBytes(3 * MIB, 2)

  /** Begins a pass whose first transfer stands still until `release`, or until it is broken off. */
  async function travelling(files: Record<string, string>) {
    const { drive, a } = await syncedPair(peer, { ...files, 'in/': '' })
    let [release, isHeld] = [() => {}, false]
    const released = new Promise<void>((resolve) => {
      release = resolve
    })
    const original = ApiRemote.prototype[direction] as (...args: unknown[]) => never
    const calls = vi.spyOn(ApiRemote.prototype, direction)
    calls.mockImplementationOnce(async function (this: ApiRemote, ...args: unknown[]) {
      isHeld = true
      await raceSignal(released, (args.at(-1) as { signal: AbortSignal }).signal)
      return original.apply(this, args)
    } as never)
    if (direction === 'upload') a.write({ 'in/film': film })
    else await drive.put({ 'in/film': film })
    const { pass } = livePass(a)
    await eventually('the transfer has begun', () => isHeld)
    return { drive, a, pass, release, calls }
  }

  test('edits, renames and removals on both sides overtake it, and it continues undisturbed', async () => {
    const names = ['edited', 'renamed', 'removed'].flatMap((name) => [name, `${name} there`])
    const files = Object.fromEntries(names.map((name) => [`in/${name}`, name]))
    const { drive, a, pass, release, calls } = await travelling(files)
    const photo = randomBytes(600 * KIB, 3)
    a.write({ 'in/edited': 'new', photo })
    a.move('in/renamed', 'here')
    a.remove('in/removed')
    const { namespace } = peer.client
    await drive.put({ 'in/edited there': 'new there' })
    await namespace.move({ from: `${drive.path}/in/renamed there`, to: `${drive.path}/there` })
    await namespace.removePath({ path: `${drive.path}/in/removed there` })
    const small = {
      'in/edited': 'new',
      'in/edited there': 'new there',
      here: 'renamed',
      there: 'renamed there',
      photo: contentOf(photo),
    }
    const receiver = async () => (direction === 'upload' ? await drive.tree() : a.tree())
    await expect.poll(receiver).toEqual(small)
    release()
    await pass
    await drive.expectEverywhere([a], { ...small, 'in/film': contentOf(film) })
    expect(calls).toHaveBeenCalledTimes(direction === 'upload' ? 2 : 1)
  })

  test.each(['here', 'in the drive'])('its folder can be renamed %s', async (where) => {
    const { drive, a, pass } = await travelling({ 'in/note': 'note' })
    if (where === 'here') a.move('in', 'out')
    else await peer.client.namespace.move({ from: `${drive.path}/in`, to: `${drive.path}/out` })
    await pass
    await drive.expectEverywhere([a], { 'out/note': 'note', 'out/film': contentOf(film) })
  })
})

test.each(['removed', 'moved'])(
  'a new file that is %s in the drive before its upload response arrives is not treated as synced',
  async (how) => {
    const { drive, a } = await syncedPair(peer, { 'in/note': 'note' })
    const film = randomBytes(600 * KIB, 4)
    const { upload } = ApiRemote.prototype
    const late = async function (this: ApiRemote, ...args: Parameters<typeof upload>) {
      const { namespace } = peer.client
      const from = `${drive.path}/in/film`
      // No scan may see the file at its first place.
      const answering = upload.apply(this, args).then(async (answer) => {
        if (how === 'removed') await namespace.removePath({ path: from })
        else await namespace.move({ from, to: `${drive.path}/taken` })
        return answer
      })
      const { check } = ApiRemote.prototype
      vi.spyOn(ApiRemote.prototype, 'check').mockImplementationOnce(async (...request) => {
        await answering
        return await check.apply(this, request)
      })
      await answering
      await looks(2)
      return await answering
    }
    vi.spyOn(ApiRemote.prototype, 'upload').mockImplementationOnce(late)
    a.write({ 'in/film': film })
    const { pass, looks } = livePass(a)
    await pass
    await a.sync()
    expect(a.tree()).toEqual(await drive.tree())
    const taken = how === 'moved' && { taken: contentOf(film) }
    await drive.expectEverywhere([a], { 'in/note': 'note', 'in/film': contentOf(film), ...taken })
  },
)

/** Passes each piece that is read of the file `film` through `change`. */
function onRead(change: (bytes: Uint8Array) => Promise<Uint8Array>): void {
  const { open } = FolderDisk.prototype
  vi.spyOn(FolderDisk.prototype, 'open').mockImplementation(function (this: FolderDisk, path) {
    const file = open.call(this, path)
    if (path !== 'film') return file
    return { ...file, read: async (...range) => change(await file.read(...range)) }
  })
}

describe('while a very large file is hashed', () => {
  const photo = randomBytes(600 * KIB, 5)

  /** Gives `film` so many bytes, which are read so slowly, that no test waits for its hash. */
  function enlarge(computer: Computer): void {
    fs.truncateSync(computer.at('film'), 8192 * MIB)
    onRead((bytes) => delay(100).then(() => bytes))
  }

  test('an edit to another large file overtakes it', async () => {
    const { drive, a } = await syncedPair(peer, { film: 'film', photo: 'photo' })
    enlarge(a)
    a.write({ photo })
    livePass(a)
    await expect.poll(() => drive.tree()).toEqual({ film: 'film', photo: contentOf(photo) })
  })

  test('nothing is removed if it may come from a backup', async () => {
    const { drive, a } = await syncedPair(peer, { film: 'first' })
    const firstMs = Math.floor(fs.statSync(a.at('film')).mtimeMs)
    a.write({ film: 'second', later: 'later' })
    fs.utimesSync(a.at('film'), 2000, 2000)
    await a.sync()
    enlarge(a)
    fs.utimesSync(a.at('film'), 2000, (firstMs + 0.5) / 1000)
    a.remove('later')
    await livePass(a).looks(6)
    expect(await drive.tree()).toEqual({ film: 'second', later: 'later' })
  })

  test('nothing is replaced if it may complete a mass change', async () => {
    const files = (text: string) =>
      Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`${at}`, text]))
    const { drive, a } = await syncedPair(peer, { film: 'film', ...files('good') })
    enlarge(a)
    a.write(files('encrypted'))
    await livePass(a).looks(2)
    expect(await drive.tree()).toEqual({ film: 'film', ...files('good') })
  })
})

test.each(['download', 'repair'])(
  'a large %s that finds different local content waits its turn to change the tree',
  async (kind) => {
    const { drive, a } = await syncedPair(peer, { film: randomBytes(600 * KIB, 6) })
    if (kind === 'download') await drive.put({ film: randomBytes(600 * KIB, 7) })
    else {
      const { id, version, sizeBytes } = await drive.stat('film')
      const lost = [{ id, version, sizeBytes, content: undefined }]
      vi.spyOn(ApiRemote.prototype, 'lost').mockResolvedValue(lost)
    }
    const setBase = vi.spyOn(SyncTree.prototype, 'setBase')
    const { check } = ApiRemote.prototype
    let changesInScan: number | undefined
    const scanning = (resume: () => void) =>
      async function (this: ApiRemote, ...args: Parameters<typeof check>) {
        setBase.mockClear()
        resume()
        await delay(100)
        changesInScan ??= setBase.mock.calls.length
        return await check.apply(this, args)
      }
    let inScan: Promise<void> | undefined
    onRead(async (bytes) => {
      inScan ??= new Promise((resolve) => {
        vi.spyOn(ApiRemote.prototype, 'check').mockImplementationOnce(scanning(resolve))
      })
      await inScan
      // The file that takes its name is sound. Otherwise each look would find another conflict.
      return fs.existsSync(a.at(a.copyOf('film'))) ? bytes : bytes.fill(0, 0, 10)
    })
    await livePass(a).pass
    expect(changesInScan).toBe(0)
    expect(Object.keys(a.tree())).toContain(a.copyOf('film'))
  },
)

describe('on a nearly full disk, during a 4 MiB download that has received 3 MiB', () => {
  async function downloading() {
    const { drive, a } = await syncedPair(peer, { note: 'note' })
    const film = randomBytes(4 * MIB, 8)
    await drive.put({ film })
    const usedBytes = () =>
      [...partsOf(a), ...a.disk.names('')].reduce((sum, at) => sum + a.disk.stat(at)!.sizeBytes, 0)
    // 16 MiB stay free, and 700 KiB are left for other files.
    vi.spyOn(a.disk, 'freeBytes').mockImplementation(() => 20 * MIB + 700 * KIB - usedBytes())
    vi.spyOn(ApiRemote.prototype, 'download').mockImplementationOnce(async (_, __, { signal }) =>
      (async function* () {
        yield film.subarray(0, 3 * MIB)
        await raceSignal(new Promise(() => {}), signal)
      })(),
    )
    const { looks } = livePass(a)
    await eventually('3 MiB have arrived', () => usedBytes() > 3 * MIB)
    return { drive, a, looks }
  }

  test('another large file that fits arrives', async () => {
    const { drive, a } = await downloading()
    await drive.put({ photo: randomBytes(600 * KIB, 9) })
    await expect.poll(() => a.disk.names('')).toContain('photo')
  })

  test("small files don't use the space that it needs", async () => {
    const { drive, a, looks } = await downloading()
    await drive.put({ first: randomBytes(400 * KIB, 10) })
    await expect.poll(() => a.disk.names('')).toContain('first')
    await drive.put({ second: randomBytes(400 * KIB, 11) })
    await looks(3)
    expect(a.disk.names('')).not.toContain('second')
  })
})

test('a download that is too large for the disk does not block small files', async () => {
  const { drive, a } = await syncedPair(peer, { note: 'note' })
  await drive.put({ film: randomBytes(MIB, 12), small: 'small' })
  vi.spyOn(a.disk, 'freeBytes').mockReturnValue(16.5 * MIB)
  // It may have to ask the drive.
  vi.spyOn(LocalTrash.prototype, 'freeUpSpace').mockImplementation(() => delay(20))
  expect(await a.sync()).toMatchObject({ problems: [{ path: 'film' }] })
  expect(a.tree()).toEqual({ note: 'note', small: 'small' })
})

test('batches adapt to the link speed, even if interrupted, and ignore a slow response to a tiny batch', async () => {
  let nowMs = 0
  const size = new BatchSize(2 * MIB, { monotonicMs: () => nowMs })
  const send = (sizeBytes: number, ms: number, isCut = false) =>
    size
      .measure(sizeBytes, async () => {
        nowMs += ms
        if (isCut) throw new Error('cut')
      })
      .catch(() => {})
      .then(() => size.bytes / KIB)
  expect(await send(512 * KIB, 10)).toBe(2048)
  expect(await send(100, 10_000)).toBe(2048)
  expect(await send(2 * MIB, 16_000, true)).toBe(128)
  expect(await send(128 * KIB, 1, true)).toBe(128)
  expect(await send(128 * KIB, 60_000)).toBe(32)
  expect(await send(32 * KIB, 100)).toBe(320)
})
