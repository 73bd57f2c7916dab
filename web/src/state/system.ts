/** The state of the node and its cluster. It is read regularly while the page is visible. */
import { useEffect } from 'react'
import { type Cluster, readCluster, readStatus, type Status } from '../api/drive'
import { listSafeguards } from '../api/safeguards'
import { person } from './person'
import { Store } from './store'

export interface System {
  readonly status: Status
  readonly cluster: Cluster
  /** The number of safeguards that the files lack. 0 for people who can't add them. */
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
    // An error is ignored here, because the list of files reports it.
  }
}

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
