/** Finds the processes of mounts in `/proc`. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { parseMountTable } from '../base/index.js'
import { DEVICE_VARIABLE, FUSE_READ_FD } from './keeper.js'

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

/** Returns the arguments of a process, starting with its program. Empty if it has ended. */
export function commandLineOf(pid: number): string[] {
  return readProc(pid, 'cmdline').split('\0').slice(0, -1)
}

/**
 * Finds the servers whose `--serve` options have this `folder`. Anyone can start a process with such
 * arguments, so it must belong to the caller or the mount's owner.
 *
 * @param options.onlyVisible skips the servers of other mounts than the one that is now at `folder`
 */
export function serversOf(folder: string, { onlyVisible = false } = {}): number[] {
  const table = parseMountTable(readProc('self', 'mountinfo'))
  const mount = table.findLast(({ point, type }) => point === folder && type === 'fuse.dps')
  return processIds().filter((pid) => {
    if (openPathOf(pid, FUSE_READ_FD) !== '/dev/fuse') return false
    const uid = Number(/^Uid:\s(\d+)/m.exec(readProc(pid, 'status'))?.[1])
    if (uid !== process.getuid!() && !mount?.superOptions.includes(`user_id=${uid}`)) return false
    const isVisible = () =>
      readProc(pid, 'environ').split('\0').includes(`${DEVICE_VARIABLE}=${mount?.device}`)
    if (onlyVisible && !isVisible()) return false
    return serveOptionsOf(pid)?.folder === folder
  })
}

/** Checks whether `folder` has a server that is too old to state its mount point. */
export function hasOldServer(folder: string): boolean {
  return processIds().some((pid) => {
    const options = serveOptionsOf(pid)
    const journal = `/${encodeURIComponent(folder)}.journal`
    return options?.folder === undefined && String(options?.journalPath).endsWith(journal)
  })
}

function serveOptionsOf(pid: number): { folder?: unknown; journalPath?: unknown } | undefined {
  try {
    const args = commandLineOf(pid)
    return JSON.parse(args[args.indexOf('--serve') + 1]!)
  } catch {
    return undefined
  }
}

function readProc(pid: number | 'self', name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}
