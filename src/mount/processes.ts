/** Finds the processes of mounts in `/proc`. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { FUSE_READ_FD } from './keeper.js'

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

/** Finds the servers whose `--serve` options have this `folder`. Those of 0.4.0 have none. */
export function serversOf(folder: string): number[] {
  return processIds().filter((pid) => {
    if (openPathOf(pid, FUSE_READ_FD) !== '/dev/fuse') return false
    try {
      const args = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')
      return JSON.parse(args[args.indexOf('--serve') + 1]!).folder === folder
    } catch {
      return false
    }
  })
}
