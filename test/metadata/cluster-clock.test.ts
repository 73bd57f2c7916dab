import { describe, expect, test } from 'vitest'
import { confirmedNow, DAY_MS, HOUR_MS, MINUTE_MS } from '../../src/base/index.js'
import { TimestampCorrector } from '../../src/metadata/commands/correct-time.js'
import { ClusterClock, type SavedClock } from '../../src/metadata/index.js'

const TRUE_MS = 1_800_000_000_000

/** The clocks of a cluster's voters. The first voter is the leader and sets the state's time. */
class Voters {
  elapsedMs = 0
  stateMs = TRUE_MS
  unconfirmedMs = 0
  foundedMs = TRUE_MS
  clusterId = 'c'
  /** Milliseconds by which each clock is ahead of the true time. */
  readonly aheadMs: number[]
  leader: ClusterClock
  #bootedMs = -HOUR_MS
  #sleptMs = 0

  constructor(...aheadMs: number[]) {
    this.aheadMs = aheadMs
    this.leader = this.#start()
  }

  /** A single node whose clock is wrong by so much at its very first start. */
  static founded(aheadMs: number): Voters {
    const voters = new Voters(aheadMs)
    voters.stateMs = 0
    voters.after(0)
    voters.foundedMs = voters.stateMs
    return voters
  }

  get trueMs(): number {
    return TRUE_MS + this.elapsedMs
  }

  /** How far the confirmed time is ahead of the true time. */
  get confirmedAheadMs(): number {
    return confirmedNow(this.leader) - this.trueMs
  }

  #start(saved?: SavedClock): ClusterClock {
    const startedMs = this.elapsedMs - this.#sleptMs
    const machine = {
      now: () => this.trueMs + this.aheadMs[0]!,
      monotonicMs: () => this.elapsedMs - this.#sleptMs - startedMs,
      uptimeMs: () => this.elapsedMs - this.#bootedMs,
    }
    const look = () => {
      const voters = this.aheadMs.map((_, at) => `m${at}:1`)
      const { clusterId, stateMs, unconfirmedMs } = this
      return { clusterId, self: 'm0:1', voters, stateMs, unconfirmedMs }
    }
    return new ClusterClock(machine, look, saved)
  }

  sleep(ms: number): void {
    this.elapsedMs += ms
    this.#sleptMs += ms
  }

  restart(stoppedMs: number, { isRebooted = true, uptimeMs = 0 } = {}): void {
    const saved = JSON.parse(JSON.stringify(this.leader.save()))
    this.elapsedMs += stoppedMs
    if (isRebooted) this.#bootedMs = this.elapsedMs - uptimeMs
    this.leader = this.#start(saved)
  }

  /**
   * Lets time pass, learns the other clocks, corrects the state's time if the leader wants that,
   * and writes a command.
   *
   * @returns how far the state's time is ahead
   */
  after(ms: number): number {
    this.elapsedMs += ms
    for (const [at, aheadMs] of this.aheadMs.entries()) {
      if (at > 0) this.leader.learn(`m${at}:1`, this.trueMs + aheadMs)
    }
    const shift = this.leader.neededShift(this.foundedMs)
    const nowMs = this.leader.now()
    if (shift !== undefined) this.shifts.push(shift.shiftMs)
    if (shift !== undefined && (shift.shiftMs > 0 || this.foundedMs > nowMs)) {
      this.foundedMs += shift.shiftMs
    }
    this.stateMs = shift === undefined ? Math.max(this.stateMs, nowMs) : nowMs
    return this.stateMs - this.trueMs
  }

  readonly shifts: number[] = []
}

