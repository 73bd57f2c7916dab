/** The Recent and Starred lists, which contain entries from many folders. */
import { useEffect } from 'react'
import { newestFiles } from '../api/drive'
import { type Folder, folderStore } from './folders'
import type { Page } from './place'
import { starred } from './stars'
import { Store, useStore } from './store'

const NOTHING: Folder = { entries: [], isComplete: false }

const lists = { recent: new Store(NOTHING), starred }

/** Returns the entries of the Recent or Starred page, or undefined for any other page. */
export function useCollection(page: Page): Folder | undefined {
  const name = page === 'recent' || page === 'starred' ? page : undefined
  const shown = useStore(lists[name ?? 'recent'])
  // The listing of `/` is refreshed after every change, so it serves as a change signal.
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
