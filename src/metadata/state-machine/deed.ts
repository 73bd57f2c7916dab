/** Types and pure helpers with which commands describe themselves in the audit log. */
import { DAY_MS, HOUR_MS, humanBytes } from '../../base/index.js'

/** The audit log's description of a command. It must not contain a secret or the hash of one. */
export interface AuditDescription {
  /**
   * Name of the action in camel case, for example `removeNode`.
   *
   * @default the type of the command
   */
  action?: string
  /** The user, token, node or rule that was changed, with its new values. */
  subject?: string
  /** Path of the affected file or folder. */
  path?: string | undefined
  /**
   * True if users without the `admin` role can trigger the action.
   *
   * @default false
   */
  isRoutine?: boolean
  /**
   * True if a single API call issues many of these commands. Only the first gets an audit entry,
   * and the rest are counted in that entry.
   */
  isPiece?: boolean
}

/** Formats a name followed by its non-empty values, for example `mira: admin, new password`. */
export function withValues(name: string, values: readonly (string | false | undefined)[]): string {
  const given = values.filter(Boolean)
  return given.length === 0 ? name : `${name}: ${given.join(', ')}`
}

/** Formats a size limit in bytes for the audit log. 0 becomes `no limit`. */
export function limitText(bytes: number): string {
  return bytes === 0 ? 'no limit' : humanBytes(bytes)
}

/** Formats a lifetime for the audit log, for example `for 1h`. 0 becomes `no expiry`. */
export function lifetimeText(ttlMs: number): string {
  return ttlMs === 0 ? 'no expiry' : `for ${durationText(ttlMs)}`
}

/** Formats a duration in the syntax of CLI options, rounded to a single unit, for example `3d`. */
export function durationText(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.round(ms / DAY_MS)}d`
  if (ms >= HOUR_MS) return `${Math.round(ms / HOUR_MS)}h`
  return ms >= 60_000 ? `${Math.round(ms / 60_000)}m` : `${Math.round(ms / 1000)}s`
}