test.each([
  ['the leader of three', [400 * DAY_MS, 0, 0]],
  ['the leader of three, which is in 1970', [-TRUE_MS, 0, 0]],
  ['a follower of three', [0, 400 * DAY_MS, 0]],
  ['the leader of two', [400 * DAY_MS, 0]],
  ['the other one of two', [0, 400 * DAY_MS]],
  ['the leader of two, which is behind', [-400 * DAY_MS, 0]],
  ['the other one of two, which is behind', [0, -2 * DAY_MS]],
  ['the leader of four', [400 * DAY_MS, 0, 0, 0]],
])('clock: a wrong clock on %s changes nothing, and is reported', (_, aheadMs) => {
  const voters = new Voters(...aheadMs)
  for (let hour = 0; hour < 30; hour++) expect(voters.after(HOUR_MS)).toBe(0)
  const at = aheadMs.findIndex((ms) => ms !== 0)
  expect(voters.leader.deviations()).toEqual([{ nodeId: `m${at}:1`, aheadMs: aheadMs[at] }])
  expect(voters.leader.doubt()).toBeUndefined()
  voters.aheadMs[at] = 0
  voters.after(HOUR_MS)
  expect(voters.leader.deviations()).toEqual([])
  expect(voters.shifts).toEqual([])
})

test("clock: a leader that knows no other clock doesn't trust its own, but still uses it to expire access", () => {
  const voters = new Voters(400 * DAY_MS, 0, 0)
  expect(voters.leader.now()).toBe(TRUE_MS)
  expect(voters.leader.latestNow()).toBe(TRUE_MS + 400 * DAY_MS)
  voters.after(0)
  expect(voters.leader.latestNow()).toBe(TRUE_MS)
})

test("clock: small clock skew between two leaders doesn't advance the time", () => {
  const voters = new Voters(0)
  voters.after(0)
  voters.stateMs = TRUE_MS + 5_000
  expect(voters.after(1_000)).toBe(4_000)
  expect(voters.after(4_000)).toBe(0)
})

describe.each([
  ['one node', 1],
  ['all three nodes', 3],
])('clock: the clocks of %s', (_, count) => {
  const start = () => {
    const voters = new Voters(...Array.from({ length: count }, () => 0))
    voters.after(0)
    voters.after(100 * DAY_MS)
    return voters
  }

  test.each(['while running', 'at a start', 'at both starts'])(
    'jump ahead %s: nothing is confirmed, and the time moves back when they do',
    (when) => {
      const voters = start()
      voters.aheadMs.fill(400 * DAY_MS)
      if (when !== 'while running') voters.restart(0)
      expect(voters.after(0)).toBe(400 * DAY_MS)
      voters.after(7 * DAY_MS)
      expect(voters.confirmedAheadMs).toBe(0)
      expect(voters.leader.doubt()).toMatchObject({ kind: 'ahead', leftMs: 23 * DAY_MS })
      // What began after the jump ends on time.
      expect(confirmedNow(voters.leader, voters.stateMs - DAY_MS)).toBe(voters.stateMs)
      voters.aheadMs.fill(0)
      if (when === 'at both starts') voters.restart(0)
      expect(voters.after(1_000)).toBe(0)
      expect(voters.shifts).toEqual([-400 * DAY_MS])
      expect([voters.confirmedAheadMs, voters.leader.doubt()]).toEqual([0, undefined])
    },
  )

  test('fall back to 1970: the time keeps advancing without them, for as long as necessary', () => {
    const voters = start()
    voters.aheadMs.fill(-voters.trueMs)
    voters.restart(0)
    for (const ms of [0, HOUR_MS, 100 * DAY_MS]) expect(voters.after(ms)).toBe(0)
    expect(voters.leader.doubt()?.kind).toBe('impossible')
    expect(voters.leader.isEstimated()).toBe(true)
    voters.aheadMs.fill(0)
    expect(voters.after(0)).toBe(0)
    expect(voters.leader.isEstimated()).toBe(false)
    expect([voters.shifts, voters.leader.doubt()]).toEqual([[], undefined])
  })

  test('go back by 30 days: they are trusted only if they stay there', () => {
    const voters = start()
    voters.aheadMs.fill(-30 * DAY_MS)
    voters.after(0)
    expect(voters.after(2 * DAY_MS)).toBe(0)
    voters.restart(0)
    voters.after(0)
    expect(voters.leader.doubt()).toEqual({ kind: 'behind', sizeMs: 30 * DAY_MS, leftMs: DAY_MS })
    expect(voters.after(DAY_MS)).toBe(-30 * DAY_MS)
  })

  test('are three weeks later after the power was off: the date is correct immediately, and confirmed later', () => {
    const voters = start()
    voters.restart(20 * DAY_MS)
    expect(voters.after(0)).toBe(0)
    expect(voters.confirmedAheadMs).toBe(-20 * DAY_MS)
    voters.after(DAY_MS)
    voters.restart(0)
    voters.after(DAY_MS)
    expect([voters.confirmedAheadMs, voters.leader.doubt()]).toEqual([0, undefined])
  })

  test.each([50, 300])(
    'stay correct after a move to machines with an uptime of %d days',
    (days) => {
      const voters = start()
      voters.restart(HOUR_MS, { uptimeMs: days * DAY_MS })
      expect([voters.after(0), voters.confirmedAheadMs]).toEqual([0, 0])
      expect(voters.leader.doubt()).toBeUndefined()
    },
  )

  test('are still trusted after sleep, or after only the node was stopped', () => {
    const voters = start()
    voters.sleep(20 * DAY_MS)
    expect([voters.after(0), voters.confirmedAheadMs]).toEqual([0, 0])
    voters.restart(20 * DAY_MS, { isRebooted: false })
    expect([voters.after(0), voters.confirmedAheadMs]).toEqual([0, 0])
  })
})

