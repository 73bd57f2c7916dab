/**
 * The `vault run`, `vault check` and `vault prune` commands. They exit with 3 if they find a
 * problem.
 */

import type {
  RunVaultTaskResponse_Report as Report,
  VaultDetails,
} from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import type { VaultTask } from '../../vault/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, grouped, humanBytes, localTime, shown } from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { activityText, chosenVaults, exceptText, isoOrNull } from './status.js'

/**
 * Returns a callback that prints why a task is waiting for the vault's store, without repeating the
 * same notice. An empty notice signals that the wait is over.
 */
export function waitNotices(context: CommandContext): (notice: string) => void {
  let last = ''
  return (notice) => {
    if (notice !== '' && notice !== last) context.noteAsIs(`warning: ${notice}`)
    last = notice
  }
}

/**
 * Runs a task on the node that writes to a vault, prints its progress and problems, and returns its
 * report.
 */
export async function runTask(
  context: CommandContext,
  name: string,
  task: VaultTask | 'plan',
  { all, force, abandoned, verify }: Options = {},
  confirmation = '',
): Promise<Report> {
  const { client } = await context.running()
  const request = {
    name,
    task,
    all: all === true,
    force: force === true,
    abandoned: abandoned === true,
    confirmation,
    verify: (verify ?? []) as string[],
  }
  const onWait = waitNotices(context)
  for await (const { progress, report } of client.vaults.runVaultTask(request, {
    signal: context.signal,
  })) {
    onWait(progress?.notice ?? '')
    if (progress !== undefined) context.progress.waiting(`${name}: ${activityText(progress)}`)
    if (report === undefined) continue
    const { findings, problems, problemCount } = report
    for (const finding of findings) context.noteAsIs(`warning: the vault ${name}: ${finding}`)
    for (const { path, reason } of problems) {
      if (context.json) context.value({ event: 'problem', name, path, reason })
      else context.line(shown(`${path}: ${reason}`))
    }
    if (problemCount > problems.length)
      context.note(`warning: and ${grouped(problemCount - problems.length)} more`)
    return report
  }
  throw incompleteStreamError()
}

/**
 * Runs a task that may discard data. The first run only lists what would be lost; if the user
 * confirms, the task runs again to discard it.
 */
async function runConfirmed(
  context: CommandContext,
  name: string,
  task: VaultTask | 'plan',
  options: Options,
): Promise<Report> {
  const first = await runTask(context, name, task, options)
  if (first.plan !== undefined) printPlan(context, name, first.plan)
  else if (first.confirmation === '') return first
  for (const loss of first.losses) {
    if (context.json) context.value({ event: 'loss', name, what: loss })
    else context.line(shown(`${name}: ${first.plan ? 'would discard: ' : ''}${loss}`))
  }
  if (first.plan !== undefined) return first
  await confirmLoss(context, {
    warning: `the vault ${name} will permanently lose the items listed above, and any data that only they use`,
    force: options.yes === true,
    hint: 'skip the confirmation with: --yes',
  })
  const second = await runTask(context, name, task, options, first.confirmation)
  if (second.confirmation === '') return second
  throw new DpsError(
    'ABORTED',
    'the vault has changed since the list was made, so nothing was deleted',
    {
      hint: 'try again',
    },
  )
}

function printPlan(
  context: CommandContext,
  name: string,
  { steps, stepCount }: NonNullable<Report['plan']>,
): void {
  for (const { action, name: object, reason, freedBytes } of steps) {
    if (context.json) context.value({ event: 'step', name, action, object, reason, freedBytes })
    else {
      // The first few digits of the hash are enough to identify an object.
      const short = object.slice(0, -52)
      context.line(shown(`${action} ${short} (frees ${humanBytes(freedBytes)}): ${reason}`))
    }
  }
  if (stepCount > steps.length) context.note(`and ${grouped(stepCount - steps.length)} more`)
}

/**
 * Repeats the vault's alerts about a diverged history or a nested vault. They don't affect the exit
 * code, because the task itself succeeded.
 */
async function repeatWarnings(context: CommandContext, name: string): Promise<void> {
  const [vault] = await chosenVaults(context, name)
  for (const { id, message, hint } of vault!.alerts)
    if (/\/(lost-branch|nested-vault)$/.test(id))
      context.noteAsIs(`warning: ${message}; ${context.hint(hint)}`)
}

