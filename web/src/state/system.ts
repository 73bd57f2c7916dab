/** The status of the node and its cluster, which is polled while the page is visible. */
import { useEffect } from 'react'
import { type Cluster, readCluster, readStatus, type Status } from '../api/drive'
import { listSafeguards } from '../api/safeguards'
import { person } from './person'
import { Store } from './store'

export interface System {
  readonly status: Status
  readonly cluster: Cluster
  /**
   * Number of recommended safeguards that aren't fully set up. Always 0 for users who aren't
   * admins.
   */
  readonly lacking: number
}

const EVERY_MS = 15_000

export const system = new Store<System | undefined>(undefined)

async function read(): Promise<void> {
  if (document.hidden) return
  try {
    const [status, cluster, safeguards] = await Promise.all([
      readStatus(),
      readCluster(),
      person.value.role === 'admin' ? listSafeguards().catch(() => []) : [],
    ])
    system.set({
      status,
      cluster,
      lacking: safeguards.filter(({ state }) => state !== 'done').length,
    })
  } catch {
    // Ignore the error, because the file list already reports it.
  }
}

/** Keeps {@link system} up to date by polling while the component is mounted. */
export function useSystem(): void {
  useEffect(() => {
    void read()
    const timer = setInterval(read, EVERY_MS)
    document.addEventListener('visibilitychange', read)
    return () => {
      clearInterval(timer)
      document.removeEventListener('visibilitychange', read)
    }
  }, [])
}
