/** The root component, which logs in and then shows the drive. */
import { useEffect, useState } from 'react'
import { appTicket } from './api/devices'
import { ApiError } from './api/rpc'
import { openSession } from './api/session'
import { linkInAddress } from './api/share'
import { AppLogin } from './pages/app-login'
import { Home } from './pages/home'
import { LinksOnly, Login, Unreachable } from './pages/login'
import { Share } from './pages/share'
import { Trust } from './pages/trust'
import { resumeEditing } from './state/editing'
import { continueAfterLogin, followLogin, hasLoginEnded } from './state/login'
import { loadPerson, person } from './state/person'
import { offerSharing, uploadShared } from './state/shared-files'
import { useStore } from './state/store'
import { openTransfers } from './state/transfers'
import { driveOf, linkOf } from './state/uploads/destination'

/** The guest link's secret, if the page was opened through one. */
const link = linkInAddress()
if (link !== undefined) openTransfers(linkOf(link))

type State = 'opening' | 'open' | 'closed' | 'away' | 'cut off' | 'links only'

/** The login attempt. It runs once per page load, because the code in the URL is single-use. */
const session = openSession().then(loadPerson)
// Avoid an unhandled rejection. `App` displays the error.
session.catch(() => {})

function stateAfter(error: unknown): State {
  if (!(error instanceof ApiError) || error.code === 'offline') return 'away'
  if (error.code === 'unimplemented') return 'links only'
  return error.code === 'unavailable' ? 'cut off' : 'closed'
}

/** Shows the guest page, the login form or the drive, depending on the URL and the session. */
export function App() {
  const [state, setState] = useState<State>('opening')
  const [isTrust, setTrust] = useState(location.hash === '#trust')
  const [ticket, setTicket] = useState(appTicket)
  useEffect(() => {
    const follow = () => {
      // Login codes are only read on page load.
      if (location.hash.startsWith('#login=')) location.reload()
      setTrust(location.hash === '#trust')
      setTicket(appTicket())
    }
    addEventListener('hashchange', follow)
    return () => removeEventListener('hashchange', follow)
  }, [])
  const hasEnded = useStore(hasLoginEnded)
  const enter = async () => {
    await loadPerson()
    setState('open')
  }
  useEffect(() => {
    session.then(
      () => setState('open'),
      (error) => setState(stateAfter(error)),
    )
  }, [])
  useEffect(() => {
    if (state !== 'open' || link !== undefined) return undefined
    offerSharing()
    resumeEditing(person.value.user)
    openTransfers(driveOf(person.value.user))
    void uploadShared()
    return followLogin()
  }, [state])
  if (link !== undefined) return <Share link={link} />
  if (state === 'links only') return <LinksOnly />
  if (isTrust) return <Trust />
  if (state === 'opening') return null
  if (hasEnded) return <Login endedFor={person.value.user} onLogin={continueAfterLogin} />
  if (state === 'open') return ticket ? <AppLogin key={ticket} ticket={ticket} /> : <Home />
  if (state === 'cut off') return <Unreachable isCutOff />
  return state === 'away' ? <Unreachable /> : <Login onLogin={enter} />
}
