// @module-tag slow
/** Damages the files of a closed log, opens it again, and checks the recovered entries. */
import {
  cpSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { LevelLogStore, type LogContents } from '../../src/raft/index.js'
import { BOOT, commands, metaAt, plain } from '../support/log-store-suite.js'
import { tempDir } from '../support/temp.js'

/**
 * Number of bytes to damage in each file. A very high number tests every byte, which takes minutes.
 */
const FLIPS = Number(process.env.DPS_TEST_FLIPS ?? 60)
const TIMEOUT_MS = 60_000 + FLIPS * 100

/** A copy of the files as a power failure would leave them now. `path` is `…/raft/log`. */
function imageOf(path: string): string {
  const image = tempDir()
  cpSync(dirname(path), image, { recursive: true })
  return image
}

/**
 * A log with tables, a compacted beginning, replaced entries, votes, and a log file that was not
 * closed.
 */
async function makeImage(
  endsWith: 'entries' | 'vote',
): Promise<{ image: string; whole: LogContents }> {
  const path = join(tempDir(), 'raft', 'log')
  const open = async () => {
    const store = new LevelLogStore({}, { path })
    return { store, contents: await store.open(BOOT) }
  }
  let { store } = await open()
  await store.save({
    hardState: { term: 1, vote: 'a:1', commit: 0 },
    entries: commands(1, 4, 1),
    sync: true,
  })
  for (let i = 5; i < 15; i++) await store.save({ entries: commands(i, i, 1), sync: true })
  await store.close()
  ;({ store } = await open())
  const hardState = { term: 3, vote: 'c:1', commit: 12 }
  await store.save({ hardState, entries: commands(13, 20, 3), sync: true })
  await store.compact(metaAt(8, 1), 6)
  await store.close()
  ;({ store } = await open())
  await store.save({ entries: commands(21, 24, 3), sync: true })
  await store.save({ hardState: { term: 4, vote: 'b:1', commit: 20 }, entries: [], sync: true })
  await store.save({ entries: commands(25, 26, 4), sync: true })
  if (endsWith === 'vote') {
    await store.save({ hardState: { term: 5, vote: 'c:1', commit: 26 }, entries: [], sync: true })
  } else {
    for (let i = 27; i < 40; i++) await store.save({ entries: commands(i, i, 4), sync: true })
  }
  const image = imageOf(path)
  await store.close()
  ;({ store } = await open())
  await store.close()
  const last = await open()
  await last.store.close()
  return { image, whole: last.contents }
}

type Change = (bytes: Buffer) => Buffer | undefined

/** Opens a copy of the image in which one file was changed or deleted. */
async function openChanged(image: string, file: string, change: Change) {
  const copy = tempDir()
  cpSync(image, copy, { recursive: true })
  const changed = change(readFileSync(join(copy, file)))
  if (changed === undefined) rmSync(join(copy, file))
  else writeFileSync(join(copy, file), changed)
  const path = join(copy, 'log')
  const store = new LevelLogStore({}, { path })
  try {
    const contents = await store.open(BOOT)
    await store.close()
    const second = new LevelLogStore({}, { path })
    const again = await second.open(BOOT)
    await second.close()
    expect({ ...again, entries: plain(again.entries) }).toEqual({
      ...contents,
      entries: plain(contents.entries),
    })
    return contents
  } catch (error) {
    if (!(error instanceof DpsError)) throw error
    return error
  } finally {
    rmSync(copy, { recursive: true, force: true })
  }
}

/**
 * Checks that everything found is correct. @returns whether it is complete, reported as damaged, or
 * too short
 */
function judge(found: LogContents | DpsError, whole: LogContents): 'whole' | 'corrupt' | 'short' {
  if (found instanceof DpsError) throw found
  const { term, vote } = whole.hardState
  expect(found.hardState).toMatchObject({ term, vote })
  const known = new Map(plain(whole.entries).map((entry, i) => [whole.entries[i]!.index, entry]))
  const entries = plain(found.entries)
  for (const [i, { index }] of found.entries.entries()) expect(entries[i]).toEqual(known.get(index))
  const last = found.entries.at(-1)?.index ?? found.snapshot.index
  expect(found.hardState.commit).toBeLessThanOrEqual(last)
  const first = found.entries[0]?.index ?? last + 1
  expect(first).toBeLessThanOrEqual(found.snapshot.index + 1)
  if (found.corrupt) return 'corrupt'
  expect(found.snapshot).toEqual(whole.snapshot)
  expect(found.generation).toBe(whole.generation)
  return last === whole.entries.at(-1)!.index ? 'whole' : 'short'
}

function filesOf(image: string): string[] {
  const all = readdirSync(image, { recursive: true, encoding: 'utf8' })
  return all.filter((name) => statSync(join(image, name)).isFile() && !/LOCK|LOG/.test(name)).sort()
}

/** Positions spread over a file, the same ones each time. */
function* positions(size: number, many: number): Generator<number> {
  const step = Math.max(1, size / many)
  for (let at = 0; at < size; at += step) yield Math.floor(at)
}

describe.each(['entries', 'vote'] as const)('a log that ends with %s', (endsWith) => {
  let made: Awaited<ReturnType<typeof makeImage>>
  beforeAll(async () => {
    made = await makeImage(endsWith)
  })

  test('log damage: the test image itself is intact', async () => {
    const { image, whole } = made
    expect(whole.corrupt).toBe(false)
    expect(filesOf(image).some((name) => name.endsWith('.ldb'))).toBe(true)
    const found = await openChanged(image, 'log.promises', (bytes) => bytes)
    expect(judge(found, whole)).toBe('whole')
  })

  test(
    'log damage: any flipped bit is detected, and the vote is kept',
    async () => {
      const { image, whole } = made
      const files = filesOf(image)
      const total = files.reduce((sum, name) => sum + statSync(join(image, name)).size, 0)
      const outcomes = { whole: 0, corrupt: 0 }
      for (const file of files) {
        const { size } = statSync(join(image, file))
        const many = Math.max(8, (FLIPS * size) / total)
        for (const at of positions(size, many)) {
          const flip = (bytes: Buffer) => {
            bytes[at]! ^= 1 << ((at * 7) % 8)
            return bytes
          }
          const found = await openChanged(image, file, flip)
          const outcome = judge(found, whole)
          expect(outcome, `${file} at ${at}`).not.toBe('short')
          if (file === 'log.promises') expect(outcome).toBe('whole')
          outcomes[outcome as 'whole' | 'corrupt']++
        }
      }
      expect(outcomes.corrupt).toBeGreaterThan(10)
    },
    TIMEOUT_MS,
  )

  test(
    'log damage: a truncated file is detected, and the vote is kept',
    async () => {
      const { image, whole } = made
      for (const file of filesOf(image)) {
        const { size } = statSync(join(image, file))
        for (const at of positions(size, FLIPS / 12)) {
          const found = await openChanged(image, file, (bytes) => bytes.subarray(0, at))
          const outcome = judge(found, whole)
          // The end of the newest file may also be missing after a normal crash.
          if (!/\d\.log$/.test(file)) expect(outcome, `${file} at ${at}`).not.toBe('short')
        }
      }
    },
    TIMEOUT_MS,
  )

  test('log damage: a missing file is detected, and the vote is kept', async () => {
    const { image, whole } = made
    for (const file of filesOf(image)) {
      const outcome = judge(await openChanged(image, file, () => undefined), whole)
      const torn = /\d\.log$/.test(file)
      expect(outcome, file).toBe(file === 'log.promises' ? 'whole' : torn ? outcome : 'corrupt')
    }
  })
})

test('log damage: if both the database and the promises file are corrupt, the error says that the vote is lost', async () => {
  const { image } = await makeImage('vote')
  const bad = (bytes: Buffer) => bytes.fill(0xaa)
  writeFileSync(join(image, 'log.promises'), bad(readFileSync(join(image, 'log.promises'))))
  const manifest = filesOf(image).find((name) => name.includes('MANIFEST'))!
  const found = await openChanged(image, manifest, bad)
  expect(found).toBeInstanceOf(DpsError)
  expect(found).toMatchObject({ code: 'DATA_LOSS' })
})

test('log damage: a bad sector in the promises file loses nothing', async () => {
  const path = join(tempDir(), 'log')
  const first = new LevelLogStore({}, { path })
  await first.open(BOOT)
  await first.save({ hardState: { term: 3, vote: undefined, commit: 0 }, entries: [], sync: true })
  await first.close()
  const { ino } = statSync(`${path}.promises`)
  const file = await open(`${path}.promises`)
  await file.close()
  const read = vi.spyOn(Object.getPrototypeOf(file) as FileHandle, 'read')
  onTestFinished(() => read.mockRestore())
  read.mockRejectedValueOnce(Object.assign(new Error('EIO'), { code: 'EIO' }))
  const store = new LevelLogStore({}, { path })
  expect(await store.open(BOOT)).toMatchObject({ hardState: { term: 3 }, corrupt: false })
  await store.close()
  expect(statSync(`${path}.promises`).ino, 'it is in new sectors').not.toBe(ino)
})

test('log damage: an interrupted startup remembers the corruption', async () => {
  const { image } = await makeImage('entries')
  const file = filesOf(image).findLast((name) => /\d\.log$/.test(name))!
  const bytes = readFileSync(join(image, file))
  bytes[Math.floor(bytes.length / 2)]! ^= 1
  writeFileSync(join(image, file), bytes)
  const path = join(image, 'log')
  // LevelDB has repaired its files by now and removed the damaged parts.
  const signal = AbortSignal.abort(new Error('stopped'))
  await expect(new LevelLogStore({}, { path }).open(BOOT, { signal })).rejects.toThrow('stopped')
  const store = new LevelLogStore({}, { path })
  const { corrupt } = await store.open(BOOT)
  await store.close()
  expect(corrupt).toBe(true)
})

test('log damage: after a clean shutdown, a log truncated between two records is detected', async () => {
  const directory = tempDir()
  const path = join(directory, 'log')
  const store = new LevelLogStore({}, { path })
  await store.open(BOOT)
  const hardState = { term: 1, vote: 'a:1', commit: 0 }
  await store.save({ hardState, entries: commands(1, 3, 1), sync: true })
  const file = join(directory, filesOf(directory).findLast((name) => /\d\.log$/.test(name))!)
  const { size } = statSync(file)
  await store.save({ entries: commands(4, 6, 1), sync: true })
  await store.close()
  truncateSync(file, size)
  const again = new LevelLogStore({}, { path })
  const { corrupt, entries } = await again.open(BOOT)
  await again.close()
  expect(entries.map(({ index }) => index)).toEqual([1, 2, 3])
  expect(corrupt).toBe(true)
})
