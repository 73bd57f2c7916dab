/** Pure functions that encode FUSE replies and notices for the kernel. */
import type { LockRequest } from './request.js'

/** The attributes of an inode, as `stat` reports them. */
export interface InodeAttributes {
  /** The inode number, as shown by `ls -i`. */
  ino: number
  size: number
  mode: number
  links: number
  uid: number
  gid: number
  atimeNs: bigint
  mtimeNs: bigint
  ctimeNs: bigint
}

const SECOND_NS = 1_000_000_000n
const ATTRIBUTE_BYTES = 88
const BLOCK_BYTES = 4096

/**
 * Encodes the header of a reply (`fuse_out_header`). A notice uses the same header, with `id` 0 and
 * its notification code in `error`.
 */
export function encodeHeader(
  { id, isResent }: { id: number; isResent: boolean },
  error: number,
  bodyBytes: number,
): Buffer {
  const head = Buffer.allocUnsafe(16)
  head.writeUInt32LE(16 + bodyBytes, 0)
  head.writeInt32LE(error, 4)
  head.writeUInt32LE(id % 0x1_0000_0000, 8)
  head.writeUInt32LE(Math.floor(id / 0x1_0000_0000) + (isResent ? 0x8000_0000 : 0), 12)
  return head
}

/** Encodes the reply to `getattr` and `setattr`. The kernel caches the attributes for `ttlMs`. */
export function encodeAttributes(attributes: InodeAttributes, ttlMs: number): Buffer {
  const bytes = Buffer.alloc(16 + ATTRIBUTE_BYTES)
  writeTtl(bytes, ttlMs, 0, 8)
  writeAttributes(bytes, 16, attributes)
  return bytes
}

export interface EntryReply {
  /**
   * The FUSE node ID. 0 means that the name doesn't exist, which the kernel caches as a negative
   * entry.
   */
  node: number
  attributes: InodeAttributes | undefined
  ttlMs: number
}

const ENTRY_BYTES = 40 + ATTRIBUTE_BYTES

/** Encodes the reply to `lookup` and to all operations that create an entry. */
export function encodeEntry(entry: EntryReply): Buffer {
  const bytes = Buffer.alloc(ENTRY_BYTES)
  writeEntry(bytes, 0, entry)
  return bytes
}

function writeEntry(bytes: Buffer, at: number, { node, attributes, ttlMs }: EntryReply): void {
  writeU64(bytes, node, at)
  writeTtl(bytes, ttlMs, at + 16, at + 32)
  writeTtl(bytes, ttlMs, at + 24, at + 36)
  if (attributes !== undefined) writeAttributes(bytes, at + 40, attributes)
}

function writeAttributes(bytes: Buffer, at: number, attributes: InodeAttributes): void {
  const { ino, size, mode, links, uid, gid, atimeNs, mtimeNs, ctimeNs } = attributes
  writeU64(bytes, ino, at)
  writeU64(bytes, size, at + 8)
  writeU64(bytes, Math.ceil(size / 512), at + 16)
  writeTime(bytes, atimeNs, at + 24, at + 48)
  writeTime(bytes, mtimeNs, at + 32, at + 52)
  writeTime(bytes, ctimeNs, at + 40, at + 56)
  writeU32(bytes, mode, at + 60)
  writeU32(bytes, links, at + 64)
  writeU32(bytes, uid, at + 68)
  writeU32(bytes, gid, at + 72)
  writeU32(bytes, BLOCK_BYTES, at + 80)
}

function writeTime(bytes: Buffer, timeNs: bigint, secondsAt: number, nanosecondsAt: number): void {
  const seconds = Number(timeNs / SECOND_NS)
  const nanoseconds = Number(timeNs % SECOND_NS)
  // Before 1970 the seconds are negative, and the nanoseconds still count forward.
  writeU64(bytes, nanoseconds < 0 ? seconds - 1 : seconds, secondsAt)
  writeU32(bytes, nanoseconds < 0 ? nanoseconds + 1e9 : nanoseconds, nanosecondsAt)
}

