/** Queries the operating system about other processes on this machine. */
import { readFileSync } from 'node:fs'

const PS_TIMEOUT_MS = 10_000

/**
 * Checks whether a process with this PID is running, even if it belongs to another user. On Linux,
 * zombies don't count: a zombie has exited and closed its files, but its parent has not reaped it,
 * which may never happen in a container without an init process.
 */
export function isAlive(pid: number): boolean {
  const stat = linuxStat(pid)
  // The main thread becomes a zombie first, while other threads may still be writing.
  if (stat?.state === 'Z' && stat.threads <= 1) return false
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/**
 * Checks whether a process is stopped, for example by Ctrl-Z. Always false on platforms other than
 * Linux.
 */
export function isSuspended(pid: number): boolean {
  return linuxStat(pid)?.state === 'T'
}

/**
 * Returns the start time of a process as an opaque string. It distinguishes two processes that had
 * the same PID, even across a reboot. Returns undefined if the time is unavailable; only Linux and
 * macOS provide it.
 */
export function startTimeOf(pid: number): string | undefined {
  if (process.platform === 'darwin') return startTimeFromPs(pid)
  const ticks = linuxStat(pid)?.startTicks
  const boot = bootId()
  return ticks && boot ? `${boot}:${ticks}` : undefined
}

/** Returns a UUID that changes on every boot, or undefined on platforms other than Linux. */
export function bootId(): string | undefined {
  return readProc('sys/kernel/random/boot_id')
}

function startTimeFromPs(pid: number): string | undefined {
  // Loaded lazily, because every command loads this file and most never spawn a process.
  const { spawnSync } = process.getBuiltinModule('node:child_process')
  const { status, stdout } = spawnSync('/bin/ps', ['-o', 'lstart=', '-p', String(pid)], {
    env: { TZ: 'UTC', LC_ALL: 'C' },
    encoding: 'utf8',
    timeout: PS_TIMEOUT_MS,
  })
  return status === 0 ? stdout.trim() : undefined
}

/**
 * Reads the state, thread count and start time of a process (fields 3, 20 and 22 of
 * proc_pid_stat(5)).
 */
function linuxStat(pid: number) {
  const line = readProc(`${pid}/stat`)
  if (line === undefined) return undefined
  // Skip the process name, which may contain spaces and parentheses.
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ')
  return { state: fields[0], threads: Number(fields[17]), startTicks: fields[19] }
}

function readProc(name: string): string | undefined {
  try {
    return readFileSync(`/proc/${name}`, 'utf8').trim()
  } catch {
    return undefined
  }
}
