/** The logged-in user's starred entries, which are stored in the cluster. */
import { useEffect } from 'react'
import { type Entry, listStars, setStars } from '../api/drive'
import { ApiError } from '../api/rpc'
import { pictureOf } from '../preview/kinds'
import { plural } from '../ui/format'
import { report } from './actions'
import { type Folder, folderStore } from './folders'
import { filesOf } from './items'
import { mayUse, person } from './person'
import { copiesIn, otherCopiesOf } from './photo-copies'
import type { Page } from './place'
import { PersistentStore, Store, useStore } from './store'
import { showToast } from './toasts'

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

/** Returns the starred paths among all the files and identical copies that an entry stands for. */
function starsIn(entry: Entry): string[] {
  return filesOf(copiesIn(entry))
    .map(({ path }) => path)
    .filter((path) => starred.value.entries.some((each) => each.path === path))
}

/**
 * Stars or unstars entries, then reloads the starred list. A photo gets one star, on the picture
 * that its tile shows, and loses those of all its files. Errors are shown as a toast.
 */
export async function changeStars(entries: readonly Entry[], isStarred: boolean): Promise<void> {
  const changed = entries.filter((entry) => hasStar(entry) !== isStarred)
  const paths = isStarred ? changed.map((entry) => pictureOf(entry).path) : changed.flatMap(starsIn)
  const what = paths.length === 1 ? paths[0] : plural(paths.length, 'file')
  const copies = otherCopiesOf(changed)
  try {
    await setStars(paths, isStarred)
    if (copies) showToast(isStarred ? `Starred ${what}, but not ${copies}` : `Unstarred ${what}`)
  } catch (error) {
    report(error)
  }
  await readStars()
}

/** Returns whether the current user has starred an entry, or any file that it stands for. */
export function hasStar(entry: Entry): boolean {
  return starsIn(entry).length > 0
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