/** Encodes the reply to `open` and `opendir`. */
export function encodeOpened(handle: number, flags = 0): Buffer {
  const bytes = Buffer.alloc(16)
  writeU64(bytes, handle, 0)
  writeU32(bytes, flags, 8)
  return bytes
}

/** Encodes the reply to `write` and `copy_file_range`, which is the number of bytes written. */
export function encodeWritten(count: number): Buffer {
  const bytes = Buffer.alloc(8)
  writeU32(bytes, count, 0)
  return bytes
}

export interface DirentFields {
  name: string
  ino: number
  mode: number
  /** The offset that the kernel sends to continue the listing after this entry. */
  offset: number
}

/**
 * Encodes one directory entry. If `plus` is given, includes the entry's lookup result, as
 * `readdirplus` requires. Returns undefined if the entry needs more than `room` bytes.
 */
export function encodeDirent(
  { name, ino, mode, offset }: DirentFields,
  plus: EntryReply | undefined,
  room: number,
): Buffer | undefined {
  const nameBytes = Buffer.byteLength(name)
  const at = plus === undefined ? 0 : ENTRY_BYTES
  const length = at + ((24 + nameBytes + 7) & ~7)
  if (length > room) return undefined
  // Allocate from Node's buffer pool, because a separate allocation for each entry is slow.
  const bytes = Buffer.allocUnsafe(length).fill(0)
  if (plus !== undefined) writeEntry(bytes, 0, plus)
  writeU64(bytes, ino, at)
  writeU64(bytes, offset, at + 8)
  writeU32(bytes, nameBytes, at + 16)
  writeU32(bytes, mode >> 12, at + 20)
  bytes.write(name, at + 24)
  return bytes
}

export interface FileSystemSpace {
  totalBytes: number
  freeBytes: number
  files: number
  nameBytesMax: number
}

/** Encodes the reply to `statfs`. Sizes are rounded down to 4 KiB blocks. */
export function encodeSpace({
  totalBytes,
  freeBytes,
  files,
  nameBytesMax,
}: FileSystemSpace): Buffer {
  const bytes = Buffer.alloc(80)
  writeU64(bytes, Math.floor(totalBytes / BLOCK_BYTES), 0)
  writeU64(bytes, Math.floor(freeBytes / BLOCK_BYTES), 8)
  writeU64(bytes, Math.floor(freeBytes / BLOCK_BYTES), 16)
  writeU64(bytes, files, 24)
  writeU32(bytes, BLOCK_BYTES, 40)
  writeU32(bytes, nameBytesMax, 44)
  writeU32(bytes, BLOCK_BYTES, 48)
  return bytes
}

export interface InitReply {
  minor: number
  maxReadahead: number
  features: bigint
  maxWriteBytes: number
}

/** Encodes the reply to `init`, with the negotiated protocol version, features and limits. */
export function encodeInit({ minor, maxReadahead, features, maxWriteBytes }: InitReply): Buffer {
  const bytes = Buffer.alloc(64)
  writeU32(bytes, 7, 0)
  writeU32(bytes, minor, 4)
  writeU32(bytes, maxReadahead, 8)
  writeU32(bytes, Number(features & 0xffff_ffffn), 12)
  // `max_background` limits concurrent readahead requests, and the kernel throttles writers above
  // `congestion_threshold`.
  bytes.writeUInt16LE(64, 16)
  bytes.writeUInt16LE(48, 18)
  writeU32(bytes, maxWriteBytes, 20)
  // Timestamps have nanosecond granularity.
  writeU32(bytes, 1, 24)
  bytes.writeUInt16LE(maxWriteBytes / BLOCK_BYTES, 28)
  writeU32(bytes, Number(features >> 32n), 32)
  return bytes
}

