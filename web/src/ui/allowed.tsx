/** Wrappers that show controls only to users who have permission to use them. */
import type { ReactNode } from 'react'
import { mayChangeAll, person, useIsAdmin } from '../state/person'
import { useStore } from '../state/store'

/** Renders its children only if the logged-in user is an admin. */
export function ForAdmins({ children }: { children: ReactNode }) {
  return useIsAdmin() ? children : null
}

/** Renders its children only if the user can modify `path` and everything below it. */
export function ForWriters({ path, children }: { path: string; children: ReactNode }) {
  return mayChangeAll(useStore(person), path) ? children : null
}
