/**
 * Entry point of the settings, which cover users, backups, alerts and nodes. It is loaded on
 * demand.
 */
import '../styles/safeguards.css'
import '../styles/system-node.css'
import '../styles/system.css'
import { ConnectionNote } from '../drive/connection-note'
import { ToastRegion } from '../drive/toast-region'
import { useCluster, watched } from '../state/cluster'
import { useIsAdmin } from '../state/person'
import { systemPage } from '../state/place'
import { useStore } from '../state/store'
import { PAGES } from './pages'
import { SystemSide } from './side'

/**
 * Renders the settings sidebar and the page that the URL selects. Falls back to the overview for
 * unknown or forbidden pages.
 */
export default function SystemPages() {
  useCluster()
  const known = useStore(watched)
  const [name = '', subject = ''] = (useStore(systemPage) ?? '').split('/')
  const isAdmin = useIsAdmin()
  const allowed = PAGES.filter(({ isForAdmins }) => isAdmin || !isForAdmins)
  const { Content, advanced } = allowed.find((page) => page.name === name) ?? PAGES[0]!
  return (
    <div className="app system">
      <SystemSide page={advanced ? 'advanced' : name} />
      <main className="sheet">
        <ConnectionNote />
        {known && (
          <Content
            key={subject}
            watched={known}
            subject={decodeURIComponent(subject)}
            advancedPages={allowed.filter((page) => page.advanced)}
          />
        )}
        <ToastRegion />
      </main>
    </div>
  )
}
