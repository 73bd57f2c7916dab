/** Shows the drive, or the first-run page while the drive is new and empty. */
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
import { FirstRun } from './first-run'

/** Loaded only when it is opened. */
const SystemPages = lazy(() => import('../system/system'))

export function Home() {
  const top = useStore(folderStore('/'))
  const known = useStore(system)
  const hasTransfers = useStore(transfers).list.length > 0
  // Settings may have been left open by somebody else on this device.
  const mayOpenSystem = seesEverything(useStore(person))
  const isInSystem = useStore(systemPage) !== undefined && mayOpenSystem
  const isTop = useStore(place) === '/'
  const isAdmin = useIsAdmin()
  // Once shown, the drive stays, even if its last file is deleted.
  const [isOpen, setOpen] = useState(false)
  useChanges()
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
  // Setting up the drive is for admins.
  if (isOpen || isLeaving || !isAdmin) return <Drive />
  if (!top.isComplete || known === undefined) return null
  return (
    <>
      <FirstRun system={known} onLeave={() => setOpen(true)} />
      <ToastRegion />
    </>
  )
}
