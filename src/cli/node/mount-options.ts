/** Checks the options of `mount` that come from mount(8), so that none is silently ignored. */
import { spawnSync } from 'node:child_process'
import type { Options } from '../api/context.js'
import { wholeNumber } from '../options.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'

/** The options that the kernel enforces. */
const FOR_KERNEL = /^(exec|noexec|sync|async|noatime|nodiratime|nosymfollow)$/
/** The options that describe what every mount does. `ro` is a flag, and overrides `rw`. */
const ALWAYS_TRUE = /^(|defaults|rw|nosuid|nodev|default_permissions|relatime|nomand|nolazytime)$/
/** The options that mount(8) and systemd act on. */
const FOR_CALLER = /^((no)?(auto|user|users|owner|group)|nofail|_netdev|(user|comment)=.*|[xX]-.*)$/
/**
 * mount.fuse3 adds these unless `nosuid` and `nodev` are given, so they can't be refused. They are
 * never applied, because whoever can write to the drive could then become root on this machine.
 */
const ADDED_BY_HELPER = /^(suid|dev)$/
/** The largest user or group ID on Linux. */
const ID_MAX = 2 ** 32 - 2

/**
 * Returns those of the comma-separated `--options` that must be passed to the kernel.
 * @throws a usage error for an option that would have no effect
 */
export function kernelOptionsOf({ options = '' }: Options): string[] {
  const given = String(options).split(',')
  const accepted = [FOR_KERNEL, ALWAYS_TRUE, FOR_CALLER, ADDED_BY_HELPER]
  const refused = given.find((option) => !accepted.some((pattern) => pattern.test(option)))
  if (refused === undefined) return given.filter((option) => FOR_KERNEL.test(option))
  throw usageError(
    `the mount option ${shown(refused)} is not supported`,
    refused === 'remount'
      ? 'to change its options, unmount the folder and mount it again'
      : 'for the options, and the flags that /etc/fstab accepts without their dashes, see: dps-node mount --help',
  )
}

/**
 * Returns the user and group that all entries appear to belong to. Where one is missing, entries
 * show their stored owner.
 *
 * @throws a usage error if a name is unknown, or if that user could not access the mount
 */
export function ownerOf(options: Options): { uid?: number; gid?: number } {
  const own = { uid: process.getuid!(), gid: process.getgid!() }
  const { allowOther, ...given } = options as { uid?: string; gid?: string; allowOther?: true }
  const uid = given.uid === undefined ? undefined : idOf('user', given.uid)
  const gid = given.gid === undefined ? undefined : idOf('group', given.gid)
  if (uid !== undefined && uid !== own.uid && !allowOther) {
    throw usageError(
      `user ${given.uid} would own the files, but could not access the mount`,
      'add --allow-other, or allow_other in /etc/fstab',
    )
  }
  // Anyone who can run this command may access all files. Their stored owners come from other
  // machines, so a private mount presents them as owned by the current user.
  const isPrivate = own.uid !== 0 && !allowOther
  return {
    ...(isPrivate && own),
    ...(uid !== undefined && { uid }),
    ...(gid !== undefined && { gid }),
  }
}

/**
 * Returns the ID of a user or group that is given by its ID or name. Names are looked up with
 * `getent`, which also knows those from a directory such as LDAP.
 */
function idOf(kind: 'user' | 'group', text: string): number {
  const [flag, database] = kind === 'user' ? ['--uid', 'passwd'] : ['--gid', 'group']
  if (/^([-+]|\s|\d*$)/.test(text)) return wholeNumber(flag, 0, ID_MAX)(text)
  const { stdout, error } = spawnSync('getent', [database, text], { encoding: 'utf8' })
  const id = stdout?.split(':')[2]
  if (id) return Number(id)
  throw usageError(
    error
      ? `can't look up the ${kind} ${shown(text)}: ${error.message}`
      : `there is no ${kind} ${shown(text)} on this machine`,
    `give ${flag} the name of a ${kind}, or a numeric ID`,
  )
}
