/**
 * The commands `undo`, `versions`, `restore` and `trash`, which list and restore replaced and removed
 * entries.
 */
import { shellWord } from '../../base/index.js'
import { formatDuration, parseDuration } from '../../config/index.js'
import type { PastVersion, UndoResponse_Restored } from '../../gateway/index.js'
import type { CliCommand, Session } from '../api/session.js'
import { clusterPath } from '../api/target.js'
import { EXIT_PARTLY, usageError } from '../output/errors.js'
import { count, humanBytes, localDay, localMinute, shown } from '../output/format.js'
import { sinceOf } from '../program/options.js'
import { entryAt, isoTime } from './paths.js'

/** With more entries than this, `undo` prints only their number. */
const NAMED_MAX = 20

export const undo: CliCommand = async (session, [given], options) => {
  const path = given === undefined ? '' : clusterPath(String(given))
  const { since } = options as { since?: string }
  const when = since === undefined ? {} : sinceOf(since)
  const { client } = await session.node()
  const { signal, json } = session
  let undone = 0
  const failures: string[] = []
  session.progress.waiting('undoing')
  for await (const { entries } of client.versions.undo({ path, ...when }, { signal })) {
    for (const entry of entries) {
      const { path, error, hint, movedTo } = entry
      if (error !== '') {
        failures.push(error)
        session.note(`not undone: ${error}${hint === '' ? '' : `; ${hint}`}`)
        continue
      }
      undone++
      const event = UNDONE[entry.change] ?? 'restored'
      if (json) session.value({ event, path, ...(movedTo !== '' && { from: movedTo }) })
      else if (undone <= NAMED_MAX) session.line(undoneLine(event, entry))
    }
  }
  if (undone > NAMED_MAX && !json)
    session.line(
      `undid the changes of ${count(undone, 'file or folder', 'files and folders')} in all`,
    )
  if (undone === 0 && failures.length === 0) session.note('nothing was changed since')
  if (failures.length === 0) return 0
  return undone > 0 ? EXIT_PARTLY : 1
}

/** Maps a change to the word for its undoing. All other changes are undone by restoring an entry. */
const UNDONE: Record<string, string> = { added: 'removed', moved: 'moved' }

function undoneLine(
  event: string,
  { path, movedTo, change, endedAtMs }: UndoResponse_Restored,
): string {
  if (event === 'moved') return `moved ${shown(movedTo)} back to ${shown(path)}`
  return `${event} ${shown(path)}, which was ${change} at ${localMinute(endedAtMs)}`
}

export const versions: CliCommand = async (session, [given]) => {
  const path = clusterPath(String(given))
  const { client } = await session.node()
  const { signal } = session
  const { versions } = await client.versions.listVersions({ path }, { signal })
  const now = await entryAt(client, path, { stale: false, signal }).catch(() => undefined)
  if (session.json) {
    for (const version of versions) session.value(versionJson(version))
    return
  }
  const current =
    now === undefined ? [] : [['now', localMinute(isoTime(now.mtimeNs)), size(now), '']]
  const ending = endings(session, versions)
  const rows = versions.map((version) => [
    String(version.number),
    localMinute(isoTime(version.mtimeNs)),
    size(version),
    ending(version),
  ])
  session.table([['VERSION', 'MODIFIED', 'SIZE', ''], ...current, ...rows], 3)
  const [latest] = versions
  if (latest === undefined) return
  session.note(`bring one back with: dps-node restore ${shellWord(path)} ${latest.number}`)
}

/** Restores a past version of a path: the given one, or the latest. */
export const restore: CliCommand = async (session, [given, version], options) => {
  const path = clusterPath(String(given))
  const { to } = options as { to?: string }
  const number = version === undefined ? 0 : versionNumber(String(version), path)
  const { client } = await session.node()
  const request = { path, number, to: to === undefined ? '' : clusterPath(to) }
  const restored = await client.versions.restore(request, { signal: session.signal })
  if (session.json) {
    const { path, version, replaced } = restored
    session.value({ event: 'restored', path, version, replaced })
  } else {
    session.line(`restored ${shown(restored.path)}`)
  }
}

function versionNumber(text: string, path: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text)
  throw usageError(
    `${JSON.stringify(text)} is not the number of a version`,
    `list them with: dps-node versions ${shellWord(path)}`,
  )
}

