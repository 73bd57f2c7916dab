/**
 * Keys of the replicated state. A key consists of a letter for the kind of record, a slash, and
 * then fixed-width numbers and text. Listings and snapshots are ordered by the bytes of the keys.
 */
import { assert } from '../../base/index.js'

/**
 * The key prefix for each kind of record. Every module takes its prefixes from this list, and a
 * prefix is never reused for another kind.
 */
export const PREFIX = {
  /** Records about the state and the cluster as a whole. */
  meta: 'm/',
  /** Client sessions, keyed by id. */
  sessions: 's/',
  /** Stored outcomes of commands, keyed by session and sequence number. */
  outcomes: 'r/',
  /** Log epochs that have ended, keyed by their first index. */
  epochs: 'E/',
  /** Signed history blocks, keyed by height. */
  blocks: 'b/',
  /** Current and former members, keyed by peer id. */
  nodes: 'n/',
  invitations: 'i/',
  directories: 'd/',
  /** Directory entries, keyed by directory and name. */
  entries: 'e/',
  /** Records of file content that was purged, keyed by file id. */
  purges: 'g/',
  /** Removed directories whose entries have not been deleted yet. */
  detached: 't/',
  transactions: 'u/',
  /** Entries that are due to expire, keyed by expiry time, directory and name. */
  expiries: 'w/',
  /** Earlier versions, keyed by version number, oldest first. */
  pastVersions: 'v/',
  /** Index from each name to the numbers of its earlier versions. */
  pastNames: 'p/',
  /** Index from each file's id to the numbers of its earlier versions. */
  pastIds: 'V/',
  /** Current locations of files and symlinks that have been moved, keyed by id. */
  positions: 'M/',
  /** Change notes for `undo`, keyed by number, oldest first. */
  notes: 'N/',
  /** Each author's most recent change that can't be undone. */
  irreversible: 'I/',
  /** Content records, keyed by file id. */
  contents: 'c/',
  /** Extents, keyed by number. */
  extents: 'x/',
  /** Index from each extent to the files and slices that it stores. */
  extentContents: 'f/',
  /** Index from each node to the extents placed on it. */
  placements: 'a/',
  /** Index from each node to the extents that it has yet to confirm. */
  unconfirmed: 'z/',
  /**
   * The ledger's change log: recent changes to extents, their files and their placements, stored in
   * pages.
   */
  ledgerChanges: 'X/',
  /** Segmented files that may need to be rewritten, keyed by file id. */
  untidyFiles: 'Z/',
  /** The extents that each node is still filling with small files. */
  openExtents: 'o/',
  /** Storage policies, keyed by name. */
  policies: 'l/',
  /** Usage count of each storage policy. */
  policyUses: 'q/',
  /** Folders whose files have yet to inherit the folder's policy. */
  changedFolders: 'k/',
  /** Locks, keyed by kind, directory and name. */
  locks: 'L/',
  /** Lock sessions of the nodes that hold locks. */
  lockSessions: 'y/',
  /** Access keys of S3 clients, keyed by id. */
  s3Keys: 'K/',
  /** Public access rules of each bucket, keyed by bucket name. */
  publicAccess: 'A/',
  /** Files that are public because of their own policy, keyed by directory and name. */
  publicFiles: 'O/',
  /** Storage usage below each folder, keyed by directory. */
  usage: 'B/',
  /** Users, keyed by name. */
  users: 'U/',
  /** Each user's logins, keyed by user name. */
  logins: 'G/',
  /** Each user's starred items, keyed by user name. */
  stars: 'S/',
  /** Access tokens of users and programs, keyed by id. */
  tokens: 'T/',
  /** The grants of each user, token and S3 key, and the indexes of their paths and folders. */
  grants: 'h/',
  /** Last contact and sync problems of each device, keyed by the id of its token. */
  devices: 'H/',
  /**
   * Confirmation prompts for mass changes and their answers, keyed by the name of the user whose
   * device asked.
   */
  questions: 'F/',
  /** The changes covered by each confirmation prompt, keyed by the prompt's id. */
  questionedChanges: 'Y/',
  /** Audit log entries, keyed by journal and number. */
  audit: 'J/',
  /** Number of entries that have been appended to each journal of the audit log. */
  auditCounts: 'j/',
  /** Folder quotas, keyed by directory. */
  quotas: 'Q/',
  /** Cluster-wide pins, keyed by file id. */
  pins: 'D/',
  /** Segment lists of segmented files, keyed by file id. */
  segments: 'P/',
  /** Vault objects that are pending deletion, keyed by vault and number. */
  retiredObjects: 'W/',
  /** Count and total size of the cold objects in each vault. */
  coldTotals: 'C/',
  /**
   * Objects that are in cold storage or waiting to move there, keyed by policy and time of last
   * use.
   */
  tiers: 'R/',
} as const

