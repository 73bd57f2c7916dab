/** Gives a new file the owner, group, extended attributes and ACL (acl(5)) of the file that it replaces. */
import * as fs from 'node:fs'
import { DpsError } from '../../base/index.js'
import { xattr } from '../../filesystem/index.js'

const { O_RDONLY, O_NOFOLLOW = 0, O_NONBLOCK = 0 } = fs.constants
const POSIX_ACL = 'system.posix_acl_access'
/** They describe the old bytes, or give them privileges. Like the setuid bit, they must not pass to bytes from elsewhere. */
const OF_CONTENT = /^(?:security\.(?:capability|ima|evm)|com\.apple\.(?:decmpfs|cs\..*))$/
/** Other attributes belong to the system, which sets them by itself and may refuse a change. */
const ESSENTIAL = /^(?:user|system|trusted)\./

/**
 * At no moment may anybody use the new file who can't use the old one, if only its owner could use it before. Symlinks get
 * or give only the owner and group. Only root can keep the owner of another user's file.
 *
 * @param mode the permission bits at the end. Undefined: they stay
 * @throws FAILED_PRECONDITION if an attribute can't be kept, or a group that has other rights than everybody
 */
export function copyAccess(from: string, to: string, mode: number | undefined): void {
  const old = fs.lstatSync(from)
  const hasGroup = setOwner(to, old)
  if (mode === undefined) return
  const attributes = attributesOf(from)
  if (!hasGroup && (attributes.has(POSIX_ACL) || (mode >> 3) % 8 !== mode % 8))
    throw cannotKeep(`its group ${old.gid}, of which this user is no member`)
  const own = attributesOf(to)
  // It comes from a default ACL of the folder in which the file was written.
  if (own.has(POSIX_ACL) && !attributes.has(POSIX_ACL)) xattr().removeAttributeSync(to, POSIX_ACL)
  // An ACL may take away the right to write, which the other attributes need.
  const isAcl = (name: string) => Number(name.startsWith('system.'))
  for (const [name, value] of [...attributes].sort(([a], [b]) => isAcl(a) - isAcl(b))) {
    try {
      if (!own.get(name)?.equals(value)) xattr().setAttributeSync(to, name, value)
    } catch (cause) {
      if (ESSENTIAL.test(name)) throw cannotKeep(`its attribute ${name}`, cause)
    }
  }
  // `chmod` would follow a symlink that has taken the place of the file.
  const fd = fs.openSync(to, O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
  try {
    fs.fchmodSync(fd, mode)
  } finally {
    fs.closeSync(fd)
  }
}

/** As far as this user and the file system allow it. @returns whether the entry has the group now */
export function setOwner(path: fs.PathLike, { uid, gid }: Pick<fs.Stats, 'uid' | 'gid'>): boolean {
  const own = fs.lstatSync(path)
  if (own.uid === uid && own.gid === gid) return true
  for (const owner of [uid, -1]) {
    try {
      fs.lchownSync(path, owner, gid)
      return true
    } catch (error) {
      // EINVAL: the id doesn't exist in this container.
      const { code = '' } = error as NodeJS.ErrnoException
      if (!['EPERM', 'EACCES', 'EINVAL', 'ENOTSUP', 'ENOSYS'].includes(code)) throw error
    }
  }
  return own.gid === gid
}

function attributesOf(path: string): Map<string, Buffer> {
  let names: string[] = []
  try {
    if (process.platform !== 'win32') names = xattr().listAttributesSync(path)
  } catch (cause) {
    // The library tells the number of the system's error only in its text. 95 and 45: ENOTSUP on Linux and macOS.
    if (!/\(os error (?:95|45)\)$/.test(String(cause)))
      throw cannotKeep('its extended attributes', cause)
  }
  const attributes = new Map<string, Buffer>()
  for (const name of names.filter((each) => !OF_CONTENT.test(each))) {
    const value = xattr().getAttributeSync(path, name)
    if (value !== null) attributes.set(name, value)
    else if (ESSENTIAL.test(name)) throw cannotKeep(`its attribute ${name}`)
  }
  return attributes
}

function cannotKeep(what: string, cause?: unknown): DpsError {
  const message = `it is not replaced, because the new file can't get ${what}`
  return new DpsError('FAILED_PRECONDITION', message, { cause })
}