test('clock: a machine that is off every night is never more than a night behind', () => {
  const voters = Voters.founded(0)
  for (let day = 0; day < 50; day++) {
    voters.restart(16 * HOUR_MS)
    voters.after(0)
    expect(voters.confirmedAheadMs).toBe(-16 * HOUR_MS)
    voters.after(8 * HOUR_MS)
    expect(voters.confirmedAheadMs).toBe(0)
  }
})

test('clock: a jump that is reverted in two steps is distrusted until fully reverted', () => {
  const voters = Voters.founded(0)
  for (const days of [400, 800, 100, 0]) {
    voters.aheadMs[0] = days * DAY_MS
    expect([voters.after(HOUR_MS), voters.confirmedAheadMs]).toEqual([days * DAY_MS, 0])
  }
})

test('clock: a first start in 1970 is corrected once, as soon as the clock is set', () => {
  const voters = Voters.founded(-TRUE_MS + 1_000)
  voters.after(HOUR_MS)
  voters.aheadMs[0] = 0
  for (const ms of [0, 1_000, HOUR_MS]) expect(voters.after(ms)).toBe(0)
  expect([voters.shifts, voters.leader.doubt()]).toEqual([[TRUE_MS - 1_000], undefined])
})

test('clock: an initial time counts only for as long as it has lasted, and can move back', () => {
  const voters = Voters.founded(400 * DAY_MS)
  voters.after(5 * MINUTE_MS)
  voters.aheadMs[0] = 0
  voters.after(0)
  expect(voters.after(4 * MINUTE_MS)).toBe(400 * DAY_MS)
  expect(voters.after(MINUTE_MS)).toBe(0)
  voters.aheadMs[0] = 400 * DAY_MS
  for (const ms of [0, 1_000]) voters.after(ms)
  expect(voters.shifts).toEqual([-400 * DAY_MS, 400 * DAY_MS])
})

test.each([400 * DAY_MS, -200 * DAY_MS, -TRUE_MS + 1_000])(
  'clock: a node whose own time was off by %d ms adopts the time of the cluster it joins',
  (aheadMs) => {
    const voters = Voters.founded(aheadMs)
    voters.after(50 * DAY_MS)
    Object.assign(voters, { clusterId: 'd', stateMs: voters.trueMs, foundedMs: TRUE_MS })
    voters.aheadMs.push(0, 0)
    expect([voters.after(0), voters.confirmedAheadMs]).toEqual([0, 0])
    expect([voters.shifts, voters.leader.doubt()]).toEqual([[], undefined])
  },
)

