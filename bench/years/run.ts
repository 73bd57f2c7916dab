/**
 * Three years in an hour: three nodes with a vault, and two computers that sync a folder, under a
 * fast clock. Files change each day, and their amount stays the same. See
 * docs/internals/modules.md#what-grows-with-time.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { DAY_MS, HOUR_MS } from '../../src/base/index.js'
import { SlabPool } from '../../src/content/index.js'
import { newWords, recipientOf } from '../../src/vault/index.js'
import { BIN, tempPath } from '../harness.js'
import {
  certificateOf,
  failingWorkers,
  type Member,
  pass,
  startCluster,
  workerSteps,
} from './cluster.js'
import { installFastClock, realMs } from './fast-clock.js'
import { digestOf, Household, SYNCED_FOLDER } from './household.js'
import { fileBytes, tablesOf, totalRowsRead, watchDatabases } from './meter.js'
import { RunRecord } from './record.js'
import type { Check, Day } from './verdict.js'

const { values } = parseArgs({
  options: {
    days: { type: 'string', default: '1096' },
    nodes: { type: 'string', default: '3' },
    // The defaults of a cluster.
    'undo-days': { type: 'string', default: '7' },
    'history-days': { type: 'string', default: '30' },
    out: { type: 'string', default: 'coverage/years' },
    // Only draws and judges what an earlier run has recorded in `out`.
    judge: { type: 'boolean', default: false },
  },
})
const [days, historyDays] = [Number(values.days), Number(values['history-days'])]
// In files, so that the record doesn't count as memory that grows.
const record = new RunRecord(values.out)
if (values.judge) process.exit(record.judge())

installFastClock()
await watchDatabases(tempPath('scratch'))
const members = await startCluster(Number(values.nodes))
const first = members[0]!
// Only now. Otherwise the nodes would take each skip for an idle time, and collect garbage.
setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')
const [vault, words] = [tempPath('vault'), newWords()]
await first.client.versions.setUndoWindow({ windowMs: Number(values['undo-days']) * DAY_MS })
await first.client.history.setRetention({
  allMs: HOUR_MS,
  hourlyMs: 2 * DAY_MS,
  dailyMs: historyDays * DAY_MS,
})
const recipient = await recipientOf(words)
await first.client.vaults.addVault({ name: 'usb', options: { location: vault }, recipient })
await pass(HOUR_MS)
const household = await Household.start(members.map(({ client }) => client))

record.begin()
const { authority } = await certificateOf(first)
const startMs = Date.now()
for (let day = 1; day <= days; day++) {
  const before = { cpu: process.cpuUsage(), rowsRead: totalRowsRead(), steps: workerSteps() }
  const digest = await household.work(day)
  const changedMs = Date.now()
  // The cluster seals an hour after a change. All that it does daily is due after the second pause.
  await pass(1.25 * HOUR_MS)
  await pass(startMs + day * DAY_MS - Date.now())
  const { user, system } = process.cpuUsage(before.cpu)
  const cost = { cpuMs: (user + system) / 1000, rowsRead: totalRowsRead() - before.rowsRead }
  const line: Day = {
    day,
    digest,
    changedMs,
    ...cost,
    steps: workerSteps(before.steps),
    ...(await measure(first)),
  }
  record.add(line)
  if (day % 30 === 0) console.error(`# day ${day} after ${Math.round(realMs() / 1000)} s`)
}

const { health } = await first.client.node.status({})
const problems = [...health!.problems.map(({ message }) => message), ...failingWorkers()]
for (const { node } of members) await node.stop()
record.end([
  {
    what: 'healthy at the end',
    isOk: problems.length === 0,
    text: problems.join('; ') || 'no problem, and no failing worker',
  },
  restoreOldest(),
])
process.exit(record.judge())

async function measure(member: Member) {
  const { own } = await certificateOf(member)
  const isCurrent = Date.parse(own.validFrom) < Date.now() && Date.now() < Date.parse(own.validTo)
  const [computer] = household.computers
  const computerBytes = [computer!.dataDir, join(computer!.local, '.dps-sync')]
    .map((folder) => fileBytes(folder, () => 'all').all ?? 0)
    .reduce((sum, bytes) => sum + bytes)
  const files = {
    ...fileBytes(member.dataDir, groupInNode),
    ...fileBytes(vault, () => 'vault'),
    computer: computerBytes,
  }
  const tables = await tablesOf(member.dataDir)
  // As an idle node does.
  SlabPool.dropUnused()
  collectGarbage()
  const { heapUsed, external, rss } = process.memoryUsage()
  return {
    files,
    tables,
    heapBytes: heapUsed + external,
    residentBytes: rss,
    certificate: {
      serial: own.serialNumber,
      isValid: isCurrent && own.verify(authority.publicKey),
    },
  }
}

function groupInNode(path: string): string {
  if (path.startsWith('audit/')) return 'audit'
  if (path === 'disk/ballast') return 'ballast'
  const [, folder = '', name = ''] = /^(.*)\/([^/]+)$/.exec(path) ?? []
  const isVolume = /^disk\/chunks\/\d{16}$/.test(folder)
  const isDatabase =
    /^(meta|dht|disk\/index|vaults\/[^/]+|raft\/(log|state-\d+|pages(\/index)?))$/.test(folder)
  if (!isVolume && !isDatabase) return 'other'
  if (/^\d+\.(ldb|log)$/.test(name)) return isVolume ? 'chunks' : 'databases'
  return /^(LOG|MANIFEST)\b/.exec(name)?.[1] ?? 'other'
}

/** With the built program and the words alone. */
function restoreOldest(): Check {
  const command = (...given: string[]) =>
    execFileSync(process.execPath, [BIN, 'vault', ...given, '--data-dir', tempPath('empty')], {
      input: words,
      encoding: 'utf8',
      stdio: 'pipe',
    })
  const snapshots = command('snapshots', vault, '--json').trim().split('\n')
  const { id, time } = JSON.parse(snapshots[0]!)
  const out = tempPath('restored')
  command('restore', vault, '--snapshot', id, '--to', out)
  const then = record.days().findLast(({ changedMs }) => changedMs <= Date.parse(time))
  const ageDays = days - (then?.day ?? 0)
  return {
    what: 'the oldest snapshot restores',
    isOk:
      digestOf(join(out, SYNCED_FOLDER)) === then?.digest &&
      ageDays >= Math.min(historyDays, days) - 1,
    text: `the files of day ${then?.day}, of ${snapshots.length} snapshots`,
  }
}
