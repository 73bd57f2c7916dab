// @module-tag slow
/** Members notify once when a problem begins and once when it ends, on a simulated clock. */
import { expect, test } from 'vitest'
import {
  type AlertMessage,
  AlertSender,
  AlertTurns,
  DiskLabels,
  ProblemList,
} from '../../src/healing/index.js'
import { type Fact, isListed, type Problem } from '../../src/health/index.js'
import type { NodeRecord, NodeReport } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'
import { listedBy, placeOf } from '../support/problems.js'

const cause = { message: 'it is broken' }
const CORRUPT: Fact = { code: 'meta-corrupt', cause }
const UNPLUGGED: Fact = { code: 'disk-missing', subject: 'd', cause }
const NO_REDUNDANCY: Fact = { code: 'no-redundancy', unit: 'disk', reason: 'copies' }
const UNREADABLE: Fact = { code: 'files-unreadable', hasBadDisk: true }
const LOST: Fact = { code: 'files-lost' }
const NOT_RESTORED: Fact = { code: 'files-not-restored', cause }
const OFFLINE: Fact = {
  code: 'machine-offline',
  member: 'b',
  name: 'b',
  operand: 'b',
  isRemovable: true,
}

/** Starts the members a, b and c, of which a is the leader. They exchange reports every 5 s. */
async function cluster() {
  const time = new ManualTime()
  const clock = { now: () => time.nowMs, monotonicMs: () => time.nowMs }
  const shared = { clock, timers: time.timers, log: silentLog }
  const sent: (AlertMessage & { by: string })[] = []
  const latest = new Map<string, { atMs: number; report: object }>()
  const records = ['a', 'b', 'c'].map((peerId) => ({ peerId, state: 'online' }) as NodeRecord)
  const drive = { leader: 'a' as string | undefined, facts: [] as Fact[] }
  const of = (peerId: string) => {
    const found = latest.get(peerId)
    return found && ({ ...found.report, ageMs: time.nowMs - found.atMs } as NodeReport)
  }
  const memberOf = (record: NodeRecord) => {
    const { peerId } = record
    const rows = new Map<string, Uint8Array>()
    let startedMs = 0
    const report = async () => {
      if (record.state !== 'online' || member.isMute) return
      const { isRecovering, disks, sender } = member
      const health = {
        problems: problems.toReport(),
        omitted: 0,
        claims: sender.claims(),
        isRecovering,
      }
      const machine = { uptimeMs: time.nowMs - startedMs, disks }
      latest.set(peerId, {
        atMs: time.nowMs,
        report: { machine, health },
      })
    }
    const views = { records: () => records, reports: { of, refresh: report, pull: report } }
    const table = {
      get: async (key: string) => rows.get(key),
      put: async (...row: [string, Uint8Array]) => void rows.set(...row),
    }
    let known = new DiskLabels({ ...views, table })
    const labels = { learn: () => known.learn(), of: (problem: Problem) => known.of(problem) }
    const workers = { retryFailing: () => {} }
    const problems = new ProblemList({
      ...shared,
      ...views,
      workers,
      labels,
      self: () => placeOf(peerId),
    })
    problems.local.register(() => member.facts)
    problems.derived.register(() => [...drive.facts, ...problems.unknownMembers()])
    const brief = () => ({ id: 'c', leader: drive.leader, role: 'voter' as const })
    const newSender = (): AlertSender =>
      new AlertSender({
        ...shared,
        turns: new AlertTurns(
          {
            ...views,
            problems,
            labels,
            cluster: { brief },
            isRecovering: () => member.isRecovering,
          },
          { peerId },
        ),
        table,
        receiver: {
          setting: 'alerts.webhook',
          send: async (message) => {
            if (member.isCutOff) throw new Error('it is down')
            sent.push({ ...message, by: peerId })
          },
        },
      })
    const member = {
      ...{ facts: [] as Fact[], isCutOff: false, isMute: false },
      ...{ disks: [] as object[], isRecovering: false },
      sender: newSender(),
      report,
      listed: (): string[] =>
        problems
          .current()
          .filter(isListed)
          .map(({ id }) => id),
      async start() {
        Object.assign(record, { state: 'online' })
        startedMs = time.nowMs
        known = new DiskLabels({ ...views, table })
        await known.start()
        await problems.start()
        member.sender = newSender()
        await member.sender.start()
      },
      async stop() {
        Object.assign(record, { state: 'offline' })
        await member.sender.stop()
      },
    }
    return member
  }
  const members = records.map(memberOf)
  /** Lets time pass, and returns what was sent meanwhile. */
  const pass = async (seconds: number, stepMs = 5_000) => {
    const before = sent.length
    for (const endMs = time.nowMs + seconds * 1000; time.nowMs < endMs; ) {
      await new Promise(setImmediate)
      for (const { report } of members) void report()
      time.goTo(time.nowMs + stepMs)
      await new Promise(setImmediate)
    }
    return sent.slice(before).map(({ by, event, code }) => `${by} ${event} ${code}`)
  }
  for (const member of members) await member.start()
  await pass(100)
  return { a: members[0]!, b: members[1]!, c: members[2]!, drive, sent, pass }
}

