/**
 * Keys of the replicated state: a letter for the subject, a slash, then fixed-width numbers and text.
 * Their byte order is the order of every listing and of snapshots.
 */
import { assert } from '../../base/index.js'

/**
 * The first letters of all keys, by subject. Every module takes its letters from this list. A letter is never
 * reused for another subject.
 */
export const PREFIX = {
  /** Records about the state and the cluster as a whole. */
  meta: 'm/',
  /** Sessions by id. */
  sessions: 's/',
  /** Outcomes of a session's commands. */
  outcomes: 'r/',
  /** Epochs of the log that have ended, by their first index. */
  epochs: 'E/',
  /** Signed blocks by height. */
  blocks: 'b/',
  /** Members and former members, by peer id. */
  nodes: 'n/',
  invitations: 'i/',
  directories: 'd/',
  /** Entries by directory and name. */
  entries: 'e/',
  /** Contents that were destroyed on purpose, by file id. */
  purges: 'g/',
  /** Directories that were removed and still have entries. */
  detached: 't/',
  transactions: 'u/',
  /** Entries that will expire, by time, directory and name. */
  expiries: 'w/',
  /** Past versions by number, the oldest first. */
  pastVersions: 'v/',
  /** The numbers of the past versions of each name. */
  pastNames: 'p/',
  /** The numbers of the past versions of each file, by its id. */
  pastIds: 'V/',
  /** The positions of files and symlinks that have moved, by id. */
  positions: 'M/',
  /** Notes for `undo` by number, the oldest first. */
  notes: 'N/',
  /** The last change of each author that can't be undone. */
  irreversible: 'I/',
  /** Contents by file id. */
  contents: 'c/',
  /** Extents by number. */
  extents: 'x/',
  /** The contents of each extent. */
  extentContents: 'f/',
  /** The extents placed on each node. */
  placements: 'a/',
  /** The extents that each node must still confirm. */
  unconfirmed: 'z/',
  /** The latest changes of extents, of their contents and of their placements, in pages. */
  ledgerChanges: 'X/',
  /** The segmented files that may have to be written anew, by file id. */
  untidyFiles: 'Z/',
  /** The extents that each node still fills with small files. */
  openExtents: 'o/',
  /** Policies by name. */
  policies: 'l/',
  /** How often each policy is used. */
  policyUses: 'q/',
  /** Folders whose files must still get the policy of the folder. */
  changedFolders: 'k/',
  /** Locks by kind, directory and name. */
  locks: 'L/',
  /** Sessions of nodes that have locks. */
  lockSessions: 'y/',
  /** Access keys of S3 clients, by id. */
  s3Keys: 'K/',
  /** What anybody may do in a bucket, by its name. */
  publicAccess: 'A/',
  /** Files that are public by a policy of their own, by directory and name. */
  publicFiles: 'O/',
  /** What the cluster keeps below each folder, by directory. */
  usage: 'B/',
  /** Users by name. */
  users: 'U/',
  /** The logins of each user, by the user's name. */
  logins: 'G/',
  /** The stars of each person, by the user's name. */
  stars: 'S/',
  /** Tokens of users and programs, by id. */
  tokens: 'T/',
  /** The last contact and the trouble of each device, by the id of its token. */
  devices: 'H/',
  /** Questions about mass changes and their answers, by the name of the user whose device has asked. */
  questions: 'F/',
  /** The changes of each question, by its id. */
  questionedChanges: 'Y/',
  /** Entries of the audit log, by journal and number. */
  audit: 'J/',
  /** The number of entries that each journal of the audit log has got. */
  auditCounts: 'j/',
  /** Quotas of folders, by directory. */
  quotas: 'Q/',
  /** Pins of the cluster, by file id. */
  pins: 'D/',
  /** The segments of segmented files, by file id. */
  segments: 'P/',
  /** Objects of vaults that wait for their deletion, by vault and number. */
  retiredObjects: 'W/',
  /** The number and size of the cold contents of each vault. */
  coldTotals: 'C/',
  /** The contents that are cold or wait for it, by their policies and the time of their last use. */
  tiers: 'R/',
} as const

/** A key as text with one character for each byte (Latin-1). Texts compare and sort exactly as the bytes do. */
export type KeyText = string

export type KeyPart = string | number | Uint8Array

const encoder = new TextEncoder()
const NOT_ASCII = /[\x80-\uffff]/

/** Numbers become big-endian u64, text becomes UTF-8. */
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

export function bytesOfKey(key: KeyText): Uint8Array {
  const bytes = new Uint8Array(key.length)
  // A native call would first move a small array out of V8's heap, which takes longer than this loop.
  for (let at = 0; at < key.length; at++) bytes[at] = key.charCodeAt(at)
  return bytes
}

/** Reads the number at `at`. Numbers beyond 2^53 are not exact, so check input from outside. */
export function readU64(from: Uint8Array, at: number): number {
  return readU32(from, at) * 2 ** 32 + readU32(from, at + 4)
}

export function writeU32(into: Uint8Array, at: number, value: number): void {
  into[at] = value >>> 24
  into[at + 1] = value >>> 16
  into[at + 2] = value >>> 8
  into[at + 3] = value
}

export function readU32(from: Uint8Array, at: number): number {
  return from[at]! * 2 ** 24 + ((from[at + 1]! << 16) | (from[at + 2]! << 8) | from[at + 3]!)
}

/** Compares by bytes. Returns a negative number, 0 or a positive number. */
export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b)
}

/** Contains every key of a state: keys begin with an ASCII letter. */
export const STATE_RANGE = { gte: encoder.encode('A'), lt: encoder.encode('{') } as const

/** The first key after all keys that begin with `prefix`. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  let length = prefix.byteLength
  while (length > 0 && prefix[length - 1] === 0xff) length--
  assert(length > 0, 'a prefix of ff bytes has no end')
  const end = prefix.slice(0, length)
  end[length - 1]! += 1
  return end
}

/** The range of all keys that begin with these parts. */
export function rangeOf(...parts: readonly KeyPart[]): { gte: Uint8Array; lt: Uint8Array } {
  const gte = bytesOfKey(keyOf(...parts))
  return { gte, lt: prefixEnd(gte) }
}

/** The smallest key after `key`: a listing continues there. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.byteLength + 1)
  next.set(key)
  return next
}

/** A method of `Buffer`, called on plain arrays: this saves creating a `Buffer` for each key. */
const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string
}

export function textOfKey(key: Uint8Array): KeyText {
  return latin1Slice.call(key, 0, key.byteLength)
}

/** For messages: printable characters stay as they are, others are escaped. */
export function showKey(key: KeyText): string {
  return key.replace(
    /[^\x20-\x7e]/g,
    (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
}
