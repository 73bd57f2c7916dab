/** The commands `vault run`, `check` and `prune`. They exit with 3 if they have found a problem. */
import { DpsError, toDpsError } from '../../base/index.js'
import type { RunVaultTaskResponse_Report as Report, VaultDetails } from '../../contract/index.js'
import type { VaultTask } from '../../vault/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { unfinished } from '../api/unfinished.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, grouped, humanBytes, localTime, shown } from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { activityText, chosenVaults, exceptText, isoOrNull } from './status.js'

/** Returns a function that prints why a job waits for its store, once for each wait. An empty notice ends a wait. */
export function waitNotices(context: CommandContext): (notice: string) => void {
  let last = ''
  return (notice) => {
    if (notice !== '' && notice !== last) context.noteAsIs(`warning: ${notice}`)
    last = notice
  }
}

/** Runs a task on the writer of a vault, and prints its problems. */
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
  throw unfinished()
}

/** A task that would give something up only lists it. It runs again if the user agrees. */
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
    else context.line(shown(`${name}: ${first.plan ? 'would give up: ' : ''}${loss}`))
  }
  if (first.plan !== undefined) return first
  await confirmLoss(context, {
    warning: `the vault ${name} will lose for good what is listed, and the bytes that only this needs`,
    force: options.yes === true,
    hint: 'to go on without a terminal, add: --yes',
  })
  const second = await runTask(context, name, task, options, first.confirmation)
  if (second.confirmation === '') return second
  throw new DpsError('ABORTED', 'the vault has changed since that list, so nothing was deleted', {
    hint: 'try again',
  })
}

function printPlan(
  context: CommandContext,
  name: string,
  { steps, stepCount }: NonNullable<Report['plan']>,
): void {
  for (const { action, name: object, reason, freedBytes } of steps) {
    if (context.json) context.value({ event: 'step', name, action, object, reason, freedBytes })
    else {
      // The first digits of the hash are enough to find an object.
      const short = object.slice(0, -52)
      context.line(shown(`${action} ${short} (frees ${humanBytes(freedBytes)}): ${reason}`))
    }
  }
  if (stepCount > steps.length) context.note(`and ${grouped(stepCount - steps.length)} more`)
}

/** The task itself has succeeded, so this doesn't change the exit code. */
async function repeatWarnings(context: CommandContext, name: string): Promise<void> {
  const [vault] = await chosenVaults(context, name)
  for (const { id, message, hint } of vault!.alerts)
    if (/\/(lost-branch|nested-vault)$/.test(id))
      context.noteAsIs(`warning: ${message}; ${context.hint(hint)}`)
}

function isClean({ findings, problemCount }: Report): boolean {
  return findings.length + problemCount === 0
}

/** Without a name, one vault that fails doesn't keep the others from their turn. */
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
        if (isPartial || !isClean(report)) exitCode = EXIT_PARTLY
      } catch (error) {
        context.signal.throwIfAborted()
        if (errors.push(error) > 1) context.noteAsIs(`warning: ${toDpsError(error).message}`)
      }
    }
    if (errors.length > 0) throw errors[0]
    return exitCode
  }
}

export const vaultRun = taskCommand(
  'backup',
  ({ snapshotId, isComplete, files, uploadedBytes, storedBytes }, vault) => ({
    text: `snapshot ${snapshotId} is ${isComplete ? `complete${exceptText(vault)}` : 'incomplete'}; the vault has ${humanBytes(storedBytes)}`,
    fields: { snapshot: snapshotId, complete: isComplete, files, uploadedBytes, storedBytes },
  }),
)

export const vaultCheck = taskCommand('check', (report) => {
  const { files, packs, checkedPacks } = report
  const fields = { ok: isClean(report) && report.isComplete, files, packs, checkedPacks }
  if (isClean(report) && !report.isComplete) {
    const text =
      report.snapshotId === '' ? 'there is no snapshot yet' : 'the newest snapshot is incomplete'
    return { text, fields, isPartial: true }
  }
  const done = `restored ${count(files, 'file')} on trial, and read ${grouped(checkedPacks)} of ${count(packs, 'pack')}`
  return {
    text: isClean(report)
      ? `no damage found; ${done}`
      : `damaged; ${done}. The next backup copies again what the cluster still has`,
    fields,
  }
})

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
        ? `; kept ${count(heldFiles, 'cold file')} for a former cluster (see --abandoned)`
        : ''
    const locked =
      lockedUntilMs > 0
        ? `; Object Lock keeps the rest until about ${localTime(lockedUntilMs)}`
        : ''
    return {
      text: `dropped ${count(droppedSnapshots, 'snapshot')}, and freed ${humanBytes(freedBytes)}${locked}${held}`,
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
