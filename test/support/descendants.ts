/**
 * Finds the processes that a test has started, and those that they have started. A mark in the
 * environment finds also a process whose parent was killed, or that has left its process group.
 */
import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'

export type ProcessMark = { TEST_PROCESS_MARK: string }

export const newMark = (): ProcessMark => ({ TEST_PROCESS_MARK: randomUUID() })

/**
 * Sends SIGKILL to the processes with one of these marks. Returns how many there were. Finds none
 * on Windows.
 */
export function killMarked(marks: readonly ProcessMark[]): number {
  const marked = environments().filter(([, text]) =>
    marks.some(({ TEST_PROCESS_MARK }) => text.includes(`TEST_PROCESS_MARK=${TEST_PROCESS_MARK}`)),
  )
  for (const [pid] of marked) unlessEnded(() => process.kill(pid, 'SIGKILL'))
  return marked.length
}

function environments(): [pid: number, text: string][] {
  if (process.platform === 'win32') return []
  if (process.platform === 'darwin') {
    const { stdout } = spawnSync('/bin/ps', ['-axEww', '-o', 'pid=,command='], {
      maxBuffer: 2 ** 28,
    })
    return `${stdout}`.split('\n').map((line) => [Number.parseInt(line, 10), line])
  }
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => [+pid, unlessEnded(() => readFileSync(`/proc/${pid}/environ`, 'latin1')) ?? ''])
}

function unlessEnded<T>(action: () => T): T | undefined {
  try {
    return action()
  } catch {
    // The process has ended, or belongs to another user.
    return undefined
  }
}