export const trashList: CliCommand = async (session, _, options) => {
  const all = options.all === true
  const { client } = await session.node()
  for await (const { versions } of client.versions.listTrash({ all }, { signal: session.signal })) {
    if (session.json) for (const version of versions) session.value(versionJson(version))
    else {
      const ending = endings(session, versions)
      const rows = versions.map((version) => [
        `${shown(version.path)}${version.kind === 'directory' ? '/' : ''}`,
        size(version),
        ending(version),
        keptUntil(version),
      ])
      session.table(rows, 0)
    }
    if (session.out.closed) return
  }
}

export const trashEmpty: CliCommand = async (session, _, options) => {
  const all = options.all === true
  const { client } = await session.node()
  const { dropped } = await client.versions.emptyTrash({ all }, { signal: session.signal })
  if (session.json) session.value({ event: 'emptied', dropped })
  else session.line(dropped === 0 ? 'nothing was dropped' : `dropped ${count(dropped, 'item')}`)
  const { signal } = session
  const retention = await client.history.showRetention({}, { signal }).catch(() => undefined)
  if (retention !== undefined && retention.lockMs > 0) {
    session.note('the locked history keeps its files; see: dps-node history retention show')
  }
}

export const trashKeep: CliCommand = async (session, [given]) => {
  const text = String(given)
  const windowMs = text === '0' ? 0 : parseDuration(text)
  if (windowMs === undefined) {
    throw usageError(`bad duration: ${JSON.stringify(text)}`, 'accepted: 0, or a duration like 30d')
  }
  const { client } = await session.node()
  await client.versions.setUndoWindow({ windowMs }, { signal: session.signal })
  const { signal } = session
  const retention = await client.history.showRetention({}, { signal }).catch(() => undefined)
  const { hourlyMs = 0, dailyMs = 0, weeklyMs = 0, monthlyMs = 0 } = retention ?? {}
  const longestMs = Math.max(hourlyMs, dailyMs, weeklyMs, monthlyMs)
  if (session.json) session.value({ event: 'set', windowMs })
  else if (windowMs === 0) session.line('removed and replaced files are no longer kept')
  else session.line(`removed and replaced files are kept for ${formatDuration(windowMs)}`)
  if (windowMs === 0 || longestMs <= windowMs) return
  session.note(
    `the history may keep them for up to ${formatDuration(longestMs)}; see: dps-node history retention show`,
  )
}

/** Returns a function that says how a version ended, for example `replaced 2026-12-24 18:00 by 12D3KooWabcd`. */
function endings(session: Session, versions: readonly PastVersion[]) {
  const label = session.peerLabels(versions.map(({ endedBy }) => endedBy))
  return ({ isReplaced, endedAtMs, endedBy }: PastVersion): string =>
    `${isReplaced ? 'replaced' : 'removed'} ${localMinute(endedAtMs)} by ${label(endedBy)}`
}

function size({ kind, sizeBytes }: { kind: string; sizeBytes: number }): string {
  return kind === 'file' ? humanBytes(sizeBytes) : kind
}

/** For example `kept until 2026-12-29, by the history until 2027-01-21`. */
function keptUntil({ keptUntilMs, historyUntilMs }: PastVersion): string {
  const longer =
    historyUntilMs > keptUntilMs ? `, by the history until ${localDay(historyUntilMs)}` : ''
  return `kept until ${localDay(keptUntilMs)}${longer}`
}

function versionJson(version: PastVersion): Record<string, unknown> {
  const { number, path, kind, cid, sizeBytes, mtimeNs, putBy, isReplaced, change } = version
  return {
    number,
    path,
    kind,
    cid: cid === '' ? null : cid,
    sizeBytes,
    mtime: kind === 'directory' ? null : isoTime(mtimeNs),
    putBy: putBy === '' ? null : putBy,
    replaced: isReplaced,
    change,
    endedAt: new Date(version.endedAtMs).toISOString(),
    endedBy: version.endedBy,
    keptUntil: new Date(version.keptUntilMs).toISOString(),
    historyUntil:
      version.historyUntilMs === 0 ? null : new Date(version.historyUntilMs).toISOString(),
  }
}
