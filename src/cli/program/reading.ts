/**
 * The read-only commands. Without a quorum, they fall back to this node's replica and warn that it
 * may be stale. All other commands fail without a quorum, because they would base a change on stale
 * state.
 */
export const READING_COMMANDS: ReadonlySet<string> = new Set([
  'status',
  'get',
  'cat',
  'ls',
  'du',
  'find',
  'stat',
  'versions',
  'events',
  'mount',
  'pin ls',
  'relay ls',
  'trash ls',
  'history ls',
  'history show',
  'history diff',
  'history find',
  'history verify',
  'history export',
  'history retention show',
  'vault ls',
  'vault status',
  'node ls',
  'node what-if',
  'repair status',
  'repair ls',
  'rebalance status',
  'policy ls',
  'policy show',
  'quota ls',
  'user ls',
  'token ls',
  'device ls',
  'share ls',
  's3 key ls',
])

/**
 * Commands that only show a setting, and are therefore read-only, when they are run without
 * operands.
 */
const SHOWING_COMMANDS: ReadonlySet<string> = new Set(['trash keep'])

/**
 * Checks whether a command, run with these operands, is read-only and may therefore use a stale
 * replica.
 */
export function onlyReads(name: string, operands: readonly string[]): boolean {
  return READING_COMMANDS.has(name) || (SHOWING_COMMANDS.has(name) && operands.length === 0)
}
