/** Entry point of the web app. */
import { StrictMode } from 'react'
import { createRoot } from 'react-dom/client'
import { App } from './app'
import { CrashGuard } from './pages/crash-guard'
import './styles/tokens.css'
import './styles/base.css'
import './styles/shell.css'
import './styles/controls.css'
import './styles/list.css'
import './styles/grid.css'
import './styles/panes.css'
import './styles/viewer.css'
import './styles/first-run.css'
import './styles/history.css'
import './styles/share.css'
import './styles/access.css'
import './styles/account.css'
import './styles/devices.css'
import './styles/conflicts.css'
import './styles/small-screens.css'
import { applyTheme } from './state/theme'
import { addIcons } from './ui/icons'

applyTheme()
addIcons()
createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <CrashGuard>
      <App />
    </CrashGuard>
  </StrictMode>,
)
