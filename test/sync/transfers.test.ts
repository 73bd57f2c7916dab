/** Large files keep their progress, and let small changes pass. On a real disk with a real node. */
import * as fs from 'node:fs'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { delay, raceSignal } from '../../src/base/index.js'
import { ApiRemote } from '../../src/sync/adapters/index.js'
import { BatchSize } from '../../src/sync/engine/batch-size.js'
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

describe('a download that is cut', () => {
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

  test('ten times, with restarts, arrives with at most a fifth more bytes', async () => {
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

  test('uses its part only up to the first damage', async () => {
    const { a, part } = await halfDownloaded()
    fs.writeFileSync(part, fs.readFileSync(part).fill(0, MIB, MIB + 1))
    expect(await a.sync()).toMatchObject({ problems: [], changes: 1 })
    expect(a.tree()).toEqual({ film: contentOf(film.subarray(0, 4 * MIB)) })
    expect(a.traffic.received).toBeLessThan(3.1 * MIB)
  })

  test('never mixes its part with a later version', async () => {
    const { drive, a } = await halfDownloaded()
    const later = film.subarray(5 * MIB, 6 * MIB)
    await drive.put({ film: later })
    expect(await a.sync()).toMatchObject({ problems: [], changes: 1 })
    expect([a.tree(), partsOf(a)]).toEqual([{ film: contentOf(later) }, []])
  })

  test('loses its part when the file is no longer wanted', async () => {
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
    const nextLook = async ({ signal }: { signal: AbortSignal }) => {
      await delay(20, { signal })
      a.nowMs += 1_000
      return { isFull: true }
    }
    const pass = a.pass({ nextLook })
    await eventually('the transfer has begun', () => isHeld)
    return { drive, a, pass, release, calls }
  }

  test('edits, renames and removals of both sides pass it, and it goes on undisturbed', async () => {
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
    await expect.poll(receiver, { timeout: 20_000 }).toEqual(small)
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

test('batches follow the speed of the line, also if they are cut, and ignore a slow answer to a tiny one', async () => {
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
