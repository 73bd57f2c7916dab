/**
 * Gives a new file the owner, group, extended attributes and ACL (acl(5)) of the file that it
 * replaces.
 */
import * as fs from 'node:fs'
import { DpsError } from '../../base/index.js'
import { xattr } from '../../fs-layout/index.js'

const { O_RDONLY, O_NOFOLLOW = 0, O_NONBLOCK = 0 } = fs.constants
const POSIX_ACL = 'system.posix_acl_access'
/**
 * Matches the extended attributes that describe a file's old content or grant it privileges. Like
 * the setuid bit, they must not be carried over to new content.
 */
const OF_CONTENT = /^(?:security\.(?:capability|ima|evm)|com\.apple\.(?:decmpfs|cs\..*))$/
/**
 * Matches the extended attributes that must be preserved. All others are managed by the system,
 * which sets them itself and may refuse to change them.
 */
const ESSENTIAL = /^(?:user|system|trusted)\./

/**
 * Copies the owner, group, extended attributes and ACL from one file to another, and then sets the
 * mode. Provided that the new file starts out accessible only to its owner, it is never accessible
 * to anyone who cannot access the old file.
 *
 * If either entry is a symlink, only the owner and group are copied. Only root can preserve the
 * owner of another user's file.
 *
 * @param mode the final permission bits, or undefined to leave them unchanged
 * @throws FAILED_PRECONDITION if an attribute cannot be preserved, or if the group cannot be
 *   preserved and has different permissions from other users
 */
export function copyAccess(from: string, to: string, mode: number | undefined): void {
  const old = fs.lstatSync(from)
  const hasGroup = setOwner(to, old)
  if (mode === undefined) return
  const attributes = attributesOf(from)
  if (!hasGroup && (attributes.has(POSIX_ACL) || (mode >> 3) % 8 !== mode % 8))
    throw cannotKeep(`its group ${old.gid}, which this user is not a member of`)
  const own = attributesOf(to)
  // This ACL was inherited from the default ACL of the folder in which the file was written.
  if (own.has(POSIX_ACL) && !attributes.has(POSIX_ACL)) xattr().removeAttributeSync(to, POSIX_ACL)
  // Set ACLs last, because they may revoke the write permission that is needed to set the other
  // attributes.
  const isAcl = (name: string) => Number(name.startsWith('system.'))
  for (const [name, value] of [...attributes].sort(([a], [b]) => isAcl(a) - isAcl(b))) {
    try {
      if (!own.get(name)?.equals(value)) xattr().setAttributeSync(to, name, value)
    } catch (cause) {
      if (ESSENTIAL.test(name)) throw cannotKeep(`its attribute ${name}`, cause)
    }
  }
  // `chmod` would follow a symlink that has replaced the file.
  const fd = fs.openSync(to, O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
  try {
    fs.fchmodSync(fd, mode)
  } finally {
    fs.closeSync(fd)
  }
}

/**
 * Sets the owner and group of an entry, as far as this user and the file system permit.
 * @returns whether the entry now has the requested group
 */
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
    // The library reports the errno only in its message. ENOTSUP is 95 on Linux and 45 on macOS.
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
  const message = `the file was not replaced because sync can't preserve ${what}`
  return new DpsError('FAILED_PRECONDITION', message, { cause })
}
