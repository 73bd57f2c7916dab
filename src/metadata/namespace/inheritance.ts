/**
 * Determines the owner and mode of new entries. Most protocols have no concept of either, so a
 * command can leave them unset. The state machine then takes them from the replaced entry or the
 * parent folder. Pure.
 */
import type { Attributes, NamespaceEntry } from '../../wire/state/types.js'

/**
 * Placeholder `uid` or `gid` in a command, meaning "inherit from the replaced entry, or else from
 * the folder". `chown` uses the same value for "unspecified".
 */
const UNSET_ID = 0xffff_ffff
/**
 * Flag in a command's `mode` that applies the mode only to new entries. A replaced file keeps its
 * existing mode, and a new entry in a set-group-id folder also inherits the folder's group write
 * permission.
 */
const MODE_IF_NEW = 0o10000
/**
 * Flag in a command's `mode` that applies `uid` and `gid` only to new entries. A replaced entry
 * keeps its existing owner, and a set-group-id folder passes on its group.
 */
export const OWNER_IF_NEW = 0o20000

const PERMISSIONS = 0o7777
const SET_USER = 0o4000
const SET_GROUP = 0o2000
const GROUP_WRITE = 0o020
/** Mode bits for owner write and group read permission. */
const SHARED = 0o240
const GROUP_EXECUTE = 0o010

const NEW_MODES = { file: 0o644 | MODE_IF_NEW, directory: 0o755 | MODE_IF_NEW, symlink: 0o777 }

/**
 * Returns placeholder attributes for a command whose caller specified neither an owner nor a mode.
 * See {@link resolveAttributes}.
 */
export function unsetAttributes(kind: NamespaceEntry['kind'], mtimeNs: bigint): Attributes {
  return { mode: NEW_MODES[kind], uid: UNSET_ID, gid: UNSET_ID, mtimeNs }
}

/**
 * Returns the attributes for a new entry. Fields that the command leaves unset are taken from the
 * replaced entry, or else from the parent folder.
 *
 * @param given the attributes in the command
 * @param replaced the attributes of the entry being replaced, if it is of the same kind
 */
export function resolveAttributes(
  kind: NamespaceEntry['kind'],
  given: Attributes,
  folder: Attributes,
  replaced?: Attributes,
): Attributes {
  const isShared = (folder.mode & SET_GROUP) !== 0
  const source = replaced ?? folder
  const isOwnerIfNew = (given.mode & OWNER_IF_NEW) !== 0
  const takesGroup =
    given.gid === UNSET_ID || (isOwnerIfNew && (isShared || replaced !== undefined))
  const takesOwner = given.uid === UNSET_ID || (isOwnerIfNew && replaced !== undefined)
  const [uid, gid] = [(takesOwner ? source : given).uid, (takesGroup ? source : given).gid]
  let mode = given.mode & PERMISSIONS
  if (given.mode & MODE_IF_NEW) {
    if (replaced !== undefined)
      mode = kind === 'file' ? withoutPrivileges(replaced.mode) : replaced.mode
    else if (isShared && (mode & SHARED) === SHARED) mode |= folder.mode & GROUP_WRITE
  }
  if (kind === 'directory' && takesGroup) mode |= source.mode & SET_GROUP
  const user = replaced?.user ?? given.user
  const { mtimeNs } = given
  return user ? { mode, uid, gid, mtimeNs, user } : { mode, uid, gid, mtimeNs }
}

/**
 * Returns the attributes for a copy under a new name. The copy keeps the source's attributes,
 * except that it inherits the group of a set-group-id folder.
 */
export function copiedAttributes(
  kind: NamespaceEntry['kind'],
  source: Attributes,
  folder: Attributes,
): Attributes {
  if ((folder.mode & SET_GROUP) === 0) return source
  const given = { ...source, gid: UNSET_ID, mode: source.mode | MODE_IF_NEW }
  return resolveAttributes(kind, given, folder)
}

/**
 * Returns the attributes for a file that is overwritten by a copy: its existing ones, with a new
 * mtime and without set-id privileges.
 */
export function keptAttributes(mtimeNs: bigint, replaced: Attributes): Attributes {
  return { ...replaced, mode: withoutPrivileges(replaced.mode), mtimeNs }
}

/**
 * Clears the set-user-id and set-group-id privileges, as Linux does on `write`, so that new content
 * cannot run with the owner's rights.
 */
function withoutPrivileges(mode: number): number {
  return mode & ~(mode & GROUP_EXECUTE ? SET_USER | SET_GROUP : SET_USER)
}
