/** Show buttons only to people who may use them. */
import type { ReactNode } from 'react'
import { mayChangeAll, person, useIsAdmin } from '../state/person'
import { useStore } from '../state/store'

export function ForAdmins({ children }: { children: ReactNode }) {
  return useIsAdmin() ? children : null
}

/** For people who may change everything at this path. */
export function ForWriters({ path, children }: { path: string; children: ReactNode }) {
  return mayChangeAll(useStore(person), path) ? children : null
}
