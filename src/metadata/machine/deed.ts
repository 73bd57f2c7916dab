/** How commands describe themselves for the audit log. Pure. */
import { DAY_MS, HOUR_MS, humanBytes } from '../../base/index.js'

/** What a command does. It must not contain a secret, or a hash of one. */
export interface Deed {
  /** In camel case, for example `removeNode`. @default the type of the command */
  action?: string
  /** The changed user, token, node or rule, with the new values. */
  subject?: string
  /** The folder or file that is concerned. */
  path?: string | undefined
  /** True if people without the role `admin` can cause it. @default false */
  isRoutine?: boolean
  /** True if one call needs many of these commands. Only the first gets an entry, which counts the others. */
  isPiece?: boolean
}

/** `mira: admin, new password` */
export function withValues(name: string, values: readonly (string | false | undefined)[]): string {
  const given = values.filter(Boolean)
  return given.length === 0 ? name : `${name}: ${given.join(', ')}`
}

export function limitText(bytes: number): string {
  return bytes === 0 ? 'no limit' : humanBytes(bytes)
}

export function lifetimeText(ttlMs: number): string {
  return ttlMs === 0 ? 'no expiry' : `for ${durationText(ttlMs)}`
}

/** Rounded, and written as the options of commands are. */
export function durationText(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.round(ms / DAY_MS)}d`
  if (ms >= HOUR_MS) return `${Math.round(ms / HOUR_MS)}h`
  return ms >= 60_000 ? `${Math.round(ms / 60_000)}m` : `${Math.round(ms / 1000)}s`
}
