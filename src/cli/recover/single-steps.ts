/** The commands for scripts that take a single step of a recovery plan. */
import { DpsError } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import { planRebuild, planRecovery } from '../../recovery/index.js'
import type { CliCommand } from '../api/context.js'
import { accessOf, readRecoveryWords } from '../vault/access.js'
import { choiceOf } from '../vault/restore.js'
import { RecoveryNode } from './recovery-node.js'
import { runStep } from './steps.js'
import { blockedError, lossText, stepText } from './wording.js'

/**
 * Runs `vault rebuild`: recreates the drive on this node from a vault snapshot, and waits for its
 * files. Exits with 3 if there were warnings or some files could not be restored.
 */
export const vaultRebuild: CliCommand = async (context, [place], options) => {
  context.requireOwnNode('vault rebuild')
  await context.running()
  const { login, ...address } = await accessOf(context, place, options)
  const vault = {
    address,
    login,
    words: await readRecoveryWords(context),
    choice: choiceOf(options),
  }
  const sources = { folders: [], vault }
  const node = new RecoveryNode(context)
  const facts = await node.inspect(sources)
  const plan = planRebuild(facts, { allowsPartial: options.allowPartial === true })
  if (plan.isBlocked) throw blockedError(plan)
  return await runStep(plan.steps[0]!, { context, node, facts, sources, isRehearsal: true })
}

/**
 * Runs `cluster restored`: marks the drive as restored from a backup. It also works on a stopped
 * node, so that the drive can be marked before any client connects.
 */
export const clusterRestored: CliCommand = async (context) => {
  const node = new RecoveryNode(context)
  // Only a machine's owner can inspect it.
  const isOwn = !context.remote && !context.isDevice && hasDataDir(context.settings.dataDir)
  if (isOwn) {
    const plan = planRecovery(await node.inspect({ folders: [] }), { isRestored: true })
    const [first] = plan.steps
    if (plan.isBlocked) throw blockedError(plan)
    if (first?.type !== 'mark-restored') {
      const need = first ? `it must ${stepText(first)}` : 'the histories have diverged'
      throw new DpsError('FAILED_PRECONDITION', `the drive can't be marked yet, because ${need}`, {
        hint: 'see the plan: dps-node recover --restored',
      })
    }
  }
  const client = isOwn ? await node.client() : (await context.node()).client
  await node.waitFor('the drive to accept a change', client.cluster.markRestored({}, node.call))
  if (context.json) context.value({ event: 'restored' })
  else context.line('marked the drive as restored: clients that have newer files will merge them')
  context.note(lossText({ type: 'since-backup' }))
}
