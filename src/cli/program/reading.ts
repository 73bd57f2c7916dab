/**
 * The commands that only read. Without a quorum they show this node's replica, and say so. All other commands fail then,
 * because they would base a change on an old state.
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

/** Without operands, these commands only show a setting. */
const SHOWING_COMMANDS: ReadonlySet<string> = new Set(['trash keep'])

export function onlyReads(name: string, operands: readonly string[]): boolean {
  return READING_COMMANDS.has(name) || (SHOWING_COMMANDS.has(name) && operands.length === 0)
}
