/** What a rebuild brings back from a vault, for every kind of record of the state. docs/how-to/backup.md repeats the omissions. */
import type { PREFIX } from '../../metadata/index.js'

/** All that a vault lacks. `vault rebuild` prints this list. */
export const NOT_IN_A_VAULT = {
  trash: 'the trash, undo, and earlier versions of files outside of buckets with versioning',
  states: 'earlier states for ls --at; vault restore --at reads those that are snapshots',
  pins: 'pins and published files that have no path',
  uploads: 'unfinished uploads, open files and their locks',
  logins: 'passwords, passkeys and logins',
  tokens: 'tokens, share links and paired devices',
  s3Access: 'S3 keys and public rights of buckets',
  stars: 'stars',
  audit: 'the audit log',
  historyProtection: 'the lock and the key of the history',
  members: 'members, invitations, the settings of nodes and the certificate authority',
  alerts: 'the mail and the webhook for alerts',
  otherVaults: 'other vaults',
} as const

/**
 * `sealed`: the pages of a snapshot have the records. `snapshot`: its fields have them. `derived`: a new cluster computes
 * them, or has no use for the old ones. Any other value names the omission that people are told about.
 */
type Coverage = readonly [Fate, ...Fate[]]
type Fate = 'sealed' | 'snapshot' | 'derived' | keyof typeof NOT_IN_A_VAULT

/** The kinds of `PREFIX`, and each record below `PREFIX.meta`. */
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