function isClean({ findings, problemCount }: Report): boolean {
  return findings.length + problemCount === 0
}

/**
 * Creates a command that runs a task on the named vault, or on every vault if no name is given. A
 * failure in one vault doesn't prevent the task from running on the others.
 */
function taskCommand(
  task: VaultTask | 'plan',
  outcomeOf: (
    report: Report,
    vault: VaultDetails,
  ) => { text: string; fields: object; isPartial?: boolean },
): CliCommand {
  return async (context, [given], options) => {
    await context.running()
    const vaults = await chosenVaults(context, given)
    const errors: unknown[] = []
    let exitCode = 0
    for (const vault of vaults) {
      const { name } = vault.summary!
      try {
        const report = await runConfirmed(context, name, task, options)
        const { text, fields, isPartial } = outcomeOf(report, vault)
        if (context.json)
          context.value({
            event: 'summary',
            name,
            ...fields,
            findings: report.findings,
            problems: report.problemCount,
          })
        else context.line(`${name}: ${text}`)
        await repeatWarnings(context, name)
        if (isPartial || !isClean(report)) exitCode = EXIT_PARTIAL
      } catch (error) {
        context.signal.throwIfAborted()
        if (errors.push(error) > 1) context.noteAsIs(`warning: ${toDpsError(error).message}`)
      }
    }
    if (errors.length > 0) throw errors[0]
    return exitCode
  }
}

/**
 * Implements `vault run`: backs up to one vault or all vaults now, and waits for the backup to
 * finish.
 */
export const vaultRun = taskCommand(
  'backup',
  ({ snapshotId, isComplete, files, uploadedBytes, storedBytes }, vault) => ({
    text: `snapshot ${snapshotId} is ${isComplete ? `complete${exceptText(vault)}` : 'incomplete'}; the vault holds ${humanBytes(storedBytes)}`,
    fields: { snapshot: snapshotId, complete: isComplete, files, uploadedBytes, storedBytes },
  }),
)

/**
 * Implements `vault check`: tests a restore from one vault or all vaults, and reports any
 * corruption.
 */
export const vaultCheck = taskCommand('check', (report) => {
  const { files, packs, checkedPacks } = report
  const fields = { ok: isClean(report) && report.isComplete, files, packs, checkedPacks }
  if (isClean(report) && !report.isComplete) {
    const text =
      report.snapshotId === '' ? 'there are no snapshots yet' : 'the newest snapshot is incomplete'
    return { text, fields, isPartial: true }
  }
  const done = `test-restored ${count(files, 'file')} and read ${grouped(checkedPacks)} of ${count(packs, 'pack')}`
  return {
    text: isClean(report)
      ? `no damage found; ${done}`
      : `damage found; ${done}. The next backup will replace any damaged data that the cluster still has`,
    fields,
  }
})

/**
 * Implements `vault prune`: deletes data that no retained snapshot needs, or only lists it with
 * `--dry-run`.
 */
export const vaultPrune: CliCommand = (context, args, options) =>
  (options.dryRun ? planPrune : runPrune)(context, args, options)

const planPrune = taskCommand('plan', ({ plan, heldFiles }) => {
  const { stepCount, freedBytes, copiedBytes } = plan!
  const copies = copiedBytes > 0 ? `, and copy about ${humanBytes(copiedBytes)}` : ''
  return {
    text:
      stepCount === 0
        ? 'a prune would delete nothing'
        : `a prune would free about ${humanBytes(freedBytes)}${copies}; nothing was changed`,
    fields: { dryRun: true, steps: stepCount, freedBytes, copiedBytes, heldFiles },
  }
})

const runPrune = taskCommand(
  'prune',
  ({ droppedSnapshots, freedBytes, uploadedBytes, lockedUntilMs, heldFiles }) => {
    const held =
      heldFiles > 0
        ? `; kept ${count(heldFiles, 'cold file')} for a previous cluster (see --abandoned)`
        : ''
    const locked =
      lockedUntilMs > 0
        ? `; Object Lock keeps the rest until about ${localTime(lockedUntilMs)}`
        : ''
    return {
      text: `removed ${count(droppedSnapshots, 'snapshot')} and freed ${humanBytes(freedBytes)}${locked}${held}`,
      fields: {
        droppedSnapshots,
        freedBytes,
        uploadedBytes,
        heldFiles,
        lockedUntil: isoOrNull(lockedUntilMs),
      },
    }
  },
)
