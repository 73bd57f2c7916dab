/** The commands `vault run`, `check` and `prune`. They exit with 3 if they have found a problem. */
import { toDpsError } from '../../base/index.js'
import type { RunVaultTaskResponse_Report as Report } from '../../contract/index.js'
import type { VaultTask } from '../../vault/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { unfinished } from '../api/unfinished.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, grouped, humanBytes, localTime, shown } from '../output/format.js'
import { activityText, chosenVaults, isoOrNull } from './status.js'

/** Runs a task on the writer of a vault, and prints its problems. */
export async function runTask(
  context: CommandContext,
  name: string,
  task: VaultTask,
  { all, force }: Options = {},
): Promise<Report> {
  const { client } = await context.running()
  const request = { name, task, all: all === true, force: force === true }
  for await (const { progress, report } of client.vaults.runVaultTask(request, {
    signal: context.signal,
  })) {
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

function isClean({ findings, problemCount }: Report): boolean {
  return findings.length + problemCount === 0
}

/** Without a name, one vault that fails doesn't keep the others from their turn. */
function taskCommand(
  task: VaultTask,
  outcomeOf: (report: Report) => { text: string; fields: object; isPartial?: boolean },
): CliCommand {
  return async (context, [given], options) => {
    await context.running()
    const names = (await chosenVaults(context, given)).map(({ summary }) => summary!.name)
    const errors: unknown[] = []
    let exitCode = 0
    for (const name of names) {
      try {
        const report = await runTask(context, name, task, options)
        const { text, fields, isPartial } = outcomeOf(report)
        if (context.json)
          context.value({
            event: 'summary',
            name,
            ...fields,
            findings: report.findings,
            problems: report.problemCount,
          })
        else context.line(`${name}: ${text}`)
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
  ({ snapshotId, isComplete, files, uploadedBytes, storedBytes }) => ({
    text: `snapshot ${snapshotId} is ${isComplete ? 'complete' : 'incomplete'}; the vault has ${humanBytes(storedBytes)}`,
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

export const vaultPrune = taskCommand(
  'prune',
  ({ droppedSnapshots, freedBytes, uploadedBytes, lockedUntilMs }) => {
    const locked =
      lockedUntilMs > 0
        ? `; Object Lock keeps the rest until about ${localTime(lockedUntilMs)}`
        : ''
    return {
      text: `dropped ${count(droppedSnapshots, 'snapshot')}, and freed ${humanBytes(freedBytes)}${locked}`,
      fields: {
        droppedSnapshots,
        freedBytes,
        uploadedBytes,
        lockedUntil: isoOrNull(lockedUntilMs),
      },
    }
  },
)
