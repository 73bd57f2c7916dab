/** The top-level view for a logged-in user. */
import { lazy, Suspense, useEffect, useState } from 'react'
import { Drive } from '../drive/drive'
import { ToastRegion } from '../drive/toast-region'
import { useChanges } from '../state/changes'
import { folderStore, readFolder } from '../state/folders'
import { person, seesEverything, useIsAdmin } from '../state/person'
import { place, systemPage } from '../state/place'
import { useStore } from '../state/store'
import { system, useSystem } from '../state/system'
import { transfers } from '../state/transfers'
import { useFollowConflicts } from '../state/usable-pages'
import { FirstRun } from './first-run'

/** The settings pages, which are loaded on demand. */
const SystemPages = lazy(() => import('../system/system'))

/**
 * Shows the drive or the settings pages. Admins see the welcome page while the drive is new and
 * empty.
 */
export function Home() {
  const top = useStore(folderStore('/'))
  const known = useStore(system)
  const hasTransfers = useStore(transfers).list.length > 0
  // Check access, because another user may have left the settings open in this browser.
  const mayOpenSystem = seesEverything(useStore(person))
  const isInSystem = useStore(systemPage) !== undefined && mayOpenSystem
  const isTop = useStore(place) === '/'
  const isAdmin = useIsAdmin()
  // Once the drive has been shown, don't return to the welcome page, even if the last file is
  // deleted.
  const [isOpen, setOpen] = useState(false)
  useChanges()
  useFollowConflicts()
  useSystem()
  useEffect(() => {
    void readFolder('/')
  }, [])
  const hasData = top.entries.length > 0 || Boolean(top.buckets?.length)
  const isUsed = hasData || hasTransfers || !isTop || top.error !== undefined
  const isJoined = (known?.cluster.members?.length ?? 0) > 1
  const isLeaving = isUsed || isJoined
  useEffect(() => {
    if (isLeaving) setOpen(true)
  }, [isLeaving])
  if (isInSystem)
    return (
      <Suspense>
        <SystemPages />
      </Suspense>
    )
  // Only admins can set up the drive, so other users skip the welcome page.
  if (isOpen || isLeaving || !isAdmin) return <Drive />
  if (!top.isComplete || known === undefined) return null
  return (
    <>
      <FirstRun system={known} onLeave={() => setOpen(true)} />
      <ToastRegion />
    </>
  )
}