/**
 * A key as a string with one Latin-1 character per byte. These strings compare and sort exactly
 * like the bytes.
 */
export type KeyText = string

export type KeyPart = string | number | Uint8Array

const encoder = new TextEncoder()
const NOT_ASCII = /[\x80-\uffff]/

/** Concatenates parts into a key. Numbers are encoded as big-endian u64, and strings as UTF-8. */
export function keyOf(...parts: readonly KeyPart[]): KeyText {
  let key = ''
  for (const part of parts) {
    if (typeof part === 'number') key += textOfU64(part)
    else if (typeof part !== 'string') key += textOfKey(part)
    else key += NOT_ASCII.test(part) ? textOfKey(encoder.encode(part)) : part
  }
  return key
}

function textOfU64(value: number): string {
  if (!Number.isSafeInteger(value) || value < 0) assert(false, `${value} is not a valid u64`)
  const high = value < 2 ** 32 ? '\0\0\0\0' : textOfU32(Math.floor(value / 2 ** 32))
  return high + textOfU32(value % 2 ** 32)
}

function textOfU32(value: number): string {
  return String.fromCharCode(
    value >>> 24,
    (value >>> 16) & 0xff,
    (value >>> 8) & 0xff,
    value & 0xff,
  )
}

/** Converts a key from its string form to bytes. The inverse of {@link textOfKey}. */
export function bytesOfKey(key: KeyText): Uint8Array {
  const bytes = new Uint8Array(key.length)
  // A native call would first move a small array out of V8's heap, which takes longer than this
  // loop.
  for (let at = 0; at < key.length; at++) bytes[at] = key.charCodeAt(at)
  return bytes
}

/**
 * Reads a big-endian u64 at offset `at`. Values above 2^53 lose precision, so validate untrusted
 * input.
 */
export function readU64(from: Uint8Array, at: number): number {
  return readU32(from, at) * 2 ** 32 + readU32(from, at + 4)
}

/** Writes `value` as a big-endian u32 at offset `at`. */
export function writeU32(into: Uint8Array, at: number, value: number): void {
  into[at] = value >>> 24
  into[at + 1] = value >>> 16
  into[at + 2] = value >>> 8
  into[at + 3] = value
}

/** Reads a big-endian u32 at offset `at`. */
export function readU32(from: Uint8Array, at: number): number {
  return from[at]! * 2 ** 24 + ((from[at + 1]! << 16) | (from[at + 2]! << 8) | from[at + 3]!)
}

/** Compares two keys bytewise, and returns a negative number, 0 or a positive number. */
export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b)
}

/** The key range that covers the entire state, since every key starts with an ASCII letter. */
export const STATE_RANGE = { gte: encoder.encode('A'), lt: encoder.encode('{') } as const

/** Returns the smallest key that sorts after all keys starting with `prefix`. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  let length = prefix.byteLength
  while (length > 0 && prefix[length - 1] === 0xff) length--
  assert(length > 0, 'a prefix of ff bytes has no end')
  const end = prefix.slice(0, length)
  end[length - 1]! += 1
  return end
}

/** Returns the range of all keys that start with the given parts. */
export function rangeOf(...parts: readonly KeyPart[]): { gte: Uint8Array; lt: Uint8Array } {
  const gte = bytesOfKey(keyOf(...parts))
  return { gte, lt: prefixEnd(gte) }
}

/** Returns the smallest key that sorts after `key`, which is where a listing resumes. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.byteLength + 1)
  next.set(key)
  return next
}

/**
 * `Buffer`'s Latin-1 decoder. Calling it directly on plain arrays avoids creating a `Buffer` for
 * each key.
 */
const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string
}

/** Converts a key from bytes to its string form. The inverse of {@link bytesOfKey}. */
export function textOfKey(key: Uint8Array): KeyText {
  return latin1Slice.call(key, 0, key.byteLength)
}

/** Formats a key for use in messages, escaping unprintable characters. */
export function showKey(key: KeyText): string {
  return key.replace(
    /[^\x20-\x7e]/g,
    (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
}
