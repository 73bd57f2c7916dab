/** The lists with entries of many folders: recently changed ones, and those with a star. */
import { useEffect } from 'react'
import { newestFiles } from '../api/drive'
import { type Folder, folderStore } from './folders'
import type { Page } from './place'
import { starred } from './stars'
import { Store, useStore } from './store'

const NOTHING: Folder = { entries: [], isComplete: false }

const lists = { recent: new Store(NOTHING), starred }

/** @returns the entries of a page; undefined if it shows a folder */
export function useCollection(page: Page): Folder | undefined {
  const name = page === 'recent' || page === 'starred' ? page : undefined
  const shown = useStore(lists[name ?? 'recent'])
  // The listing of `/` is read again after every change.
  const top = useStore(folderStore('/'))
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  useEffect(() => {
    if (name !== 'recent') return
    const reading = new AbortController()
    newestFiles(reading.signal).then(
      (entries) => lists[name].set({ entries, isComplete: true }),
      (error) => reading.signal.aborted || lists[name].set({ ...NOTHING, isComplete: true, error }),
    )
    return () => reading.abort()
  }, [name, top])
  return name && shown
}