test("the leader raises and clears another member's problem once, but not a brief one", async () => {
  const { b, pass, sent } = await cluster()
  b.facts = [CORRUPT]
  await pass(20)
  b.facts = []
  await pass(60)
  expect(sent).toEqual([])
  b.facts = [CORRUPT]
  expect(await pass(40)).toEqual(['a raised meta-corrupt'])
  expect(sent).toMatchObject([{ message: 'On b, it is broken', node: 'b', level: 'critical' }])
  expect(await pass(600)).toEqual([])
  b.facts = []
  expect(await pass(600)).toEqual(['a cleared meta-corrupt'])
})

test('a failed notification is reported and retried', async () => {
  const { a, b, c, pass } = await cluster()
  for (const member of [a, b, c]) member.isCutOff = true
  a.facts = [CORRUPT]
  await pass(45)
  expect(listedBy(a.sender)).toMatchObject([
    { message: "can't send alerts to alerts.webhook: it is down" },
  ])
  a.isCutOff = false
  expect(await pass(30)).toEqual(['a raised meta-corrupt'])
  expect(a.sender.facts()).toEqual([])
})

test("the next member notifies if the leader can't reach the receiver", async () => {
  const { a, c, pass } = await cluster()
  a.isCutOff = true
  c.facts = [CORRUPT]
  expect(await pass(100)).toEqual(['b raised meta-corrupt'])
  a.isCutOff = false
  expect(await pass(900)).toEqual([])
})

test('without a leader, a machine notifies about its own problems', async () => {
  const { a, b, c, drive, pass } = await cluster()
  await Promise.all([a.stop(), b.stop()])
  drive.leader = undefined
  c.facts = [CORRUPT]
  expect(await pass(40)).toEqual(['c raised meta-corrupt'])
})

test('a restart repeats nothing, and clears a problem only if it has cured it', async () => {
  const { a, drive, pass } = await cluster()
  a.facts = [CORRUPT, { code: 'gc-halted', cause }]
  expect(await pass(40)).toHaveLength(2)
  await a.stop()
  drive.leader = 'b'
  a.facts = []
  await pass(10)
  await a.start()
  expect(await pass(40), 'it has not detected anything yet').toEqual([])
  a.facts = [CORRUPT]
  expect(await pass(600)).toEqual(['a cleared gc-halted'])
})

test('the problem of a member that is off is neither cleared nor raised again', async () => {
  const { c, pass } = await cluster()
  c.facts = [CORRUPT]
  await pass(40)
  await c.stop()
  expect(await pass(3_600)).toEqual([])
  await c.start()
  expect(await pass(600)).toEqual([])
})

