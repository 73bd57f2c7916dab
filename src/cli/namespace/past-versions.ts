/**
 * The `undo`, `versions`, `restore` and `trash` commands, which list and restore replaced and
 * removed entries.
 *
 * The node keeps an entry that was replaced or removed as an earlier version for a retention
 * period, which `trash keep` sets for the drive or for one folder. The trash consists of the
 * earlier versions that were removed rather than replaced. The node does the actual work; these
 * commands parse the arguments, ask for confirmation and format the results.
 *
 * `trash empty` and `trash keep` can destroy data permanently, including files that history
 * snapshots refer to. Both therefore do a dry run first, show what would be lost, and ask for
 * confirmation. `trash empty` passes the log index of its dry run to the real call, so that it
 * never deletes items that reached the trash after the user saw the list.
 */

import type {
  PastItems,
  PastVersion,
  SealedFiles,
  UndoResponse_Restored,
} from '../../api-protocol/index.js'
import { shellWord, writablePaths } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { formatDuration, parseDuration } from '../../config/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { memberNames } from '../api/node-names.js'
import { isoTime, ownFolders } from '../api/paths.js'
import { clusterPath } from '../api/target.js'
import { expectedOf, sinceOf } from '../options.js'
import { EXIT_PARTIAL, usageError } from '../output/errors.js'
import { count, humanBytes, localDay, localMinute, shown, someOf } from '../output/format.js'
import { confirmLoss } from '../questions.js'
import { detourText, restoreWithChoice } from './namesakes.js'

/**
 * Maximum number of entries that `undo` lists individually. If there are more, it also prints the
 * total.
 */
const NAMED_MAX = 20

/**
 * Implements `undo`: reverts the caller's last change, a specific change, or all changes since a
 * given time. Exits with 3 if only some entries could be reverted, and with 1 if none could.
 */
export const undo: CliCommand = async (context, [given], options) => {
  const path = given === undefined ? '' : clusterPath(String(given))
  const { since, change } = options as { since?: string; change?: string }
  if (since !== undefined && change !== undefined)
    throw usageError("--since and --change can't be used together", 'use only one of them')
  const when =
    since !== undefined
      ? sinceOf(since)
      : change !== undefined
        ? { change: changeNumber(change) }
        : {}
  const { client } = await context.node()
  const { signal, json } = context
  const request = { path, ...when, intoShared: options.intoShared === true }
  const avoided = new Set<string>()
  let undone = 0
  let hasRemoved = false
  const failures: string[] = []
  context.progress.waiting('undoing')
  for await (const { entries } of client.versions.undo(request, { signal })) {
    for (const entry of entries) {
      const { path, error, hint, movedTo } = entry
      if (error !== '') {
        failures.push(error)
        context.noteAsIs(`not undone: ${error}${hint === '' ? '' : `; ${context.hint(hint)}`}`)
        continue
      }
      undone++
      if (entry.detour) avoided.add(detourText(entry.detour))
      const event = UNDONE[entry.change] ?? 'restored'
      hasRemoved ||= event === 'removed'
      if (json) context.value({ event, path, ...(movedTo !== '' && { from: movedTo }) })
      else if (undone <= NAMED_MAX) context.line(undoneLine(event, entry))
    }
  }
  if (undone > NAMED_MAX && !json)
    context.line(
      `undid changes to ${count(undone, 'file or folder', 'files and folders')} in total`,
    )
  for (const text of avoided) context.noteAsIs(text)
  if (hasRemoved && !json)
    context.note('the removed items are in the trash; see: dps-node trash ls')
  if (undone === 0 && failures.length === 0) context.note('there are no changes to undo')
  if (failures.length === 0) return 0
  return undone > 0 ? EXIT_PARTIAL : 1
}

/**
 * Returns the folder that a command applies to when no path is given: the caller's only writable
 * folder, or '' for the whole drive. Throws a usage error if the caller has several writable
 * folders.
 */
async function defaultFolder(context: CommandContext, client: ApiClient): Promise<string> {
  const folders = await limitedFolders(context, client)
  // If there is no writable folder, let the node reject the request and explain why.
  if (folders.length <= 1) return folders[0] ?? ''
  throw usageError('a path is required', `specify one of your folders: ${folders.join(', ')}`)
}

