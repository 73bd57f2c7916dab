/**
 * Records, for every kind of record in the replicated state, whether a rebuild from a vault
 * restores it. docs/how-to/backup.md repeats the list of omissions.
 */
import type { PREFIX } from '../../metadata/index.js'

/** Everything that a vault does not back up. A rebuild prints this list. */
export const NOT_IN_A_VAULT = {
  trash: 'the trash, undo, and earlier versions of files outside versioned buckets',
  states: 'history snapshots for ls --at; vault restore --at can read the ones that were backed up',
  pins: 'pins and published files that have no path',
  uploads: 'unfinished uploads, open files and their locks',
  logins: 'passwords, passkeys and logins',
  tokens: 'tokens, share links and paired devices',
  s3Access: 'S3 keys, and public access to files, folders and buckets',
  stars: 'stars',
  audit: 'the audit log',
  historyProtection: 'the history lock and the history key',
  members: 'members, invitations, node settings and the certificate authority',
  alerts: 'the email and webhook settings for alerts',
  relays: 'relays',
  otherVaults: 'other vaults',
} as const

/**
 * Describes what happens to one kind of record in a rebuild.
 *
 * - `sealed`: the records are restored from the snapshot's pages.
 * - `snapshot`: they are restored from the snapshot's own fields.
 * - `derived`: the new cluster recomputes them, or doesn't need them.
 * - Any other value is a key of {@link NOT_IN_A_VAULT}, and names the omission that is reported to
 *   the user.
 */
type Coverage = readonly [Fate, ...Fate[]]
type Fate = 'sealed' | 'snapshot' | 'derived' | keyof typeof NOT_IN_A_VAULT

/**
 * How a rebuild treats each kind of record in `PREFIX`, and each individual record under
 * `PREFIX.meta`.
 */
export const COVERAGE: Record<Exclude<keyof typeof PREFIX, 'meta'> | `m/${string}`, Coverage> = {
  directories: ['sealed'],
  entries: ['sealed'],
  segments: ['sealed'],
  detached: ['sealed'],
  purges: ['sealed'],
  policies: ['sealed'],
  users: ['sealed', 'logins'],
  pastVersions: ['sealed', 'trash'],

  blocks: ['snapshot'],
  quotas: ['snapshot'],
  'm/quotas': ['snapshot'],
  'm/policies': ['snapshot'],
  'm/undo': ['snapshot'],
  'm/undo-folders': ['snapshot'],
  'm/retention': ['snapshot', 'historyProtection'],
  'm/vaults': ['snapshot', 'otherVaults'],

  notes: ['trash'],
  irreversible: ['trash'],
  'm/notes': ['trash'],
  'm/retained': ['states'],
  'm/undo-moves': ['states'],
  pins: ['pins'],
  transactions: ['uploads'],
  locks: ['uploads'],
  lockSessions: ['uploads'],
  logins: ['logins'],
  tokens: ['tokens'],
  devices: ['tokens'],
  questions: ['tokens'],
  questionedChanges: ['tokens'],
  s3Keys: ['s3Access'],
  publicAccess: ['s3Access'],
  stars: ['stars'],
  audit: ['audit'],
  auditCounts: ['audit'],
  'm/key': ['historyProtection'],
  nodes: ['members'],
  invitations: ['members'],
  'm/ca': ['members'],
  'm/alerts': ['alerts'],
  'm/relays': ['relays'],

  grants: ['derived'],
  sessions: ['derived'],
  outcomes: ['derived'],
  epochs: ['derived'],
  expiries: ['derived'],
  pastNames: ['derived'],
  pastIds: ['derived'],
  positions: ['derived'],
  publicFiles: ['derived'],
  contents: ['derived'],
  extents: ['derived'],
  extentContents: ['derived'],
  placements: ['derived'],
  unconfirmed: ['derived'],
  ledgerChanges: ['derived'],
  untidyFiles: ['derived'],
  openExtents: ['derived'],
  policyUses: ['derived'],
  changedFolders: ['derived'],
  usage: ['derived'],
  retiredObjects: ['derived'],
  coldTotals: ['derived'],
  tiers: ['derived'],
  'm/access': ['derived'],
  'm/cluster': ['derived'],
  'm/epoch': ['derived'],
  'm/level': ['derived'],
  'm/quotas-above': ['derived'],
  'm/seal': ['derived'],
  'm/set-back': ['derived'],
  'm/state': ['derived'],
  'm/time': ['derived'],
}
