/**
 * Reads how much memory the cgroups of this process have left. `process.availableMemory()` counts the page cache as used,
 * and `process.constrainedMemory()` misses the limits of parent groups, such as a systemd slice or a Kubernetes pod.
 */
import { readFileSync } from 'node:fs'
import { posix } from 'node:path'

interface Hierarchy {
  /** Finds the path of the group in `/proc/self/cgroup`. */
  membership: RegExp
  mountPoint: string
  limitFiles: string[]
  /** The lines of `memory.stat` for the memory that the kernel can't drop, including that of child groups. */
  usage: RegExp
}

/** See cgroups(7). A machine may have both versions, but only one of them controls memory. */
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
 * Returns the bytes that can be allocated before this process's cgroup, or one above it, reaches its limit. Infinity
 * without cgroups.
 *
 * @param read returns the content of a file, or an empty text if it is missing
 */
export function cgroupFreeBytes(read = readOrEmpty): number {
  const memberships = read('/proc/self/cgroup')
  let freeBytes = Infinity
  for (const { membership, mountPoint, limitFiles, usage } of HIERARCHIES) {
    const own = membership.exec(memberships)?.[1]
    // In a container, the path may not exist, and the mount point itself is the container's group.
    for (const group of own === undefined ? [] : withAncestors(own)) {
      const readOfGroup = (name: string) => read(posix.join(mountPoint, group, name))
      const limits = limitFiles.map((name) => Number(readOfGroup(name)) || Infinity)
      const used = [...readOfGroup('memory.stat').matchAll(usage)]
      const usedBytes = used.reduce((sum, [, bytes]) => sum + Number(bytes), 0)
      freeBytes = Math.min(freeBytes, Math.min(...limits) - usedBytes)
    }
  }
  return Math.max(0, freeBytes)
}

function withAncestors(group: string): string[] {
  const parent = posix.dirname(group)
  return parent === group ? [group] : [group, ...withAncestors(parent)]
}

function readOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
