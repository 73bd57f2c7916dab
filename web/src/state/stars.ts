/** The stars of the person who has logged in. The cluster keeps them. */
import { useEffect } from 'react'
import { type Entry, listStars, setStars } from '../api/drive'
import { ApiError } from '../api/rpc'
import { report } from './actions'
import { type Folder, folderStore } from './folders'
import { mayUse, person } from './person'
import type { Page } from './place'
import { KeptStore, Store, useStore } from './store'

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

export async function changeStars(entries: readonly Entry[], isStarred: boolean): Promise<void> {
  await setStars(
    entries.map(({ path }) => path),
    isStarred,
  ).catch(report)
  await readStars()
}

export function hasStar({ path }: Entry): boolean {
  return starred.value.entries.some((entry) => entry.path === path)
}

/** Earlier builds kept stars in the browser. Those in other people's folders stay there until these people log in. */
async function takeOverStars(): Promise<void> {
  const kept = new KeptStore<readonly string[]>('stars', [])
  const own = kept.value.filter((path) => mayUse(person.value, path))
  for (const path of own) {
    const error = await setStars([path], true).catch((thrown: unknown) => thrown)
    // After other errors, the next visit tries again.
    const isDone = error === undefined || (error instanceof ApiError && error.code === 'not_found')
    if (isDone) kept.set(kept.value.filter((each) => each !== path))
  }
  if (own.length > 0) await readStars()
}

/** Keeps {@link starred} current. Stars from another browser arrive with the next change of a file or of the page. */
export function useFollowStars(page: Page): void {
  // The listing of `/` is read again after every change.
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
