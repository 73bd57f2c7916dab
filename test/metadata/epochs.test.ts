import { expect, test } from 'vitest'
import {
  epochPosition,
  isBeforeOldestEpoch,
  isInHistory,
  type MetadataMachine,
} from '../../src/metadata/index.js'
import { PREFIX, rangeOf } from '../../src/metadata/state-machine/index.js'
import type { Entry } from '../../src/raft/index.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { cleanUp } from '../support/temp.js'
import { entryOf, machineOn, open, TIME_MS } from './machine-support.js'

/** The term of an entry, and for a command its time in seconds. */
type Step = readonly [term: number, seconds?: number]

async function stateAfter(steps: readonly Step[]): Promise<MetadataMachine> {
  const machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  cleanUp(() => machine.close())
  await machine.apply(
    steps.map(([term, seconds], at): Entry => {
      if (seconds === undefined) return { kind: 'noop', index: at + 1, term }
      return entryOf(at + 1, open, undefined, { term, timeMs: TIME_MS + 1000 * seconds })
    }),
  )
  return machine
}

const BACKUP: Step[] = [[1], [1, 0], [1, 1]]

test('each position stays in the history of its own log', async () => {
  const log: Step[] = [...BACKUP, [2], [3], [3, 2], [3, 3], [3, 700], [3, 0], [4, 1], [5]]
  const last = await stateAfter(log)
  for (let length = 0; length <= log.length; length++) {
    const state = await stateAfter(log.slice(0, length))
    const position = epochPosition(state)
    expect([isInHistory(state, position), isInHistory(last, position)], `${length}`).toEqual([
      true,
      true,
    ])
  }
})

test.each<[string, Step[], Step[]]>([
  ['an election has its index', [[1, 2]], [[2], [2, 3], [2, 4]]],
  ['its term is used again', [[2], [2, 2]], [[2], [2, 3], [2, 4]]],
  [
    'a resumed machine continues its term',
    [[1, 2]],
    [
      [1, 600],
      [1, 601],
    ],
  ],
  ['the log is shorter', [[1, 2]], []],
])('a position after a backup is not in the restored history if %s', async (_, lost, other) => {
  const restored = await stateAfter([...BACKUP, ...other])
  expect(isInHistory(restored, epochPosition(await stateAfter(BACKUP)))).toBe(true)
  expect(isInHistory(restored, epochPosition(await stateAfter([...BACKUP, ...lost])))).toBe(false)
})

const DAY_SECONDS = 86_400
const commands = (count: number, secondsOf: (at: number) => number): Step[] =>
  Array.from({ length: count }, (_, at) => [1, secondsOf(at)])
const FOUR_A_DAY = commands(2000, (at) => (at * DAY_SECONDS) / 4)

async function earlierEpochs(state: MetadataMachine): Promise<number> {
  let count = 0
  for await (const rows of state.range(rangeOf(PREFIX.epochs))) count += rows.length
  return count
}

test('epochs are dropped after 400 days, and their positions are forgotten', async () => {
  const state = await stateAfter(FOUR_A_DAY)
  expect(await earlierEpochs(state)).toBe(1600)
  const verdicts = async (length: number) => {
    const position = epochPosition(await stateAfter(FOUR_A_DAY.slice(0, length)))
    return {
      isPassed: isInHistory(state, position),
      isForgotten: isBeforeOldestEpoch(state, position),
    }
  }
  expect(await verdicts(399)).toEqual({ isPassed: false, isForgotten: true })
  expect(await verdicts(400)).toEqual({ isPassed: true, isForgotten: false })
})

test('the last 1,000 epochs are kept regardless of the clock, and a future date retains no others', async () => {
  const log = commands(1100, (at) => (at === 1 ? 99_999 : at) * DAY_SECONDS)
  expect(await earlierEpochs(await stateAfter(log))).toBe(1000)
})