test('a member that is online but does not report is unknown', async () => {
  const { a, c, pass } = await cluster()
  c.isMute = true
  expect(await pass(200)).toEqual(['a raised member-unknown'])
  c.isMute = false
  expect(await pass(200)).toEqual(['a cleared member-unknown'])
  expect(a.listed()).toEqual([])
})

test('an unplugged disk sends one message with its consequences, and one when it is back', async () => {
  const { a, drive, pass, sent } = await cluster()
  a.facts = [UNPLUGGED]
  drive.facts = [NO_REDUNDANCY, UNREADABLE]
  expect(await pass(600)).toEqual(['a raised disk-missing'])
  expect(sent[0]!.related).toMatchObject([{ id: 'unreadable' }])
  a.facts = []
  drive.facts = [{ code: 'redundancy-pending', unit: 'disk' }]
  expect(await pass(3_000)).toEqual(['a cleared disk-missing'])
})

test('a consequence gets its own message if it begins later than its cause, or outlasts it', async () => {
  const { a, drive, pass } = await cluster()
  a.facts = [UNPLUGGED]
  drive.facts = [{ code: 'no-leader', cause }]
  await pass(300)
  drive.facts.push(UNREADABLE)
  expect(await pass(300)).toEqual(['a raised files-unreadable'])
  a.facts = []
  expect(await pass(300)).toEqual(['a cleared disk-missing', 'a raised no-leader'])
})

test('a reboot sends nothing, and a dead machine sends one message, as urgent as its effect', async () => {
  const { drive, pass, sent } = await cluster()
  drive.facts = [OFFLINE, NO_REDUNDANCY]
  await pass(80)
  drive.facts = [NO_REDUNDANCY]
  await pass(30)
  drive.facts = [OFFLINE, NO_REDUNDANCY]
  expect(sent).toEqual([])
  await pass(600)
  expect(sent).toMatchObject([{ id: 'away/b', level: 'critical' }])
})

test('a problem is raised again when it becomes critical', async () => {
  const { drive, pass } = await cluster()
  const failure = { subject: 'v', completeAtMs: 0, purpose: 'work', cause }
  drive.facts = [{ code: 'vault-failed', ...failure }]
  await pass(60)
  drive.facts = [{ code: 'cold-vault-failed', ...failure }]
  expect(await pass(600)).toEqual(['a raised cold-vault-failed'])
})

test('a flapping device causes three messages a day, and a lasting problem is still raised', async () => {
  const { drive, pass, sent } = await cluster()
  const device = { subject: 'd', deviceId: 'd', name: 'laptop', user: '', others: 0 }
  for (let round = 0; round <= 20; round++) {
    drive.facts = round % 2 === 0 ? [{ code: 'sync-stopped', ...device }] : []
    await pass(120)
  }
  expect(sent.map(({ event }) => event).join()).toBe('raised,cleared,raised,cleared,raised,cleared')
  expect(await pass(25 * 3_600, 20_000)).toEqual(['a raised sync-stopped'])
})

test('a second loss of redundancy is raised while the first machine is still offline', async () => {
  const { b, drive, pass } = await cluster()
  await b.stop()
  drive.facts = [OFFLINE, NO_REDUNDANCY]
  expect(await pass(300)).toEqual(['a raised machine-offline'])
  drive.facts = [OFFLINE]
  await pass(300)
  drive.facts = [OFFLINE, NO_REDUNDANCY]
  expect(await pass(300)).toEqual(['a raised no-redundancy'])
})

test('a restart does not clear a problem that takes an hour to detect again', async () => {
  const { a, drive, pass } = await cluster()
  drive.facts = [{ code: 'repair-stuck' }]
  expect(await pass(300)).toEqual(['a raised repair-stuck'])
  await a.stop()
  await a.start()
  drive.facts = []
  expect(await pass(3_600)).toEqual([])
  expect(await pass(300)).toEqual(['a cleared repair-stuck'])
})

