/** Restores a machine from its protected disks. It is a step of `recover`, and `disk restore`. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { DpsError, delay } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import type { RecoveryFacts, RecoveryStep } from '../../recovery/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { dataLossWarnings } from '../node/reset.js'
import { tilde } from '../output/errors.js'
import { count } from '../output/format.js'
import { RecoveryNode } from './recovery-node.js'

type RestoreStep = Extract<RecoveryStep, { type: 'restore-from-disks' }>

const POLL_MS = 250
/** Codes of the problems that a restore can't overcome by waiting. */
const BLOCKING = ['disk-missing', 'disk-stopped', 'disks-share-device', 'disk-setup-failed']
/** Timeout for the restore. It allows enough time to copy a large metadata state from the disks. */
const RESTORE_MS = 30 * 60_000
/** Time after which a restore is given up if its attempts keep failing for the same reason. */
const STALLED_MS = 2 * 60_000

/**
 * Implements `disk restore`: restores the drive and its settings from protected disks onto a fresh
 * installation, then lists any missing disks and the remaining manual steps.
 */
export const diskRestore: CliCommand = async (context, given, { force = false }) => {
  context.requireOwnNode('disk restore')
  const { dataDir } = context.settings
  const folders = [...new Set(given.flat().map((each) => resolve(context.io.cwd, String(each))))]
  const { prepareRestore } = await import('../../protected-disks/index.js')
  await prepareRestore(folders)
  const node = new RecoveryNode(context)
  const facts = await node.inspect({ folders })
  if (facts.failure !== undefined || facts.own?.isEmpty === false) throw notFresh(dataDir)
  const { latestOf, planRecovery } = await import('../../recovery/index.js')
  let plan = planRecovery(facts)
  // The newer files of the other branch are kept, and reported afterwards.
  if (plan.options.length > 0)
    plan = planRecovery(facts, { continueFrom: latestOf(facts.sources)?.location })
  // Damage that blocks the plan may still be repaired when the members start.
  if (plan.advice.some(({ type }) => type === 'join-and-import' || type === 'mount-writable'))
    throw (await import('./wording.js')).blockedError(plan)
  const step = plan.steps.find(({ type }) => type === 'restore-from-disks')
  // The members repair at startup some of what can't be inspected.
  const all = {
    type: 'restore-from-disks' as const,
    ...step,
    folders,
    withoutVoters: force === true,
  }
  const missing = await restoreFromDisks(context, node, facts, all as RestoreStep)
  await node.stop()
  if (context.json) context.value({ event: 'restored', dataDir, disks: folders, missing })
  else context.line(`restored the drive and its settings from ${count(folders.length, 'disk')}`)
  for (const path of missing) {
    context.note(
      `warning: the disk that was at ${path} is missing, and some files may need it. After starting the node, add the disk's folder with: dps-node disk add DIR`,
    )
  }
  context.note("this machine's synced folders and pins were not restored; add them again")
  context.note('start the node with: dps-node start')
}

/**
 * Stops the node, gives it the identity on the disks, and runs it until it has joined the cluster
 * that is stored on them. A state that the data directory already has is kept for review.
 *
 * @returns the previous paths of the disks that are still missing
 * @throws FAILED_PRECONDITION if the data directory has the pins or files of another installation
 */
export async function restoreFromDisks(
  context: CommandContext,
  node: RecoveryNode,
  { own }: RecoveryFacts,
  { folders, from, withoutVoters }: RestoreStep,
): Promise<string[]> {
  const { dataDir } = context.settings
  const { machineOfFolder, prepareRestore } = await import('../../protected-disks/index.js')
  const { inspectSources, latestOf } = await import('../../recovery/index.js')
  const { keepAside, unreviewedStates } = await import('../../metadata/index.js')
  const { DataDir } = await import('../../store/index.js')
  const restoreInto = await prepareRestore(folders)
  const machine = await machineOfFolder(folders[0]!)
  const { raft } = DataDir.pathsOf(dataDir)
  const isForeign = own !== undefined && own.peerId !== machine
  if (isForeign) {
    const losses = await dataLossWarnings(context, await node.client())
    if (losses.length + (await unreviewedStates(raft)).length > 0) throw notFresh(dataDir)
  }
  await node.stop()
  const { sources } = await inspectSources({ folders }, undefined, { signal: context.signal })
  const base = sources.find(({ peerId }) => peerId === from) ?? latestOf(sources)
  if (isForeign) await DataDir.erase(dataDir, { identity: true })
  else if (hasDataDir(dataDir) && existsSync(raft)) {
    // The lock keeps a service manager from restarting the node meanwhile.
    const dir = await DataDir.open(dataDir, { create: false })
    await keepAside(raft, own?.lineage ?? base?.history?.lineage ?? []).finally(() => dir.close())
  }
  const missing = (base?.members ?? []).flatMap(({ peerId, machine: host, diskPath: path }) =>
    host === machine && path !== undefined ? { peerId, path } : [],
  )
  // The node notices these only once their members have failed to start.
  const empty: string[] = []
  for (const { path } of missing)
    if ((await machineOfFolder(path).catch(() => undefined)) !== machine) empty.push(path)
  await restoreInto(dataDir, { force: withoutVoters, from: base?.peerId, missing })
  const { disks } = await untilRestored(node)
  return disks
    .filter(({ path, state }) => state === 'missing' || empty.includes(path))
    .map(({ path }) => path)
}

/** Starts the node, and returns its status once it has joined the cluster on its disks. */
async function untilRestored(node: RecoveryNode) {
  const client = await node.client()
  const startMs = performance.now()
  let last = { hint: '', sinceMs: startMs }
  const poll = async () => {
    for (;;) {
      const status = await client.node.status({}, node.call)
      const { problems = [] } = status.health ?? {}
      const restoring = problems.find(({ code }) => code === 'restoring')
      if (restoring === undefined) return status
      const { message, hint } = problems.find(({ code }) => BLOCKING.includes(code)) ?? {}
      if (message) throw new DpsError('FAILED_PRECONDITION', message, { ...(hint && { hint }) })
      const nowMs = performance.now()
      if (restoring.hint !== last.hint) last = { hint: restoring.hint, sinceMs: nowMs }
      if (nowMs - startMs > RESTORE_MS || (last.hint && nowMs - last.sinceMs > STALLED_MS)) {
        throw new DpsError('DEADLINE_EXCEEDED', `the restore has not finished${reason()}`, {
          hint: 'it will continue when you start the node: dps-node start; to only copy the files out, run: dps-node salvage DIR --to OUT',
        })
      }
      await delay(POLL_MS, node.call)
    }
  }
  const reason = () => last.hint && ` (${last.hint})`
  return await node.waitFor(() => `the drive to start on its disks${reason()}`, poll())
}

function notFresh(dataDir: string): DpsError {
  const message = `${tilde(dataDir)} is not a fresh installation, so nothing was changed`
  return new DpsError('FAILED_PRECONDITION', message, {
    hint: 'to restore anyway, stop the node and move that folder elsewhere. If you only left out a disk, pass its folder to: dps-node recover DIR',
  })
}
