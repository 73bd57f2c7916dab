/** The `history retention`, `history find` and `purge` commands. */

import type { CheckSealedContentsResponse, PurgeResponse } from '../../api-protocol/index.js'
import { shellWord } from '../../base/index.js'
import { isClusterPath } from '../../client/index.js'
import { formatDuration, parseDuration } from '../../config/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { parseTarget } from '../api/target.js'
import { usageError } from '../output/errors.js'
import { count, grouped, humanBytes, localMinute, localTime, shown } from '../output/format.js'
import { confirmLoss } from '../questions.js'

/**
 * The retention periods. Each row holds the API field, the command-line option and the table label.
 */
const PERIODS = [
  ['allMs', 'all', 'All states'],
  ['hourlyMs', 'hourly', 'Hourly states'],
  ['dailyMs', 'daily', 'Daily states'],
  ['weeklyMs', 'weekly', 'Weekly states'],
  ['monthlyMs', 'monthly', 'Monthly states'],
] as const

/**
 * Runs `history retention show`: prints the retention periods, and whether all files in the
 * retained states can still be restored.
 */
export const retentionShow: CliCommand = async (context) => {
  const { client } = await context.node()
  const call = { signal: context.signal, timeoutMs: SCAN_TIMEOUT_MS }
  const retention = await client.history.showRetention({}, call)
  const { lockMs } = retention
  const { windows } = await client.versions.listUndoWindows({}, call)
  // A retention lock also protects the files in folders that have no undo window.
  const unkept = windows
    .filter(({ windowMs }) => windowMs === 0 && lockMs === 0)
    .map(({ path }) => path)
  const contents = await client.history.checkSealedContents({}, call)
  if (context.json) {
    const periods = Object.fromEntries(PERIODS.map(([field]) => [field, retention[field]]))
    context.value({ ...periods, lockMs, foldersNotKept: unkept, contents: contentsJson(contents) })
    return
  }
  const row = (label: string, text: string) => context.line(`${label.padEnd(16)}${text}`)
  for (const [field, , label] of PERIODS) {
    const ms = retention[field]
    row(label, ms === 0 ? 'not kept' : `kept for ${formatDuration(ms)}`)
  }
  row('Lock', lockMs === 0 ? 'none' : `snapshots cannot be deleted for ${formatDuration(lockMs)}`)
  row('Contents', contentsLine(contents))
  for (const path of unkept) {
    row(
      'Not protected',
      `${shown(path)}: replaced or removed files cannot be restored from history snapshots`,
    )
  }
  if (contents.incompleteStates > 0) context.note('list these files with: dps-node history verify')
}

/**
 * Converts the result of checking the files in retained states to the object printed with `--json`.
 */
export function contentsJson(contents: CheckSealedContentsResponse) {
  const { states, unreadStates, incompleteStates, purged, deleted, lost } = contents
  return { states, unreadStates, incompleteStates, purged, deleted, lost }
}

/**
 * Summarizes whether the files in the retained states can be restored, for example `2 files in 1 of
 * 3 history snapshots can't be restored: 2 deleted`.
 */
export function contentsLine(contents: CheckSealedContentsResponse): string {
  const { states, unreadStates, incompleteStates, purged, deleted, lost } = contents
  const unread =
    unreadStates === 0
      ? ''
      : `; this node has not yet fetched ${count(unreadStates, 'history snapshot')}`
  if (states === 0)
    return unreadStates === 0 ? 'there are no history snapshots yet' : `unknown${unread}`
  if (incompleteStates === 0)
    return `the cluster has all files in ${count(states, 'history snapshot')}${unread}`
  const causes = Object.entries({ lost, deleted, purged })
    .filter(([, files]) => files > 0)
    .map(([cause, files]) => `${grouped(files)} ${cause}`)
  const where = `${grouped(incompleteStates)} of ${count(states, 'history snapshot')}`
  return `${count(lost + deleted + purged, 'file')} in ${where} can't be restored: ${causes.join(', ')}${unread}`
}

