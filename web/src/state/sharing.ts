/**
 * Tracks which files and folders are shared, for the markers in listings. It uses the same lists as
 * the Share dialog, so a marker reveals nothing that the user can't look up there.
 */
import { useEffect, useState } from 'react'
import { ownFolderOf } from '../../../src/base/write-scope'
import { listLinks, type Person } from '../api/people'
import { changeListeners } from './changes'
import { sharedItem, shownLink } from './links'
import { displayNameOf, person, readUsers } from './person'
import { includesAny } from './place'
import { Store, useStore } from './store'
import { useQuery } from './use-query'

/** Polling interval, because the change stream doesn't report new links and permissions. */
const EVERY_MS = 30_000
/** Delay that combines the moves and deletions of one operation into one refresh. */
const SETTLE_MS = 300

export interface SharedWith {
  /** Display names of the people who were given this folder, or "you". */
  people: string[]
  /** Number of working links. */
  links: number
}

/** The entries that are shared directly, by path. */
export const sharing = new Store<ReadonlyMap<string, SharedWith>>(new Map())

async function readSharing(who: Person, signal: AbortSignal): Promise<Map<string, SharedWith>> {
  const isAdmin = who.role === 'admin'
  const [links, users] = await Promise.all([
    listLinks({ signal }),
    isAdmin ? readUsers(signal) : [],
  ])
  const found = new Map<string, SharedWith>()
  const at = (path: string) => {
    if (!found.has(path)) found.set(path, { people: [], links: 0 })
    return found.get(path)!
  }
  for (const { path, isBroken, expiresAtMs } of links)
    if (!isBroken && (expiresAtMs === 0 || expiresAtMs > Date.now())) at(path).links++
  for (const user of users)
    if (user.role !== 'admin')
      for (const path of user.paths) at(path).people.push(displayNameOf(user))
  for (const path of who.paths)
    if (path !== '/' && path !== ownFolderOf(who.user)) at(path).people.push('you')
  return found
}

/**
 * Keeps {@link sharing} up to date while the component is mounted.
 *
 * @param key triggers an immediate refresh when it changes
 */
export function useFollowSharing(key: string): void {
  const who = useStore(person)
  const dialogs = [useStore(sharedItem), useStore(shownLink)].map(Boolean)
  const [moves, setMoves] = useState(0)
  const { value } = useQuery(
    (signal) => readSharing(who, signal),
    JSON.stringify([key, who, dialogs, moves]),
    EVERY_MS,
  )
  useEffect(() => sharing.set(value ?? new Map()), [value])
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined
    // Paths that were shared, because restoring one revives its links and permissions.
    const known = new Set<string>()
    const listener = (paths?: readonly string[]) => {
      for (const path of sharing.value.keys()) known.add(path)
      if (paths !== undefined && !includesAny(paths, known)) return
      timer ??= setTimeout(() => {
        timer = undefined
        setMoves((before) => before + 1)
      }, SETTLE_MS)
    }
    changeListeners.add(listener)
    return () => {
      changeListeners.delete(listener)
      clearTimeout(timer)
    }
  }, [])
}
