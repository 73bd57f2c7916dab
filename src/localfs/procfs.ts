/**
 * Finds open files through Linux's `/proc`; see proc(5). On other systems, no file is ever reported
 * as open.
 */
import { lstatSync, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs'
import { basename } from 'node:path'

/**
 * Matches a line of `/proc/PID/maps` for a mapped file, and captures its inode and path.
 * `WRITABLE_MAP` matches only shared, writable mappings.
 */
const ANY_MAP = /^\S+ \S+ \S+ \S+ (\d+) +(\/.*)$/gm
const WRITABLE_MAP = /^\S+ .w.s \S+ \S+ (\d+) +(\/.*)$/gm

/**
 * Returns a predicate that tests whether a file is open or memory-mapped in any process that this
 * user may inspect. Files are identified by name and inode, because a program in a container sees
 * them under a different path.
 *
 * @param options.forWriting excludes files that are only open for reading
 */
export function openFiles({
  forWriting = false,
} = {}): (name: string, inode: number | bigint) => boolean {
  const mapped = new Set<string>()
  /** Paths of the descriptors in `/proc`, keyed by file name. They are inspected only on demand. */
  const descriptors = new Map<string, string[]>()
  for (const pid of ifVisible(() => readdirSync('/proc')) ?? []) {
    const fds = /^\d+$/.test(pid) ? ifVisible(() => readdirSync(`/proc/${pid}/fd`)) : undefined
    if (fds === undefined) continue
    for (const link of fds.map((fd) => `/proc/${pid}/fd/${fd}`)) {
      const name = basename(ifVisible(() => readlinkSync(link)) ?? '')
      if (!descriptors.has(name)) descriptors.set(name, [])
      descriptors.get(name)!.push(link)
    }
    const maps = ifVisible(() => readFileSync(`/proc/${pid}/maps`, 'utf8')) ?? ''
    for (const [, inode, path] of maps.matchAll(forWriting ? WRITABLE_MAP : ANY_MAP))
      mapped.add(`${Number(inode)} ${basename(path!)}`)
  }
  // The mode of the link reflects the access mode of the descriptor.
  const refersTo = (link: string, inode: number) =>
    ifVisible(
      () => (!forWriting || (lstatSync(link).mode & 0o200) !== 0) && inodeOf(link) === inode,
    )
  return (name, id) => {
    // In bigint mode, Node.js returns a negative inode number if its highest bit is set.
    const inode = typeof id === 'bigint' ? Number(BigInt.asUintN(64, id)) : id
    return (
      mapped.has(`${inode} ${name}`) ||
      (descriptors.get(name) ?? []).some((link) => refersTo(link, inode))
    )
  }
}

/**
 * Returns the inode number of an open descriptor, from `fdinfo` if possible. The fallback, `stat`,
 * hangs on an unreachable network drive, but Linux before 5.14 offers nothing else.
 */
function inodeOf(link: string): number {
  const info = readFileSync(link.replace('/fd/', '/fdinfo/'), 'utf8')
  return Number(/^ino:\s*(\d+)$/m.exec(info)?.[1] ?? statSync(link).ino)
}

/**
 * Calls `read`, which accesses `/proc`. Returns undefined if the process has exited or belongs to
 * another user, or if the platform is not Linux.
 */
function ifVisible<T>(read: () => T): T | undefined {
  try {
    return process.platform === 'linux' ? read() : undefined
  } catch {
    return undefined
  }
}
