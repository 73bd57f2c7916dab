import { readFileSync } from 'node:fs'

/**
 * Returns the resident memory of a process in bytes, excluding memory-mapped files. Returns
 * undefined if the process has exited or the platform is not Linux.
 */
export function anonymousBytes(pid: number | 'self' = 'self'): number | undefined {
  try {
    const kibibytes = /^RssAnon:\s+(\d+) kB$/m.exec(
      readFileSync(`/proc/${pid}/status`, 'utf8'),
    )?.[1]
    return kibibytes === undefined ? undefined : Number(kibibytes) * 1024
  } catch {
    return undefined
  }
}
