/** The `sync run` command, which syncs each pair of folders once. */
import { DpsError, delay, setMemoryBudget, toDpsError } from '../../base/index.js'
import { compactHeap, processMemoryRelease } from '../../observability/index.js'
import {
  haltMessage,
  needsPlanConfirmation,
  type PairSync,
  type PassProgress,
  type PassReport,
  type PlannedStep,
} from '../../sync/index.js'
import type { CliCommand, CommandContext, Operand } from '../api/context.js'
import { disableIncrementalMarking, keepHeapSmallIfTight } from '../local/garbage.js'
import { EXIT_PARTIAL, tilde } from '../output/errors.js'
import { count, grouped, shown } from '../output/format.js'
import { serveSync } from './background.js'
import { countsText, pairTitle, pairWord, stepVerb } from './format.js'
import { ADD_HINT, machineName, pairFilesOf, selectPairs } from './select.js'
import { detailsOf, statusJson } from './status.js'

/**
 * Maximum time to wait for files that are still being written. A limit is needed because some
 * files, such as logs, never stop changing.
 */
const SETTLE_MS = 10_000

/**
 * Implements `sync run`: syncs each pair once. Exits with 0 if everything is synced, 3 if some
 * files are not, and 1 if a pair has stopped.
 */
export const syncRun: CliCommand = async (context, [folder], { dryRun, serve }) => {
  setMemoryBudget(context.settings.node.memoryBytes)
  await disableIncrementalMarking()
  await keepHeapSmallIfTight()
  // Compact the heap when releasing memory, because the first sync of a large folder leaves its
  // live items scattered among garbage.
  const memory = processMemoryRelease(compactHeap)
  for (const part of memory) await part.start()
  try {
    if (serve) return await serveSync(context, String(serve))
    return await runPairs(context, folder, dryRun === true)
  } finally {
    for (const part of memory) await part.stop()
  }
}

async function runPairs(
  context: CommandContext,
  folder: Operand,
  dryRun: boolean,
): Promise<number> {
  const files = pairFilesOf(context)
  const all = selectPairs(context, folder)
  if (all.length === 0)
    throw new DpsError('FAILED_PRECONDITION', 'no folders are being synced', { hint: ADD_HINT })
  const { checkResponsive, Messenger, PairSync } = await import('../../sync/index.js')
  // Report the status to the drive, because under cron there is no daemon to raise alerts. Skip
  // this for a remote node, which would mistake the pairs for its own.
  const tellDrive = async () => {
    if (dryRun || context.remote !== undefined) return
    const { signal } = context
    const version = context.isDevice ? context.settings.version : ''
    await context
      .running()
      .then(({ client }) => Messenger.reportOnce(client, files, { version, signal }))
      .catch(() => {})
  }
  const codes: number[] = []
  for (const pair of all) {
    if (pair.isPaused && !dryRun) {
      context.noteAsIs(
        `${pairTitle(pair)} is paused; ${context.hint(`resume it with: dps-node sync resume ${pairWord(pair)}`)}`,
      )
      if (context.json) context.value(statusJson(pair, files.readStatus(pair.id), 'paused'))
      codes.push(folder === undefined ? EXIT_PARTIAL : 1)
      continue
    }
    const { client } = await context.node()
    const sync = new PairSync({ client, files, device: machineName(context) }, pair)
    try {
      await checkResponsive(pair.local, context).catch((error) => {
        // Record the error, or the drive would be sent the stale status of the previous pass.
        if (!dryRun && !context.signal.aborted) sync.noteError(error)
        throw error
      })
      codes.push(await (dryRun ? showPlan(context, sync) : runPair(context, sync)))
    } catch (thrown) {
      const { code, message } = toDpsError(thrown)
      const concernsAll =
        context.signal.aborted || ['UNAVAILABLE', 'UNAUTHENTICATED'].includes(code)
      if (!concernsAll && all.length === 1) await tellDrive()
      if (concernsAll || all.length === 1) throw thrown
      context.noteAsIs(`warning: ${pairTitle(pair)}: ${message}`)
      codes.push(1)
    }
  }
  await tellDrive()
  return codes.includes(1) ? 1 : Math.max(0, ...codes)
}

async function runPair(context: CommandContext, sync: PairSync): Promise<number> {
  const { pair } = sync
  const { signal, progress: bar } = context
  const files = pairFilesOf(context)
  const done = { local: 0, remote: 0 }
  const onStep = (step: PlannedStep) => {
    done[step.side]++
    if (context.verbose) showStep(context, sync, step)
  }
  const onProgress = ({ doneItems, totalItems, doneBytes, totalBytes }: PassProgress) =>
    bar.update(doneBytes, totalBytes, `${grouped(doneItems)} of ${count(totalItems, 'change')}`)
  const onWait = () => {
    const { progress } = files.readStatus(pair.id)
    if (progress) onProgress(progress)
  }
  bar.start(shown(tilde(pair.local)))
  bar.waiting(`scanning ${shown(tilde(pair.local))}`)
  const pass = () => sync.pass({ signal, isFull: true, onStep, onProgress, onWait })
  let report: PassReport = await pass()
  for (
    const endMs = performance.now() + SETTLE_MS;
    report.isSettling && performance.now() < endMs;
  ) {
    await delay(report.retryInMs ?? 0, { signal })
    report = await pass()
  }
  const status = files.readStatus(pair.id)
  if (context.json) context.value({ ...statusJson(pair, status, status.state), changes: done })
  else {
    const changes = `${count(done.local, 'change')} locally, ${grouped(done.remote)} in the drive`
    const state = status.state === 'syncing' ? 'some files keep changing' : status.state
    context.line(`${pairTitle(pair)}: ${state}; ${changes}; ${countsText(status)}`)
    for (const line of detailsOf(context, pair, status)) context.line(`  ${line}`)
  }
  return codeOf(report)
}

async function showPlan(context: CommandContext, sync: PairSync): Promise<number> {
  const { pair } = sync
  if (!context.json) context.line(context.bold(pairTitle(pair)))
  let changes = 0
  const onStep = (step: PlannedStep) => {
    changes++
    showStep(context, sync, step)
  }
  const report = await sync.pass({ signal: context.signal, isDryRun: true, onStep })
  const { halt, problems } = report
  for (const { path, reason } of problems)
    context.noteAsIs(`warning: can't be synced: ${path}: ${reason}`)
  if (halt)
    context.noteAsIs(
      `warning: ${needsPlanConfirmation(halt) ? 'sync would ask for confirmation' : 'sync would stop'}: ${haltMessage(halt)}`,
    )
  context.note(`${count(changes, 'change')} would be made; this was a dry run`)
  return halt && !needsPlanConfirmation(halt) ? 1 : 0
}

function codeOf({ halt, problems, pending, diverged, isSettling }: PassReport): number {
  if (halt) return 1
  return problems.length + pending + diverged > 0 || isSettling ? EXIT_PARTIAL : 0
}

function showStep(context: CommandContext, { pair }: PairSync, step: PlannedStep): void {
  if (context.json) {
    context.value({ local: pair.local, ...step })
    return
  }
  const { path, to, isFolder } = step
  const verb = stepVerb(step)
  context.line(
    shown(
      `  ${verb.padEnd(20)}  ${path}${isFolder ? '/' : ''}${to === undefined ? '' : ` -> ${to}`}`,
    ),
  )
}
