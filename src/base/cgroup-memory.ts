/**
 * Reads the memory limits of this process's cgroups and how much memory remains under them. The
 * built-in functions are not sufficient: `process.availableMemory()` counts the page cache as used,
 * and `process.constrainedMemory()` misses the limits of parent groups, such as a systemd slice or
 * a Kubernetes pod.
 */
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

interface Hierarchy {
  /** Pattern that extracts the cgroup's path from `/proc/self/cgroup`. */
  membership: RegExp
  mountPoint: string
  limitFiles: string[]
  /**
   * Pattern for the lines of `memory.stat` that report memory the kernel can't reclaim, including
   * that of child groups.
   */
  usage: RegExp
}

/**
 * The cgroup v1 and v2 hierarchies; see cgroups(7). A machine may have both, but only one of them
 * controls memory.
 */
const HIERARCHIES: Hierarchy[] = [
  {
    membership: /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m,
    mountPoint: '/sys/fs/cgroup/memory',
    limitFiles: ['memory.limit_in_bytes'],
    usage: /^total_(?:rss|shmem) (\d+)$/gm,
  },
  {
    membership: /^0::(.*)$/m,
    mountPoint: '/sys/fs/cgroup',
    limitFiles: ['memory.max', 'memory.high'],
    usage: /^(?:anon|shmem) (\d+)$/gm,
  },
]

/**
 * Returns the lowest memory limit of this process's cgroup and its ancestors, and the number of
 * bytes that can be allocated before any of them reaches its limit. Both are Infinity if there are
 * no cgroups.
 *
 * @param read returns the contents of a file, or an empty string if the file is missing
 */
export function cgroupMemory(read = readOrEmpty): { limitBytes: number; freeBytes: number } {
  const memberships = read('/proc/self/cgroup')
  let [limitBytes, freeBytes] = [Infinity, Infinity]
  for (const { membership, mountPoint, limitFiles, usage } of HIERARCHIES) {
    const own = membership.exec(memberships)?.[1]
    // In a container, the path may not exist, and the mount point itself is the container's group.
    for (const group of own === undefined ? [] : withAncestors(own)) {
      const readOfGroup = (name: string) => read(join(mountPoint, group, name))
      const limit = Math.min(...limitFiles.map((name) => Number(readOfGroup(name)) || Infinity))
      const used = [...readOfGroup('memory.stat').matchAll(usage)]
      const usedBytes = used.reduce((sum, [, bytes]) => sum + Number(bytes), 0)
      limitBytes = Math.min(limitBytes, limit)
      freeBytes = Math.min(freeBytes, limit - usedBytes)
    }
  }
  return { limitBytes, freeBytes: Math.max(0, freeBytes) }
}

function withAncestors(group: string): string[] {
  const parent = dirname(group)
  return parent === group ? [group] : [group, ...withAncestors(parent)]
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
