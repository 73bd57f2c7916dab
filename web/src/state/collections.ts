/** The lists with entries of many folders: recently changed ones, those with a star, and the conflicts of sync. */
import { useEffect } from 'react'
import { type Entry, newestFiles, searchPaths } from '../api/drive'
import { type Folder, folderStore } from './folders'
import type { Page } from './place'
import { starred } from './stars'
import { Store, useStore } from './store'

const NOTHING: Folder = { entries: [], isComplete: false }

const lists = {
  recent: new Store(NOTHING),
  starred,
  conflicts: new Store(NOTHING),
}

/** As in `plan (conflict, laptop, 2026-12-26).txt` and `plan (conflict, laptop, 2026-12-26, 2).txt`. */
const CONFLICT = /\(conflict, [^,]+, \d{4}-\d\d-\d\d(, \d+)?\)/

async function readConflicts(signal: AbortSignal): Promise<Entry[]> {
  const found = await searchPaths('/', '(conflict,', { signal })
  return found.filter(({ name }) => CONFLICT.test(name))
}

/** @returns the entries of a page; undefined if it shows a folder */
export function useCollection(page: Page): Folder | undefined {
  const name = page === 'recent' || page === 'starred' || page === 'conflicts' ? page : undefined
  const shown = useStore(lists[name ?? 'recent'])
  // The listing of `/` is read again after every change.
  const top = useStore(folderStore('/'))
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  useEffect(() => {
    if (name === undefined || name === 'starred') return
    const reading = new AbortController()
    const read = { recent: newestFiles, conflicts: readConflicts }[name]
    read(reading.signal).then(
      (entries) => lists[name].set({ entries, isComplete: true }),
      (error) => reading.signal.aborted || lists[name].set({ ...NOTHING, isComplete: true, error }),
    )
    return () => reading.abort()
  }, [name, top])
  return name && shown
}