/**
 * Runs `history retention set`: changes the retention periods or the retention lock. Asks for
 * confirmation if retained states or vault snapshots would be deleted as a result.
 */
export const retentionSet: CliCommand = async (context, _, options) => {
  const changes = Object.fromEntries(
    [...PERIODS, ['lockMs', 'lock'] as const].flatMap(([field, name]) => {
      const text = options[name]
      return text === undefined ? [] : [[field, durationOf(name, String(text))]]
    }),
  )
  if (Object.keys(changes).length === 0) {
    throw usageError('nothing to set', 'for example: dps-node history retention set --daily 90d')
  }
  const { client } = await context.node()
  const { signal } = context
  const before = await client.history.showRetention({}, { signal })
  const rule = {
    ...Object.fromEntries(PERIODS.map(([field]) => [field, before[field]])),
    lockMs: before.lockMs,
    ...changes,
  }
  const { endingStates } = await client.history.setRetention({ ...rule, dryRun: true }, { signal })
  const force = options.force === true
  const isShorter = PERIODS.some(([field]) => (changes[field] ?? before[field]) < before[field])
  const losses = isShorter ? await snapshotLosses(context) : []
  if (endingStates > 0) {
    losses.unshift(
      `${count(endingStates, 'history snapshot')} will be deleted now, along with any files that exist only there`,
    )
  }
  if (losses.length > 0) {
    await confirmLoss(context, {
      warning: losses.join('; '),
      force,
      hint: 'to set it anyway, add --force',
    })
  }
  await client.history.setRetention({ ...rule, force: force || endingStates > 0 }, { signal })
  await retentionShow(context, _, options)
}

/**
 * Returns a warning for each vault that may delete snapshots sooner under a shorter retention.
 * Vaults follow the same retention policy, and may have snapshots of states that the cluster no
 * longer has.
 */
async function snapshotLosses(context: CommandContext): Promise<string[]> {
  const { client } = await context.node()
  const { vaults } = await client.vaults.listVaults({}, { signal: context.signal })
  return vaults
    .filter(({ snapshots }) => snapshots > 1)
    .map(
      ({ summary, snapshots }) =>
        `the vault ${summary!.name} will delete up to ${count(snapshots - 1, 'older snapshot')} sooner`,
    )
}

/** Runs `history find`: lists the ranges of blocks in which a path or CID appears. */
export const historyFind: CliCommand = async (context, [given]) => {
  const text = String(given)
  const target = isClusterPath(text) ? { path: text } : { cid: (await parseTarget(text)).ref }
  const { client } = await context.node()
  context.progress.waiting('searching the history')
  const options = { signal: context.signal, timeoutMs: SCAN_TIMEOUT_MS }
  const { found } = await client.history.findInHistory(target, options)
  if (context.json) {
    for (const { path, cid, firstHeight, lastHeight, ...times } of found) {
      const firstTime = new Date(times.firstTimeMs).toISOString()
      const lastTime = new Date(times.lastTimeMs).toISOString()
      context.value({ path, cid, firstHeight, firstTime, lastHeight, lastTime })
    }
    return
  }
  const rows = found.map(({ path, cid, firstHeight, firstTimeMs, lastHeight, lastTimeMs }) => [
    firstHeight === lastHeight ? `block ${firstHeight}` : `blocks ${firstHeight} to ${lastHeight}`,
    `${localMinute(firstTimeMs)} to ${localMinute(lastTimeMs)}`,
    cid,
    shown(path),
  ])
  context.table(rows, 3)
}

/**
 * Timeout for calls that scan every path and may seal a new block, both of which are slow in a
 * large cluster.
 */
export const SCAN_TIMEOUT_MS = 3600_000

const KINDS: Record<string, string> = {
  file: 'file',
  version: 'earlier version',
  removed: 'in the trash',
  pin: 'pin',
}

/**
 * Runs `purge`: permanently destroys a path with all its earlier versions, or every file with a
 * given CID. It lists the affected items first, and asks for confirmation unless `--force` is
 * given.
 */
