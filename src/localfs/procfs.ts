/** What Linux tells about open files; see proc(5). Other systems have no `/proc`, and tell nothing. */
import { lstatSync, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs'
import { basename } from 'node:path'

/** A line of `maps` for a mapped file: its inode and path. The second matches only shared and writable mappings. */
const ANY_MAP = /^\S+ \S+ \S+ \S+ (\d+) +(\/.*)$/gm
const WRITABLE_MAP = /^\S+ .w.s \S+ \S+ (\d+) +(\/.*)$/gm

/**
 * Finds the files that are open or mapped in the processes that this user may inspect. Name and inode identify a file,
 * because a program in a container has another path to it.
 *
 * @param options.forWriting leaves out those that are only read
 */
export function openFiles({
  forWriting = false,
} = {}): (name: string, inode: number | bigint) => boolean {
  const mapped = new Set<string>()
  /** By the name of their file. They are looked at only when needed. */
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
  // The mode of the link is that of the descriptor.
  const refersTo = (link: string, inode: number) =>
    ifVisible(
      () => (!forWriting || (lstatSync(link).mode & 0o200) !== 0) && inodeOf(link) === inode,
    )
  return (name, id) => {
    // As a bigint, Node.js returns an inode number with the highest bit set as a negative value.
    const inode = typeof id === 'bigint' ? Number(BigInt.asUintN(64, id)) : id
    return (
      mapped.has(`${inode} ${name}`) ||
      (descriptors.get(name) ?? []).some((link) => refersTo(link, inode))
    )
  }
}

/** `stat` hangs on a dead network drive, but Linux before 5.14 has no other way. */
function inodeOf(link: string): number {
  const info = readFileSync(link.replace('/fd/', '/fdinfo/'), 'utf8')
  return Number(/^ino:\s*(\d+)$/m.exec(info)?.[1] ?? statSync(link).ino)
}

/** Undefined if the process has ended or is another user's, or if this is not Linux. */
function ifVisible<T>(read: () => T): T | undefined {
  try {
    return process.platform === 'linux' ? read() : undefined
  } catch {
    return undefined
  }
}
