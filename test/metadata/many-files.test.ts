/** What must not grow with the number of files, or must have time for all of them. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { systemTime } from '../../src/base/index.js'
import { cidOfBytes } from '../../src/content/index.js'
import { onlyCopiesOf } from '../../src/metadata/cluster/only-copies.js'
import { type Command, pathsOf, sealSchedule } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ATTRIBUTES, fileId, NamespaceState, place, putText } from './namespace-support.js'

/** Each of the files `/f0000`, `/f0001` and so on has one of two contents. */
function stateWith(files: number): NamespaceState {
  const state = new NamespaceState()
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
  const items = Array.from({ length: files }, (_, i) => ({
    place: place(`/f${String(i).padStart(4, '0')}`),
    content: { kind: 'file' as const, fileId: fileId(`${i % 2}`), sizeBytes: 1, policy: '' },
    attributes: ATTRIBUTES,
  }))
  for (let at = 0; at < files; at += 500) {
    state.run({ type: 'put', transactionId, items: items.slice(at, at + 500), closes: false })
  }
  return state
}

test('the paths of objects are found up to a limit', async () => {
  const state = stateWith(6)
  const cids = ['0', '1'].map((text) => cidOfBytes(fileId(text)))
  const found = async (options = {}) => [...(await pathsOf(state, cids, options)).values()]
  expect(await found({ limit: 1 })).toEqual([['/f0000'], ['/f0001']])
  expect((await found())[0]).toEqual(['/f0000', '/f0002', '/f0004'])
})

test('sole copies are all counted, and the first current files are listed', async () => {
  const state = stateWith(1100)
  state.run({ type: 'remove', place: place('/f0000'), recursive: false, by: 'me' })
  const { onlyCopies, names } = await onlyCopiesOf(state, 'me')
  expect([onlyCopies, names.length, names[0], names.at(-1)]).toEqual([
    1100,
    1000,
    '/f0001',
    '/f1000',
  ])
})

test("the voters' timeout doubles with each additional seal that they have not signed", async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const state = new NamespaceState()
  state.voters = ['me:1']
  const self = { peerId: 'me', incarnation: 1, name: '', zone: '', addrs: [] }
  state.run({ type: 'foundCluster', clusterId: 'c1', mode: 'hybrid', ...self })
  putText(state, '/a', 'a')
  const minutes: number[] = []
  let onApplied = (_keys: unknown, _state: unknown) => {}
  const metadata = {
    status: () => ({ leading: true }),
    read: async () => state,
    onApplied: (listener: typeof onApplied) => {
      onApplied = listener
      return () => {}
    },
    execute: async (command: Command) => {
      minutes.push(Math.round(Date.now() / 60_000))
      state.run(command)
      onApplied(state.written, state)
    },
  }
  const clock = { now: () => state.timeMs, monotonicMs: () => Date.now() }
  const parts = { timers: systemTime.timers, metadata: metadata as never, clock, log: silentLog }
  const schedule = sealSchedule(parts, { intervalMs: 3_600_000 })
  await schedule.start()
  onApplied('all', state)
  await vi.advanceTimersByTimeAsync(120 * 60_000)
  await schedule.stop()
  expect(minutes.slice(1).map((minute, i) => minute - minutes[i]!)).toEqual([5, 10, 20])
})
