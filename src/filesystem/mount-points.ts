/** Reads the mount table of Linux; see proc(5). It is empty on other systems. */
import { readFileSync } from 'node:fs'
import { type MountEntry, parseMountTable } from '../base/index.js'

/** Returns the mount table, in which a later entry covers earlier ones. */
export function allMounts(): MountEntry[] {
  try {
    return parseMountTable(readFileSync('/proc/self/mountinfo', 'utf8'))
  } catch {
    return []
  }
}

/** Returns the absolute paths of all mount points. `stat` doesn't show a bind mount within one file system. */
export function allMountPoints(): string[] {
  return allMounts().map(({ point }) => point)
}
