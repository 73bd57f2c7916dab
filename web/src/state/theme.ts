/** The light or dark theme, which follows the system setting until the user overrides it. */
import { PersistentStore } from './store'

type Theme = 'light' | 'dark' | 'auto'

const theme = new PersistentStore<Theme>('theme', 'auto')

/** Toggles between the light and dark themes, and remembers the choice. */
export function changeTheme(): void {
  const isDark = matchMedia('(prefers-color-scheme: dark)').matches
  const shown = theme.value === 'auto' ? (isDark ? 'dark' : 'light') : theme.value
  const wanted = shown === 'dark' ? 'light' : 'dark'
  // If the user switches back to the system's theme, follow the system setting again.
  theme.set((wanted === 'dark') === isDark ? 'auto' : wanted)
  applyTheme()
}

/** Applies the saved theme to the document. */
export function applyTheme(): void {
  if (theme.value === 'auto') delete document.documentElement.dataset.theme
  else document.documentElement.dataset.theme = theme.value
}