test("a member that can't clear its problem does not mute a recurrence", async () => {
  const { a, drive, pass } = await cluster()
  drive.facts = [UNREADABLE]
  expect(await pass(300)).toEqual(['a raised files-unreadable'])
  a.facts = [{ code: 'check-failed', cause }]
  drive.facts = []
  expect(await pass(1_000)).toEqual(['a raised check-failed'])
  await a.sender.stop()
  drive.facts = [UNREADABLE]
  expect(await pass(300)).toEqual(['b raised files-unreadable'])
})

test('the repair of the known damage is not called resolved while its disk is being checked', async () => {
  const { b, pass, sent } = await cluster()
  const scrub: Fact = { code: 'disk-scrubbing', disk: '/a', otherDisks: [], count: 1, done: 0 }
  b.facts = [scrub, { code: 'chunks-corrupt', count: 1, example: 'chunk z1', reason: 'bad' }]
  expect(await pass(60)).toEqual(['a raised chunks-corrupt'])
  b.facts = [scrub]
  expect(await pass(600)).toEqual([])
  b.facts = []
  expect(await pass(60)).toEqual(['a cleared chunks-corrupt'])
  expect(sent[1]!.title).toMatch(/^Resolved: /)
})

test('a problem is raised again when its count doubles, but less and less often', async () => {
  const { a, b, pass, sent } = await cluster()
  const withErrors = (count: number, seconds: number) => {
    const disk = { subject: 'd', disk: '/a', lastMs: 0, dataDir: undefined }
    b.facts = [{ code: 'disk-unreliable', ...disk, count }]
    return pass(seconds)
  }
  await withErrors(10, 300)
  expect(await withErrors(19, 600)).toEqual([])
  await a.stop()
  await a.start()
  expect(await withErrors(20, 200)).toEqual(['a raised disk-unreliable'])
  expect(sent[1]!.title).toBe('Worse: b: A disk should be replaced')
  for (let minute = 0; minute < 20; minute++) await withErrors(40 * 2 ** minute, 60)
  expect(sent).toHaveLength(3)
})

test('unreadable files are raised again when they turn out to be lost, but only once', async () => {
  const { drive, pass, sent } = await cluster()
  for (const fact of [UNREADABLE, LOST, UNREADABLE, LOST]) {
    drive.facts = [fact]
    await pass(300)
  }
  expect(sent.map(({ code }) => code)).toEqual(['files-unreadable', 'files-lost'])
})

test('a message names the model and serial number of a disk that died before a restart', async () => {
  const { a, pass, sent } = await cluster()
  const hardware = 'WD40EFRX, serial WD-1'
  a.disks = [{ id: 'd', path: '/a', state: 'ok', hardware }]
  await pass(30)
  await a.stop()
  a.disks = [{ id: 'd', path: '/a', state: 'missing' }]
  a.facts = [{ ...UNPLUGGED, disk: '/a' }]
  await a.start()
  await pass(60)
  expect(sent).toMatchObject([{ hardware, text: `On a, it is broken.\nDisk: ${hardware}` }])
})

test('the steps of a recovery send nothing, but what remains afterwards does', async () => {
  const { b, c, drive, pass } = await cluster()
  b.isRecovering = true
  b.facts = [UNPLUGGED]
  c.facts = [CORRUPT]
  drive.facts = [NOT_RESTORED, { code: 'no-leader', cause }]
  expect(await pass(600), 'only the other machine').toEqual(['a raised meta-corrupt'])
  await b.stop()
  drive.facts = [OFFLINE]
  expect(await pass(600)).toEqual([])
  await b.start()
  b.isRecovering = false
  drive.facts = []
  expect(await pass(120)).toEqual(['a raised disk-missing'])
})

test('a long or abandoned recovery does not hide a failure permanently', async () => {
  const { b, drive, pass } = await cluster()
  b.isRecovering = true
  b.facts = [CORRUPT]
  drive.facts = [NOT_RESTORED]
  expect(await pass(7_200)).toEqual(['a raised meta-corrupt'])
  await b.stop()
  drive.facts = [OFFLINE]
  expect(await pass(1_100)).toEqual(['a raised machine-offline'])
})
