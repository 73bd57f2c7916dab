/** The owner, who polls `status` and follows its remedies until the drive is healthy. */
import { setTimeout as sleep } from 'node:timers/promises'
import { isWritable } from './files.js'
import type { Household } from './household.js'
import { checkDegraded, checkFiles, claimsTolerance, recordGuarantees } from './invariants.js'
import { VAULT } from './ledger.js'
import type { Machine, Status } from './machine.js'
import { recover, recoverOriginal, reinstall, sources } from './recovery.js'
import { introductions, type Remedy, remedyFor, unlistedDisks } from './remedies.js'
import { timesDone } from './step.js'

const POLL_MS = 700
/** Time allowed for the drive to become healthy. It only ends a life that is stuck. */
const HEALING_MS = 300_000
/** Minimum time between two attempts at the same remedy. */
const RETRY_MS = 8_000
/** How long the drive runs without an absent disk or machine, so that it can react to that. */
const DEGRADED_MS = { min: 8_000, max: 40_000 }

/** Applies remedies one at a time, each after its problem has lasted for the grace period. */
class Agenda {
  readonly #dueAtMs = new Map<string, number>()
  readonly #attempts = new Map<string, number>()

  async work(remedies: readonly Remedy[]): Promise<void> {
    for (const id of this.#dueAtMs.keys())
      if (!remedies.some((remedy) => remedy.id === id)) this.#dueAtMs.delete(id)
    for (const { id, graceMs } of remedies)
      if (!this.#dueAtMs.has(id)) this.#dueAtMs.set(id, Date.now() + graceMs)
    const due = remedies.find(({ id }) => this.#dueAtMs.get(id)! <= Date.now())
    if (due === undefined) return await sleep(POLL_MS)
    const attempt = this.#attempts.get(due.id) ?? 0
    this.#attempts.set(due.id, attempt + 1)
    await due.apply(attempt)
    this.#dueAtMs.set(due.id, Date.now() + RETRY_MS)
  }
}

/** Turns the machines on, and returns their status, the remedies, and why it is not healthy. */
async function inspect(home: Household, sinceMs: number) {
  const statuses = new Map<Machine, Status>()
  await Promise.all(home.machines.map((machine) => machine.boot()))
  for (const machine of home.machines) statuses.set(machine, await machine.status())
  const status = statuses.get(home.server)!
  home.noteDisksInUse(status.disks.map(({ path }) => path))
  const remedies = introductions(home, status)
  const complaints: string[] = []
  for (const [machine, { peerId, health, cluster }] of statuses) {
    if (cluster.id !== status.cluster.id) complaints.push(`${machine.name} is a separate drive`)
    for (const problem of health.problems) {
      // The owner keeps a disk that has had bad sectors, so this warning lasts for a month.
      if (problem.code === 'disk-unreliable' && timesDone(home, 'rot') > 0) continue
      complaints.push(`${machine.name}: ${problem.code} (${problem.message}; ${problem.hint})`)
      const isHere = problem.node === '' ? machine === home.server : problem.node === peerId
      const isDetached = cluster.id !== status.cluster.id
      const remedy =
        (isHere || isDetached) && remedyFor(home, machine, statuses.get(machine)!, problem)
      if (remedy) remedies.push(remedy)
    }
  }
  for (const { name } of unlistedDisks(home, status))
    complaints.push(`disk ${name} is mounted, but the drive does not use it`)
  // The system disk is listed too. A disk that has just failed may still be listed as working.
  if (status.disks.length > home.server.disks.length + 1)
    complaints.push('the drive still lists a disk that is gone')
  if (home.server.isProtected && !claimsTolerance(status))
    complaints.push(`the disks are not protected: ${status.health.summary}`)
  if (home.spare !== undefined && statuses.has(home.spare)) {
    const { completeAt } = status.spares?.find(({ name }) => name === home.spare?.name) ?? {}
    if (!completeAt || Date.parse(completeAt) < sinceMs) complaints.push('the spare is behind')
  }
  return { status, remedies, complaints }
}

/** Follows the remedies until `isDone`, and returns the last findings. */
async function followRemedies(
  home: Household,
  timeoutMs: number,
  sinceMs: number,
  isDone: (findings: Awaited<ReturnType<typeof inspect>>) => boolean,
) {
  const agenda = new Agenda()
  const deadline = Date.now() + timeoutMs
  for (let logged = ''; ; ) {
    const findings = await inspect(home, sinceMs)
    const text = [findings.status.health.summary, ...findings.complaints].join('\n')
    if (text !== logged) home.log(`status: ${text}`)
    logged = text
    if (isDone(findings) && (await isWritable(home.server))) return { ...findings, isDone: true }
    if (Date.now() > deadline) return { ...findings, isDone: false }
    await agenda.work(findings.remedies)
  }
}

/** Invariants 3 and 4: the remedies lead to a healthy drive. Returns its status. */
export async function heal(home: Household, sinceMs = 0): Promise<Status> {
  const isHealthy = ({ complaints }: { complaints: string[] }) => complaints.length === 0
  const { status, complaints, isDone } = await followRemedies(home, HEALING_MS, sinceMs, isHealthy)
  if (!isDone) {
    const reasons = complaints.join('\n') || 'it refuses changes'
    throw new Error(`invariants 3, 4: the remedies did not lead to a healthy drive:\n${reasons}`)
  }
  return status
}

/**
 * Waits until the drive is healthy, checks its files, and records which media now have them.
 * @param sinceMs time of the last change, to wait until the spare has copied it too
 */
export async function untilHealthy(home: Household, sinceMs = 0): Promise<void> {
  const status = await heal(home, sinceMs)
  await checkFiles(home)
  recordGuarantees(home, status, sinceMs > 0)
}

/** Backs up a healthy drive. */
export async function backUp({ server, ledger }: Household): Promise<void> {
  await server.ok(['vault', 'run', 'usb'])
  for (const { guarantees } of ledger.versions) guarantees.vault = { media: [VAULT], tolerated: 0 }
}

/** Repairs what can be repaired with the disks and machines that are at hand. */
export async function repair(home: Household): Promise<void> {
  const { trouble } = home
  trouble.isNew = false
  if (trouble.needsReinstall) await reinstall(home)
  if (trouble.announcesRestore) {
    if (home.random() < 0.5) await home.server.boot()
    await recover(home, home.server, [...sources(home), '--restored'])
    trouble.announcesRestore = false
  }
  if (trouble.original) {
    await home.server.boot()
    await recoverOriginal(home)
  }
  if (home.absent.length > 0) return await runDegraded(home)
  if (home.ledger.badSectors.length > 0) {
    await heal(home)
    // This stands for the periodic scrub, which finds the bad sectors that nothing has read.
    await home.server.run(['scrub', 'run'])
  }
  // The hourly backup is what notices that the vault has newer files.
  const awaitsBackup = home.vault !== undefined && trouble.isRolledBack
  if (awaitsBackup) {
    await heal(home)
    await home.server.run(['vault', 'run', 'usb'])
  }
  await untilHealthy(home)
  if (awaitsBackup) await backUp(home)
  for (const name of home.lostSpares.splice(0))
    await home.server.run(['node', 'remove', name, '--keep-access', '--force'])
  for (const disk of home.server.disks) disk.mayBeUnknown = false
  home.endTrouble()
}

async function runDegraded(home: Household): Promise<void> {
  await home.server.boot()
  const earliestEnd = Date.now() + (home.server.unplugged.length > 0 ? DEGRADED_MS.min : 0)
  const { status, isDone } = await followRemedies(
    home,
    DEGRADED_MS.max,
    0,
    ({ remedies }) => remedies.length === 0 && Date.now() >= earliestEnd,
  )
  // The drive may stay read-only until the rest is back.
  if (isDone) await checkDegraded(home, status)
}