/** Returns the caller's writable folders, or an empty list if they include the whole drive. */
async function limitedFolders(context: CommandContext, client: ApiClient): Promise<string[]> {
  if (!context.isRemote) return []
  const folders = writablePaths(await client.access.whoAmI({}, { signal: context.signal }))
  return folders.includes('/') ? [] : folders
}

/**
 * Maps a kind of change to the event that is reported when it is undone. All other kinds are
 * reported as `restored`.
 */
const UNDONE: Record<string, string> = { added: 'removed', moved: 'moved' }

function undoneLine(
  event: string,
  { path, movedTo, change, endedAtMs }: UndoResponse_Restored,
): string {
  if (event === 'moved') return `moved ${shown(movedTo)} back to ${shown(path)}`
  return `${event} ${shown(path)}, which was ${change} at ${localMinute(endedAtMs)}`
}

/**
 * Implements `versions`: lists the current and earlier versions of a path, with who wrote and who
 * replaced each one.
 */
export const versions: CliCommand = async (context, [given]) => {
  const path = clusterPath(String(given))
  const { client } = await context.node()
  const { signal } = context
  const { versions } = await client.versions.listVersions({ path }, { signal })
  const now = await client.namespace.statPath({ path }, { signal }).catch(() => undefined)
  if (context.json) {
    for (const version of versions) context.value(versionJson(version))
    return
  }
  const authors = [now?.putBy ?? '', ...versions.flatMap(({ putBy, endedBy }) => [putBy, endedBy])]
  const who = authorLabels(context, authors, (await memberNames(context)).names)
  const current = now?.entry
    ? [
        [
          'now',
          localMinute(isoTime(now.entry.mtimeNs)),
          size(now.entry),
          who(now.putBy, now.putActor),
          '',
        ],
      ]
    : []
  const rows = versions.map((version) => [
    String(version.number),
    localMinute(isoTime(version.mtimeNs)),
    size(version),
    who(version.putBy, version.putActor),
    ending(version, who),
  ])
  context.table([['VERSION', 'MODIFIED', 'SIZE', 'BY', ''], ...current, ...rows], 4)
  const [latest] = versions
  if (latest === undefined) return
  context.note(`to restore a version, run: dps-node restore ${shellWord(path)} ${latest.number}`)
}

/**
 * Implements `restore`: restores the given earlier version of a path, or the most recent one by
 * default.
 */
export const restore: CliCommand = async (context, [given, version], options) => {
  const path = clusterPath(String(given))
  const { to } = options as { to?: string }
  const number = version === undefined ? 0 : versionNumber(String(version), path)
  const { client } = await context.node()
  const request = {
    path,
    number,
    to: to === undefined ? '' : clusterPath(to),
    ...expectedOf(options),
  }
  const restored = await restoreWithChoice(
    context,
    options,
    (namesakes) => client.versions.restore({ ...request, namesakes }, { signal: context.signal }),
    ({ detour }) => ({ detours: detour ? [detour] : [] }),
  )
  if (context.json) {
    const { path, version, replaced } = restored
    context.value({ event: 'restored', path, version, replaced })
  } else {
    context.line(`restored ${shown(restored.path)}`)
  }
}

const NUMBER = /^[1-9]\d{0,14}$/

function changeNumber(text: string): number {
  if (NUMBER.test(text)) return Number(text)
  throw usageError(
    `${JSON.stringify(text)} is not a valid change number`,
    'undo prints the number when it refuses to undo a change',
  )
}

function versionNumber(text: string, path: string): number {
  if (NUMBER.test(text)) return Number(text)
  throw usageError(
    `${JSON.stringify(text)} is not a valid version number`,
    `list the versions with: dps-node versions ${shellWord(path)}`,
  )
}

/**
 * Implements `trash ls`: lists removed entries and how long each is kept. With `--all`, it also
 * lists replaced versions.
 */
export const trashList: CliCommand = async (context, _, options) => {
  const all = options.all === true
  const { client } = await context.node()
  const names = context.json ? new Map() : (await memberNames(context)).names
  for await (const { versions } of client.versions.listTrash({ all }, { signal: context.signal })) {
    if (context.json) for (const version of versions) context.value(versionJson(version))
    else {
      const who = authorLabels(
        context,
        versions.map(({ endedBy }) => endedBy),
        names,
      )
      const rows = versions.map((version) => [
        `${shown(version.path)}${version.kind === 'directory' ? '/' : ''}`,
        size(version),
        ending(version, who),
        keptUntil(version),
      ])
      context.table(rows, 0)
    }
    if (context.out.closed) return
  }
}