test('clock: a node that joins while the time is distrusted also distrusts it', () => {
  const voters = Voters.founded(400 * DAY_MS)
  Object.assign(voters, { clusterId: 'd', unconfirmedMs: 400 * DAY_MS, foundedMs: TRUE_MS })
  voters.aheadMs.push(400 * DAY_MS, 400 * DAY_MS)
  expect([voters.after(DAY_MS), voters.confirmedAheadMs]).toEqual([400 * DAY_MS, 0])
  voters.aheadMs.fill(0)
  expect(voters.after(0)).toBe(0)
})

test('clock: a follower moves its time back when the leader corrects it', () => {
  const voters = new Voters(0, 0, 0)
  voters.after(0)
  voters.after(100 * DAY_MS)
  voters.aheadMs.fill(-30 * DAY_MS)
  expect(voters.after(HOUR_MS)).toBe(0)
  voters.stateMs = voters.trueMs - 30 * DAY_MS
  expect(voters.leader.now()).toBe(voters.stateMs)
})

test('clock: if the time goes back past a jump, dates from before the jump shift only by the remainder', () => {
  const voters = new Voters(0)
  voters.after(0)
  voters.after(100 * DAY_MS)
  const beforeMs = voters.stateMs
  voters.aheadMs[0] = 400 * DAY_MS
  voters.after(HOUR_MS)
  const duringMs = voters.stateMs
  voters.aheadMs[0] = -100 * DAY_MS
  voters.after(DAY_MS)
  voters.after(29 * DAY_MS)
  expect(voters.confirmedAheadMs).toBe(0)
  voters.elapsedMs += DAY_MS
  const atMs = voters.leader.now()
  const dates = new TimestampCorrector({ ...voters.leader.neededShift(TRUE_MS)!, atMs }, atMs)
  expect(dates.past(duringMs)).toBe(duringMs - 500 * DAY_MS)
  expect(dates.past(beforeMs)).toBe(beforeMs - 100 * DAY_MS)
})

test('clock: if two jumps are reverted one by one, a date between them is not backdated', () => {
  const voters = new Voters(0)
  voters.after(0)
  voters.aheadMs[0] = DAY_MS
  voters.after(MINUTE_MS)
  const betweenMs = voters.stateMs
  voters.aheadMs[0] = 30 * DAY_MS
  voters.after(MINUTE_MS)
  for (const aheadMs of [DAY_MS, 0]) {
    voters.aheadMs[0] = aheadMs
    voters.leader.now()
  }
  const atMs = voters.trueMs
  const dates = new TimestampCorrector({ ...voters.leader.neededShift(TRUE_MS)!, atMs }, atMs)
  expect(dates.past(betweenMs)).toBe(atMs)
})

test('clock: a node that was offline while the time went back deletes nothing based on its own time', () => {
  const voters = new Voters(0, 0, 0)
  voters.after(0)
  voters.after(100 * DAY_MS)
  voters.restart(HOUR_MS, { isRebooted: false })
  // Meanwhile the others have believed wrong clocks, which are right again now.
  const writtenMs = voters.stateMs - 30 * DAY_MS
  voters.stateMs = writtenMs
  for (const ms of [0, DAY_MS, DAY_MS]) {
    const doubtedMs = -voters.confirmedAheadMs
    expect(voters.after(ms)).toBe(0)
    voters.unconfirmedMs = doubtedMs
    expect(confirmedNow(voters.leader, writtenMs)).toBe(voters.trueMs - 30 * DAY_MS)
    expect(confirmedNow(voters.leader, voters.trueMs + 1)).toBe(voters.trueMs)
    voters.restart(0, { isRebooted: false })
  }
  voters.after(DAY_MS)
  expect(voters.confirmedAheadMs).toBe(0)
})
