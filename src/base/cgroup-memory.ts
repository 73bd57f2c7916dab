/**
 * Reads the memory limits of this process's cgroups, and what they have left. `process.availableMemory()` counts the page cache as used,
 * and `process.constrainedMemory()` misses the limits of parent groups, such as a systemd slice or a Kubernetes pod.
 */
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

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
 * Returns the lowest limit of this process's cgroup and those above it, and the bytes that can be allocated before one of
 * them reaches its limit. Both are Infinity without cgroups.
 *
 * @param read returns the content of a file, or an empty text if it is missing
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
