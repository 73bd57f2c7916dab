/** What the system tells about other processes of this machine. */
import { readFileSync } from 'node:fs'

const PS_TIMEOUT_MS = 10_000

/**
 * Whether a process has this id, also one of another user. On Linux, a zombie doesn't count: it has ended and closed
 * its files, but its parent has not waited for it. In a container without an init process, it stays forever.
 */
export function isAlive(pid: number): boolean {
  const stat = linuxStat(pid)
  // The main thread becomes a zombie first. Other threads may still be writing.
  if (stat?.state === 'Z' && stat.threads <= 1) return false
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/** Whether a process is stopped, for example by Ctrl-Z. Only Linux tells that. */
export function isSuspended(pid: number): boolean {
  return linuxStat(pid)?.state === 'T'
}

/**
 * The start time of a process, as a text that is only good for comparing. It tells apart two processes that had the
 * same id, also across a reboot. Undefined if the system doesn't tell it: only Linux and macOS do.
 */
export function startTimeOf(pid: number): string | undefined {
  if (process.platform === 'darwin') return startTimeFromPs(pid)
  const ticks = linuxStat(pid)?.startTicks
  const boot = bootId()
  return ticks && boot ? `${boot}:${ticks}` : undefined
}

/** A UUID that changes with each start of the system. Only Linux tells it. */
export function bootId(): string | undefined {
  return readProc('sys/kernel/random/boot_id')
}

function startTimeFromPs(pid: number): string | undefined {
  // Every command loads this file, and most start no program.
  const { spawnSync } = process.getBuiltinModule('node:child_process')
  const { status, stdout } = spawnSync('/bin/ps', ['-o', 'lstart=', '-p', String(pid)], {
    env: { TZ: 'UTC', LC_ALL: 'C' },
    encoding: 'utf8',
    timeout: PS_TIMEOUT_MS,
  })
  return status === 0 ? stdout.trim() : undefined
}

/** The fields 3, 20 and 22 of proc_pid_stat(5). */
function linuxStat(pid: number) {
  const line = readProc(`${pid}/stat`)
  if (line === undefined) return undefined
  // The name before them may contain spaces and parentheses.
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
