/**
 * Most protocols know no owners or modes. A command leaves them open, and the state machine takes them from the entry that
 * is replaced, or from the folder. Pure.
 */
import type { Attributes, NamespaceEntry } from '../../wire/state/types.js'

/** As a `uid` or `gid` in a command: that of the replaced entry, or else of the folder. `chown` has the same number for "none". */
const UNSET_ID = 0xffff_ffff
/** A bit of `mode` in a command: a replaced file keeps its own mode. A new entry adds the group's rights from its folder. */
const MODE_IF_NEW = 0o10000
/** A bit of `mode` in a command: a replaced entry keeps its own `uid` and `gid`. A folder may pass on its group. */
export const OWNER_IF_NEW = 0o20000

const PERMISSIONS = 0o7777
const SET_USER = 0o4000
const SET_GROUP = 0o2000
const GROUP_WRITE = 0o020
/** Its owner may write it, and its group may read it. */
const SHARED = 0o240
const GROUP_EXECUTE = 0o010

const NEW_MODES = { file: 0o644 | MODE_IF_NEW, directory: 0o755 | MODE_IF_NEW, symlink: 0o777 }

/** Attributes for a command whose caller has named neither an owner nor a mode. See {@link resolveAttributes}. */
export function unsetAttributes(kind: NamespaceEntry['kind'], mtimeNs: bigint): Attributes {
  return { mode: NEW_MODES[kind], uid: UNSET_ID, gid: UNSET_ID, mtimeNs }
}

/**
 * Returns the attributes that a new entry gets. Fields that the command leaves open come from the replaced entry, or
 * else from the folder.
 *
 * @param given the attributes in a command
 * @param replaced those of the entry of the same kind that is at its place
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

/** A copy with a new name has the attributes of its source. In a folder with the set-group-id bit, it also belongs to that group. */
export function copiedAttributes(
  kind: NamespaceEntry['kind'],
  source: Attributes,
  folder: Attributes,
): Attributes {
  if ((folder.mode & SET_GROUP) === 0) return source
  const given = { ...source, gid: UNSET_ID, mode: source.mode | MODE_IF_NEW }
  return resolveAttributes(kind, given, folder)
}

/** The attributes of a file whose bytes are replaced by those of another one. */
export function keptAttributes(mtimeNs: bigint, replaced: Attributes): Attributes {
  return { ...replaced, mode: withoutPrivileges(replaced.mode), mtimeNs }
}

/** New bytes must not run with the rights of the owner, as after a `write` on Linux. */
function withoutPrivileges(mode: number): number {
  return mode & ~(mode & GROUP_EXECUTE ? SET_USER | SET_GROUP : SET_USER)
}