/**
 * Timeout for calls that scan every file in the trash or in a folder, which is slow if there are
 * many.
 */
const SCAN_TIMEOUT_MS = 3600_000

/**
 * Implements `trash empty`: previews what would be lost, asks for confirmation, and then
 * permanently deletes the items in the trash.
 */
export const trashEmpty: CliCommand = async (context, [given], options) => {
  const path = given === undefined ? '' : clusterPath(String(given))
  const [force, keepHistory] = [options.force === true, options.keepHistory === true]
  const { client } = await context.node()
  const call = { signal: context.signal, timeoutMs: SCAN_TIMEOUT_MS }
  const selection = {
    keepHistory,
    all: options.all === true,
    path: path || (await defaultFolder(context, client)),
  }
  const preview = await client.versions.emptyTrash({ ...selection, dryRun: true }, call)
  const sealed = preview.sealed?.files ? preview.sealed : undefined
  const isTaken = sealed !== undefined && preview.mayForce && !keepHistory
  const losses = [
    preview.items?.count && `this will permanently delete ${pastItems(preview.items)}`,
    isTaken && `history snapshots will lose ${sealedFiles(sealed)}`,
  ].filter(Boolean)
  if (losses.length > 0) {
    const spare = isTaken ? 'keep the files in history snapshots with: --keep-history; ' : ''
    const hint = `${spare}delete everything listed with: --force`
    await confirmLoss(context, { warning: losses.join('; '), force, hint })
  }
  const request = { ...selection, force: isTaken, untilIndex: preview.index }
  const { dropped } = await client.versions.emptyTrash(request, call)
  if (context.json) context.value({ event: 'emptied', dropped })
  else context.line(dropped === 0 ? 'nothing was deleted' : `deleted ${count(dropped, 'item')}`)
  if (sealed !== undefined && !isTaken) {
    const who = preview.mayForce ? '' : '; only an admin can delete them'
    context.noteAsIs(`kept because they are in history snapshots: ${sealedFiles(sealed)}${who}`)
  }
  if ((await ownFolders(context, client)) !== undefined) return
  const retention = await client.history.showRetention({}, call).catch(() => undefined)
  if (retention !== undefined && retention.lockMs > 0) {
    context.note('files in locked history snapshots are kept; see: dps-node history retention show')
  }
}

/** Formats a count of items with a few examples, such as `22 items: /a, /b/ and 20 more`. */
function pastItems({ count: total, examples }: PastItems): string {
  return `${count(total, 'item')}: ${someOf(examples, total)}`
}

/**
 * Formats the number and size of files in history snapshots with a few examples, such as
 * `7 files (2 MiB): /a, /b and others`.
 */
function sealedFiles({ files, sizeBytes, examples }: SealedFiles): string {
  const more = files > examples.length ? ' and others' : ''
  return `${count(files, 'file')} (${humanBytes(sizeBytes)}): ${examples.map(shown).join(', ')}${more}`
}

/**
 * Implements `trash keep`: shows or sets how long removed and replaced files are kept. Asks for
 * confirmation if the new period would delete anything early.
 */
