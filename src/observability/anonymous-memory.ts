import { readFileSync } from 'node:fs'

/** Returns the resident memory of a process without mapped files, in bytes. Undefined if it has exited, or this is not Linux. */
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
