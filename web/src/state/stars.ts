/** The logged-in user's starred entries, which are stored in the cluster. */
import { useEffect } from 'react'
import { type Entry, listStars, setStars } from '../api/drive'
import { ApiError } from '../api/rpc'
import { report } from './actions'
import { type Folder, folderStore } from './folders'
import { mayUse, person } from './person'
import type { Page } from './place'
import { PersistentStore, Store, useStore } from './store'

const UNKNOWN: Folder = { entries: [], isComplete: false }

export const starred = new Store(UNKNOWN)

let reading: AbortController | undefined

async function readStars(): Promise<void> {
  reading?.abort()
  reading = new AbortController()
  const { signal } = reading
  try {
    starred.set({ entries: await listStars({ signal }), isComplete: true })
  } catch (error) {
    if (!signal.aborted)
      starred.set({ ...starred.value, isComplete: true, error: error as ApiError })
  }
}

/** Stars or unstars entries, then reloads the starred list. Errors are shown as a toast. */
export async function changeStars(entries: readonly Entry[], isStarred: boolean): Promise<void> {
  await setStars(
    entries.map(({ path }) => path),
    isStarred,
  ).catch(report)
  await readStars()
}

/** Returns whether the current user has starred an entry. */
export function hasStar({ path }: Entry): boolean {
  return starred.value.entries.some((entry) => entry.path === path)
}

/**
 * Migrates the stars that earlier builds kept in local storage to the cluster. Stars in other
 * users' folders stay in local storage until those users log in.
 */
async function takeOverStars(): Promise<void> {
  const kept = new PersistentStore<readonly string[]>('stars', [])
  const own = kept.value.filter((path) => mayUse(person.value, path))
  for (const path of own) {
    const error = await setStars([path], true).catch((thrown: unknown) => thrown)
    // After any other error, keep the star and retry on the next visit.
    const isDone = error === undefined || (error instanceof ApiError && error.code === 'not_found')
    if (isDone) kept.set(kept.value.filter((each) => each !== path))
  }
  if (own.length > 0) await readStars()
}

/**
 * Keeps {@link starred} up to date. Stars added in another browser appear after the next file
 * change or page navigation.
 */
export function useFollowStars(page: Page): void {
  // The listing of `/` is refreshed after every change, so it serves as a change signal.
  const top = useStore(folderStore('/'))
  useEffect(() => {
    void takeOverStars()
    return () => {
      reading?.abort()
      starred.set(UNKNOWN)
    }
  }, [])
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  useEffect(() => void readStars(), [top, page])
}