export const purge: CliCommand = async (context, [given], options) => {
  const text = String(given)
  const target = isClusterPath(text) ? { path: text } : { cid: (await parseTarget(text)).ref }
  const { client } = await context.node()
  const call = { signal: context.signal, timeoutMs: SCAN_TIMEOUT_MS }
  context.progress.waiting('searching all paths')
  const plan = await client.history.purge({ ...target, dryRun: true }, call)
  showPlan(context, plan)
  if (options.dryRun === true) return
  const { itemCount, sealedCount, planId } = plan
  const what = count(itemCount + plan.dropped.length, 'item')
  if (options.force !== true) {
    const sealed =
      sealedCount === 0 ? '' : `, including ${grouped(sealedCount)} in history snapshots`
    await confirmLoss(context, {
      warning: `this permanently destroys ${what}${sealed}`,
      force: false,
      hint: `to destroy the listed items: dps-node purge ${shellWord(text)} --force`,
    })
  }
  context.progress.waiting('purging')
  await client.history.purge({ ...target, planId }, call)
  if (context.json) {
    context.value({ event: 'purged', items: itemCount })
    return
  }
  const isShared = plan.others.length > 0
  context.line(
    `purged ${what}${isShared ? ', except for data shared with other files' : ' permanently'}`,
  )
  const bytes = isShared ? 'the data that no other file uses' : 'the data'
  context.note(
    `the nodes are now deleting ${bytes}; pinned, published and downloaded copies remain, as do unfinished S3, tus and Nextcloud uploads`,
  )
  const { vaults } = await client.vaults.listVaults({}, { signal: context.signal })
  for (const { summary, isReadOnly, lockMs, lockedUntilMs } of vaults) {
    const untilMs = Math.max(lockedUntilMs, lockMs > 0 ? Date.now() + lockMs : 0)
    const when =
      untilMs > Date.now()
        ? `until its Object Lock expires, around ${localTime(untilMs)}`
        : 'until its next prune, which starts now'
    context.note(
      `the vault ${summary!.name} keeps the data ${isReadOnly ? 'as long as it is read-only for this cluster' : when}`,
    )
  }
}

function showPlan(
  context: CommandContext,
  { items, itemCount, dropped, others }: PurgeResponse,
): void {
  if (context.json) {
    for (const [event, list] of [
      ['listed', items],
      ['stays', others],
    ] as const) {
      for (const { path, kind, cid, sizeBytes, isSealed } of list) {
        context.value({ event, path, kind, cid, sizeBytes, sealed: isSealed })
      }
    }
    for (const path of dropped) context.value({ event: 'listed', path, kind: 'removed' })
    return
  }
  const rows = items.map(({ path, kind, sizeBytes, isSealed }) => [
    `  ${shown(path)}`,
    KINDS[kind] ?? kind,
    kind === 'pin' ? '' : humanBytes(sizeBytes),
    isSealed ? 'in history snapshots' : '',
  ])
  context.line('to be destroyed:')
  context.table(
    [...rows, ...dropped.map((path) => [`  ${shown(path)}`, KINDS.removed!, '', ''])],
    0,
  )
  if (itemCount > items.length) context.line(`  and ${grouped(itemCount - items.length)} more`)
  if (others.length === 0) return
  context.line('these share the same data and will be kept:')
  context.table(
    others.map(({ path, kind }) => [`  ${shown(path)}`, KINDS[kind] ?? kind]),
    0,
  )
  context.note(
    'note: as long as this data exists, the purged files that contained it can still be viewed and restored from history snapshots',
  )
  context.note(`to destroy the data everywhere, purge it by CID: dps-node purge ${others[0]!.cid}`)
}

function durationOf(name: string, text: string): number {
  const ms = text === '0' ? 0 : parseDuration(text)
  if (ms !== undefined) return ms
  throw usageError(
    `invalid value for --${name}: ${JSON.stringify(text)}`,
    'accepted: 0, or a duration like 12h, 30d or 52w',
  )
}
