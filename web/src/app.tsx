/** Logs in, then shows the drive. */
import { useEffect, useRef, useState } from 'react'
import { appTicket } from './api/devices'
import { ApiError } from './api/rpc'
import { openSession } from './api/session'
import { linkInAddress } from './api/share'
import { AppLogin } from './pages/app-login'
import { Home } from './pages/home'
import { Away, Login } from './pages/login'
import { Share } from './pages/share'
import { Trust } from './pages/trust'
import { findInterrupted } from './state/interrupted'
import { followDrops } from './state/kept-drops'
import { learnPerson } from './state/person'
import { offerSharing, uploadShared } from './state/shared-files'

/** A guest has opened a link. */
const link = linkInAddress()

type State = 'opening' | 'open' | 'closed' | 'away' | 'cut off'

/** Logs in once for each page load, because the code in the address works only once. */
const session = openSession().then(learnPerson)
// The app shows this error.
session.catch(() => {})

function stateAfter(error: unknown): State {
  if (!(error instanceof ApiError) || error.code === 'offline') return 'away'
  return error.code === 'unavailable' ? 'cut off' : 'closed'
}

export function App() {
  const [state, setState] = useState<State>('opening')
  const [isTrust, setTrust] = useState(location.hash === '#trust')
  const [ticket, setTicket] = useState(appTicket)
  useEffect(() => {
    const follow = () => {
      setTrust(location.hash === '#trust')
      setTicket(appTicket())
    }
    addEventListener('hashchange', follow)
    return () => removeEventListener('hashchange', follow)
  }, [])
  // Another person may have begun the uploads that this browser has kept.
  const hasLoggedIn = useRef(false)
  const enter = () => {
    hasLoggedIn.current = true
    setState('open')
  }
  useEffect(() => {
    session.then(
      () => setState('open'),
      (error) => setState(stateAfter(error)),
    )
  }, [])
  useEffect(() => {
    if (state !== 'open') return
    offerSharing()
    followDrops()
    void findInterrupted({ asks: hasLoggedIn.current })
    void uploadShared()
  }, [state])
  if (link !== undefined) return <Share link={link} />
  if (isTrust) return <Trust />
  if (state === 'opening') return null
  if (state === 'open') return ticket ? <AppLogin key={ticket} ticket={ticket} /> : <Home />
  if (state === 'cut off') return <Away isCutOff />
  return state === 'away' ? <Away /> : <Login onOpen={enter} />
}
