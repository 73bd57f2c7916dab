/** Reads the Linux mount table; see proc(5). On other systems the table is empty. */
import { readFileSync } from 'node:fs'
import { type MountEntry, parseMountTable } from '../base/index.js'

/** Returns the mount table. A later entry shadows earlier ones. */
export function allMounts(): MountEntry[] {
  try {
    return parseMountTable(readFileSync('/proc/self/mountinfo', 'utf8'))
  } catch {
    return []
  }
}

/**
 * Returns the absolute paths of all mount points, including bind mounts within one file system,
 * which `stat` cannot detect.
 */
export function allMountPoints(): string[] {
  return allMounts().map(({ point }) => point)
}
