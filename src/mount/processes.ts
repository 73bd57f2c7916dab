/** Finds the processes of mounts in `/proc`. */
import { readdirSync, readlinkSync } from 'node:fs'

/** Returns the IDs of all visible processes. */
export function processIds(): number[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger)
}

/**
 * Returns the path that a process has open as descriptor `fd`, or undefined if there is none or
 * the process belongs to another user.
 */
export function openPathOf(pid: number, fd: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/fd/${fd}`)
  } catch {
    return undefined
  }
}
