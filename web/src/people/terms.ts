/** The web app's names for roles and for levels of access. */
import type { PathAccess } from '../../../src/base/write-scope'
import type { Role } from '../api/people'

export const ACCESS_NAMES: Record<PathAccess, string> = {
  none: 'No access',
  read: 'Viewer',
  write: 'Editor',
}

export const ROLE_NAMES: Record<Role, string> = {
  reader: ACCESS_NAMES.read,
  writer: ACCESS_NAMES.write,
  admin: 'Administrator',
}