export const trashKeep: CliCommand = async (context, [given, folder], options) => {
  if (given === undefined) return showWindows(context)
  const text = String(given)
  const inherit = text === 'default'
  const windowMs = text === '0' || inherit ? 0 : parseDuration(text)
  if (windowMs === undefined) {
    const accepted = 'accepted: 0, a duration like 30d, or "default" (for a folder)'
    throw usageError(`invalid duration: ${JSON.stringify(text)}`, accepted)
  }
  const path = folder === undefined ? '/' : clusterPath(String(folder))
  const { client } = await context.node()
  const call = { signal: context.signal, timeoutMs: SCAN_TIMEOUT_MS }
  const request = { windowMs, path, inherit, ...expectedOf(options) }
  const { sealed, shortened } = await client.versions.setUndoWindow(
    { ...request, dryRun: true },
    call,
  )
  const losses = [
    shortened?.count &&
      `the new period also applies to items that are already kept, and may immediately delete ${pastItems(shortened)}`,
    sealed?.files &&
      `history snapshots will lose each file as soon as it is replaced or removed. They currently contain ${sealedFiles(sealed)}`,
  ].filter(Boolean)
  if (losses.length > 0) {
    await confirmLoss(context, {
      warning: losses.join('; '),
      force: options.force === true,
      hint: `to set it anyway, run: dps-node trash keep ${text} ${shellWord(path)} --force`,
    })
  }
  const force = options.force === true || Boolean(sealed?.files)
  await client.versions.setUndoWindow({ ...request, force }, call)
  const files = `removed and replaced files${path === '/' ? '' : ` in ${shown(path)}`}`
  if (context.json) context.value({ event: 'set', path, windowMs: inherit ? null : windowMs })
  else if (inherit) context.line(`${files} now use the parent folder's retention period`)
  else if (windowMs === 0) context.line(`${files} are no longer kept, even in version history`)
  else context.line(`${files} are kept for ${formatDuration(windowMs)}`)
  if (path !== '/') {
    context.note(
      `items already in the trash are kept for at least their original period; to delete them now, run: dps-node trash empty ${shellWord(path)} --all`,
    )
  }
  const retention = await client.history.showRetention({}, call).catch(() => undefined)
  const { hourlyMs = 0, dailyMs = 0, weeklyMs = 0, monthlyMs = 0 } = retention ?? {}
  const longestMs = Math.max(hourlyMs, dailyMs, weeklyMs, monthlyMs)
  if (windowMs === 0 || longestMs <= windowMs) return
  context.note(
    `version history may keep them for up to ${formatDuration(longestMs)}; see: dps-node history retention show`,
  )
}

async function showWindows(context: CommandContext): Promise<undefined> {
  const { client } = await context.node()
  const { windows } = await client.versions.listUndoWindows({}, { signal: context.signal })
  if (context.json) {
    for (const { path, windowMs } of windows) context.value({ path, windowMs })
    return
  }
  const kept = (ms: number) => (ms === 0 ? 'not kept' : `kept for ${formatDuration(ms)}`)
  context.table(
    windows.map(({ path, windowMs }) => [shown(path), kept(windowMs)]),
    0,
  )
}

type AuthorLabel = (node: string, actor: string) => string

/**
 * Returns a function that labels the author of a change: the actor if one was recorded, otherwise
 * the node.
 */
function authorLabels(
  context: CommandContext,
  nodes: readonly string[],
  names: ReadonlyMap<string, string>,
): AuthorLabel {
  const idOf = context.peerLabels(nodes)
  return (node, actor) => (actor === '' ? (names.get(node) ?? idOf(node)) : shown(actor))
}

/**
 * Describes when and by whom a version was replaced or removed, for example
 * `replaced 2026-12-24 18:00 by mira`.
 */
function ending(version: PastVersion, who: AuthorLabel): string {
  const { isReplaced, endedAtMs, endedBy, endedActor, formerPath } = version
  return `${isReplaced ? 'replaced' : 'removed'} ${localMinute(endedAtMs)} by ${who(endedBy, endedActor)}${formerPath ? `, as ${shown(formerPath)}` : ''}`
}

function size({ kind, sizeBytes }: { kind: string; sizeBytes: number }): string {
  return kind === 'file' ? humanBytes(sizeBytes) : kind
}

/**
 * Describes how long a version is retained, for example `kept until 2026-12-29, in history until
 * 2027-01-21`.
 */
function keptUntil({ keptUntilMs, historyUntilMs }: PastVersion): string {
  const longer =
    historyUntilMs > keptUntilMs ? `, in history until ${localDay(historyUntilMs)}` : ''
  return `kept until ${localDay(keptUntilMs)}${longer}`
}

function versionJson(version: PastVersion): Record<string, unknown> {
  const { number, path, kind, cid, sizeBytes, mtimeNs, putBy, isReplaced, change } = version
  return {
    number,
    id: version.id,
    path,
    formerPath: version.formerPath || null,
    kind,
    cid: cid === '' ? null : cid,
    sizeBytes,
    mtime: kind === 'directory' ? null : isoTime(mtimeNs),
    putBy: putBy === '' ? null : putBy,
    putActor: version.putActor || null,
    replaced: isReplaced,
    change,
    endedAt: new Date(version.endedAtMs).toISOString(),
    endedBy: version.endedBy,
    endedActor: version.endedActor || null,
    keptUntil: new Date(version.keptUntilMs).toISOString(),
    historyUntil:
      version.historyUntilMs === 0 ? null : new Date(version.historyUntilMs).toISOString(),
  }
}
