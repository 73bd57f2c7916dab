/**
 * Decides which part of the past a holder's grants cover. This module is pure.
 *
 * There is one rule: something from the past is visible only if it was within the person's reach at
 * that point in the log, unless an admin has chosen to show the past of one of their folders. Time
 * is measured in log indexes, so a wrong clock has no effect.
 *
 * A token, device or S3 key has a start of its own if it was limited to folders when it was created.
 * It never exceeds its user or its parent token either way. A grant without a start, such as one
 * from an older release, covers the whole past.
 */

import { type Folders, WriteScope } from '../../base/index.js'
import type { Grant, ReachSpan } from '../../wire/state/types.js'
import { commonPaths, isInScope } from '../namespace/index.js'

/** Returns the folders that grants covered just before the command at a log index. */
export function foldersAt(grants: readonly Grant[], index: number): Folders {
  const pathsOf = (spans: readonly ReachSpan[]) =>
    spans
      .filter(({ afterIndex, untilIndex }) => afterIndex < index && index <= untilIndex)
      .map(({ path }) => path)
  const active = grants.filter(({ isSuspended }) => !isSuspended)
  const spansOf = (grant: Grant) => [...namesOf(grant), ...(grant.earlierReach ?? [])]
  const named = {
    paths: pathsOf(active.flatMap(spansOf)),
    readOnlyPaths: pathsOf(active.filter(({ isReadOnly }) => isReadOnly).flatMap(spansOf)),
  }
  if (!grants.some(({ sinceIndex }) => sinceIndex)) return named
  const reach = giving(grants).flatMap((grant) =>
    grant.showsPast ? spansOf(grant) : reachOf(grant),
  )
  const paths = commonPaths(named.paths, pathsOf(reach))
  const scope = new WriteScope(named)
  return { paths, readOnlyPaths: paths.filter((path) => scope.isReadOnly(path)) }
}

/** Returns the log indexes after which the result of {@link foldersAt} can change. */
export function turningPoints({ formerPaths, sinceIndex, earlierReach = [] }: Grant): number[] {
  return [
    ...formerPaths.map(({ untilIndex }) => untilIndex),
    ...earlierReach.flatMap(({ afterIndex, untilIndex }) => [afterIndex, untilIndex]),
    ...(sinceIndex ? [sinceIndex] : []),
  ]
}

/**
 * Returns the folders whose past is visible from before the holder had access. They include those
 * that a wider folder has replaced, under the paths that they had when they were granted.
 */
export function pathsWithPast(grants: readonly Grant[]): string[] {
  const shown = giving(grants).flatMap((grant) => (coversWholePast(grant) ? grant.path : []))
  const granted = grants.filter(({ path, isSuspended }) => !isSuspended && isInScope(shown, path))
  const replaced = giving(grants)
    .flatMap((grant) => (!coversWholePast(grant) && grant.earlierReach) || [])
    .filter(({ afterIndex }) => afterIndex === 0)
  return [...new Set([...granted, ...replaced].map(({ path }) => path))]
}

/** Returns the latest start of the grants that hide their past, or 0 if there are none. */
export function latestStart(grants: readonly Grant[]): number {
  return Math.max(0, ...grants.map((grant) => (coversWholePast(grant) ? 0 : grant.sinceIndex!)))
}

/** An edit of a user's grants. */
export interface GrantEdit {
  before: readonly Grant[]
  /** The user's folders after the edit. */
  paths: readonly string[]
  /** The log index at which new grants start. If undefined, they cover the whole past. */
  index: number | undefined
  showPast?: readonly string[] | undefined
  hidePast?: readonly string[] | undefined
}

/**
 * Adds the fields that limit its past to one of a user's grants after an edit. A folder that the
 * user keeps also keeps its start. If the edit replaces a folder with a wider or narrower one, the
 * part that they have in common keeps it too, and an opt-in stays with that part.
 */
export function withStart(grant: Grant, edit: GrantEdit): Grant {
  const { path } = grant
  const before = giving(edit.before)
  const old = before.find((each) => each.path === path)
  const dropped = before.filter((each) => !edit.paths.includes(each.path))
  const isHidden = edit.hidePast?.includes(path) ?? false
  const sinceIndex = old && !isHidden ? old.sinceIndex : (old?.sinceIndex ?? edit.index)
  if (sinceIndex === undefined) return grant
  // The new grant has the former paths of this one, so no other one may vouch for their past.
  const outer = innermostGrant(edit.before, path)
  const isShown = old ? old.showsPast : outer && dropped.includes(outer) && coversWholePast(outer)
  const showsPast = !isHidden && (isShown || edit.showPast?.includes(path))
  const replaced = dropped.flatMap((each) => {
    if (isInScope([path], each.path)) return [...shownPastOf(each), ...reachOf(each)]
    return isInScope([each.path], path) ? overlap(namesOf(grant), reachOf(each)) : []
  })
  const untilStart = overlap(replaced, [{ path: '/', afterIndex: 0, untilIndex: sinceIndex }])
  // A span without a start comes from a grant that covered the whole past.
  const earlierReach = [...(old?.earlierReach ?? []), ...untilStart].filter(
    ({ afterIndex }) => !isHidden || afterIndex > 0,
  )
  return {
    ...grant,
    sinceIndex,
    ...(showsPast && { showsPast }),
    ...(earlierReach.length > 0 && { earlierReach }),
  }
}

/** Returns the innermost grant that is in effect and contains a path. */
export function innermostGrant(grants: readonly Grant[], path: string): Grant | undefined {
  return grants
    .filter((grant) => !grant.isSuspended && isInScope([grant.path], path))
    .sort((a, b) => b.path.length - a.path.length)[0]
}

function coversWholePast({ sinceIndex, showsPast }: Grant): boolean {
  return !sinceIndex || showsPast === true
}

/** Returns the grants that give access of their own. */
function giving(grants: readonly Grant[]): Grant[] {
  return grants.filter(({ isSuspended, onlyRestricts }) => !isSuspended && !onlyRestricts)
}

/** Returns the paths that a grant's entry has had, and when. */
function namesOf({ path, formerPaths }: Grant): ReachSpan[] {
  return [...formerPaths, { path, untilIndex: Number.MAX_SAFE_INTEGER }]
    .map((each, at) => ({ ...each, afterIndex: formerPaths[at - 1]?.untilIndex ?? -1 }))
    .filter(({ path }) => path !== '')
}

/** Returns where and when the holder has really had access to a grant's entry. */
function reachOf(grant: Grant): ReachSpan[] {
  const { sinceIndex: afterIndex = 0, earlierReach = [] } = grant
  const started = { path: '/', afterIndex, untilIndex: Number.MAX_SAFE_INTEGER }
  return [...earlierReach, ...overlap(namesOf(grant), [started])]
}

/** Returns the part of the past from before a grant's start that an admin has chosen to show. */
function shownPastOf(grant: Grant): ReachSpan[] {
  const before = { path: '/', afterIndex: 0, untilIndex: grant.sinceIndex ?? 0 }
  return grant.showsPast ? overlap(namesOf(grant), [before]) : []
}

/** Returns the paths and periods that both lists cover. */
function overlap(some: readonly ReachSpan[], others: readonly ReachSpan[]): ReachSpan[] {
  return some.flatMap((a) =>
    others.flatMap((b) => {
      const afterIndex = Math.max(a.afterIndex, b.afterIndex)
      const untilIndex = Math.min(a.untilIndex, b.untilIndex)
      const paths = afterIndex < untilIndex ? commonPaths([a.path], [b.path]) : []
      return paths.map((path) => ({ path, afterIndex, untilIndex }))
    }),
  )
}