/**
 * Encodes the reply to `getlk`. Pass the conflicting lock, or undefined if the range is not locked.
 */
export function encodeLock(lock: LockRequest | undefined): Buffer {
  const bytes = Buffer.alloc(24)
  if (lock !== undefined) {
    writeU64(bytes, lock.start, 0)
    // The largest offset means "end of file", and a JavaScript number can't represent it exactly.
    if (lock.end >= 2 ** 63) bytes.writeBigUInt64LE(2n ** 63n - 1n, 8)
    else writeU64(bytes, lock.end, 8)
  }
  writeU32(bytes, LOCK_TYPES.indexOf(lock?.type ?? 'unlock'), 16)
  writeU32(bytes, lock?.pid ?? 0, 20)
  return bytes
}

const LOCK_TYPES = ['read', 'write', 'unlock']

/** Encodes the reply to `lseek`. */
export function encodeOffset(offset: number): Buffer {
  const bytes = Buffer.alloc(8)
  writeU64(bytes, offset, 0)
  return bytes
}

/** Encodes the reply to a `getxattr` or `listxattr` request that only asks for the size. */
export function encodeSize(size: number): Buffer {
  return encodeWritten(size)
}

/** An unsolicited notification from the server to the kernel. */
export type KernelNotice =
  /**
   * Invalidates an inode's cached attributes and, unless `onlyAttributes` is set, its cached data.
   */
  | { kind: 'inode'; node: number; onlyAttributes: boolean }
  /**
   * Invalidates a cached name. With `expireOnly`, the kernel revalidates the name on its next use
   * instead of dropping it.
   */
  | { kind: 'entry'; parent: number; name: string; expireOnly: boolean }
  /** Asks the kernel to resend all requests that were read but never replied to. */
  | { kind: 'resend' }

/** Encodes a notice, including its header, for writing to `/dev/fuse`. */
export function encodeNotice(notice: KernelNotice): Buffer {
  const [code, body] = noticeBody(notice)
  return Buffer.concat([encodeHeader({ id: 0, isResent: false }, code, body.length), body])
}

function noticeBody(notice: KernelNotice): [code: number, body: Buffer] {
  if (notice.kind === 'resend') return [7, Buffer.alloc(0)]
  if (notice.kind === 'inode') {
    const body = Buffer.alloc(24)
    writeU64(body, notice.node, 0)
    // A negative offset invalidates only the attributes. A length of 0 extends to the end of the
    // file.
    if (notice.onlyAttributes) body.writeBigInt64LE(-1n, 8)
    return [2, body]
  }
  const name = Buffer.from(`${notice.name}\0`)
  const body = Buffer.alloc(16)
  writeU64(body, notice.parent, 0)
  body.writeUInt32LE(name.length - 1, 8)
  body.writeUInt32LE(notice.expireOnly ? 1 : 0, 12)
  return [3, Buffer.concat([body, name])]
}

function writeTtl(bytes: Buffer, ttlMs: number, secondsAt: number, nanosecondsAt: number): void {
  writeU64(bytes, Math.floor(ttlMs / 1000), secondsAt)
  writeU32(bytes, (ttlMs % 1000) * 1_000_000, nanosecondsAt)
}

/** Writes a 64-bit little-endian integer. Negative values are written in two's complement. */
function writeU64(bytes: Buffer, value: number, at: number): void {
  writeU32(bytes, value, at)
  writeU32(bytes, Math.floor(value / 0x1_0000_0000), at + 4)
}

/**
 * Writes the low 32 bits of `value` in little-endian order. Faster than `Buffer.writeUInt32LE`,
 * which validates its arguments.
 */
function writeU32(bytes: Buffer, value: number, at: number): void {
  bytes[at] = value
  bytes[at + 1] = value >>> 8
  bytes[at + 2] = value >>> 16
  bytes[at + 3] = value >>> 24
}
