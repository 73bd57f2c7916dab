/**
 * Pure functions that decode FUSE requests. Each read of `/dev/fuse` returns exactly one request.
 */
import { FILE_TYPE, OPEN_FLAG, OPERATIONS } from './numbers.js'

/** The header fields that all requests share. */
export interface RequestHead {
  /** The request's unique ID, which the reply must echo. IDs increase in steps of 2. */
  id: number
  /**
   * Whether the kernel is resending this request because the server that first read it has exited.
   */
  isResent: boolean
  /** The FUSE node ID of the inode that the request applies to. */
  node: number
  uid: number
  gid: number
  pid: number
}

/** The attributes that a `setattr` request changes. Fields that don't change are absent. */
export interface AttributeChange {
  mode?: number
  uid?: number
  gid?: number
  size?: number
  /** The new modification time in nanoseconds since the epoch, or `'now'` for the current time. */
  mtimeNs?: bigint | 'now'
  atimeNs?: bigint | 'now'
  dropsPrivileges?: boolean
}

export interface LockRequest {
  handle: number
  /** Identifies the lock's owner. All 64 bits are significant. */
  owner: bigint
  /** Offsets of the first and last locked bytes. `end` is inclusive. */
  start: number
  end: number
  type: 'read' | 'write' | 'unlock'
  pid: number
  /** Whether this is a whole-file `flock` lock. Such locks don't conflict with byte-range locks. */
  isFlock: boolean
}

export type Operation =
  | { operation: 'lookup' | 'unlink' | 'rmdir'; name: string }
  | { operation: 'forget'; count: number }
  | { operation: 'batchForget'; forgotten: { node: number; count: number }[] }
  | { operation: 'getattr' | 'readlink' | 'statfs' | 'destroy' | 'opendir' }
  | { operation: 'setattr'; change: AttributeChange; handle: number | undefined }
  | { operation: 'symlink'; name: string; target: string }
  | { operation: 'mknod' | 'mkdir'; name: string; mode: number }
  | { operation: 'rename'; from: string; toNode: number; to: string; flags: number }
  | { operation: 'link'; name: string; target: number }
  /**
   * If `dropsPrivileges` is set, the operation must also clear the file's set-user-ID and
   * set-group-ID bits.
   */
  | { operation: 'open'; flags: number; dropsPrivileges: boolean }
  | { operation: 'create'; name: string; flags: number; mode: number }
  | { operation: 'read' | 'readdir' | 'readdirplus'; handle: number; offset: number; size: number }
  /** A write request. Its `data` is only valid until the handler returns. */
  | {
      operation: 'write'
      handle: number
      offset: number
      data: Buffer
      /**
       * Whether the data must be appended. `offset` may then be stale, because it is based on the
       * file size that the kernel has cached.
       */
      appends: boolean
      /** Whether the data must be durable before the reply, as with `O_SYNC` or a `sync` mount. */
      syncs: boolean
      dropsPrivileges: boolean
    }
  | { operation: 'flush'; handle: number; owner: bigint }
  | { operation: 'fsync' | 'fsyncdir' | 'release' | 'releasedir'; handle: number }
  | { operation: 'setxattr'; name: string; value: Buffer; flags: number }
  | { operation: 'getxattr'; name: string; size: number }
  | { operation: 'listxattr'; size: number }
  | { operation: 'removexattr'; name: string }
  | { operation: 'init'; minor: number; maxReadahead: number; features: bigint }
  | { operation: 'getlk' | 'setlk' | 'setlkw'; lock: LockRequest }
  | { operation: 'interrupt'; interrupted: number }
  | { operation: 'fallocate'; handle: number; offset: number; length: number; mode: number }
  | { operation: 'lseek'; handle: number; offset: number; whence: number }
  | {
      operation: 'copyFileRange'
      handle: number
      offset: number
      toNode: number
      toHandle: number
      toOffset: number
      length: number
    }
  /**
   * A request that the server can't handle: its opcode is unknown, or it contains a name that is
   * not valid UTF-8.
   */
  | { operation: 'unknown' | 'misnamed' }

export type FuseRequest = RequestHead & Operation

const HEAD_BYTES = 40
/** The bit that the kernel sets in the upper half of a request's ID when it resends the request. */
const RESENT_BIT = 0x8000_0000

/**
 * Decodes one request that was read from `/dev/fuse`. The data of a `write` is a view into `bytes`,
 * not a copy.
 */
export function decodeRequest(bytes: Buffer): FuseRequest {
  const high = bytes.readUInt32LE(12)
  const head = {
    id: (high & ~RESENT_BIT) * 0x1_0000_0000 + bytes.readUInt32LE(8),
    isResent: high >= RESENT_BIT,
    node: u64(bytes, 16),
    uid: bytes.readUInt32LE(24),
    gid: bytes.readUInt32LE(28),
    pid: bytes.readUInt32LE(32),
  }
  const name = OPERATIONS[bytes.readUInt32LE(4)]
  const decode = name === undefined ? undefined : DECODERS[name]
  if (decode === undefined) return { ...head, operation: 'unknown' }
  const body = new Body(bytes.subarray(HEAD_BYTES))
  const operation = decode(body, name as never)
  return Object.assign(head, body.isMisnamed ? { operation: 'misnamed' as const } : operation)
}

/** Reads the fields of a request that follow its header. */
class Body {
  readonly bytes: Buffer
  /** Whether any name was invalid UTF-8. The cluster only supports UTF-8 names. */
  isMisnamed = false

  constructor(bytes: Buffer) {
    this.bytes = bytes
  }

  u32(at: number): number {
    return this.bytes.readUInt32LE(at)
  }

  u64(at: number): number {
    return u64(this.bytes, at)
  }

  big(at: number): bigint {
    return this.bytes.readBigUInt64LE(at)
  }

  /** Reads a NUL-terminated string. Returns the string and the offset after its terminator. */
  text(at: number): [text: string, end: number] {
    const end = this.bytes.indexOf(0, at)
    const text = this.bytes.toString('utf8', at, end)
    if (text.includes('\ufffd') && !Buffer.from(text).equals(this.bytes.subarray(at, end))) {
      this.isMisnamed = true
    }
    return [text, end + 1]
  }

  name(at: number): string {
    return this.text(at)[0]
  }
}

function u64(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at + 4) * 0x1_0000_0000 + bytes.readUInt32LE(at)
}

// The following decoders are each shared by several operations. See `DECODERS`.
const named = (body: Body, operation: 'lookup' | 'unlink' | 'rmdir'): Operation => ({
  operation,
  name: body.name(0),
})
const bare = (_: Body, operation: 'getattr' | 'readlink' | 'statfs' | 'destroy' | 'opendir') => ({
  operation,
})
const ranged = (body: Body, operation: 'read' | 'readdir' | 'readdirplus'): Operation => ({
  operation,
  handle: body.u64(0),
  offset: body.u64(8),
  size: body.u32(16),
})
const handled = (
  body: Body,
  operation: 'fsync' | 'fsyncdir' | 'release' | 'releasedir',
): Operation => ({
  operation,
  handle: body.u64(0),
})
const locked = (body: Body, operation: 'getlk' | 'setlk' | 'setlkw'): Operation => ({
  operation,
  lock: {
    handle: body.u64(0),
    owner: body.big(8),
    start: body.u64(16),
    end: body.u64(24),
    type: (['read', 'write', 'unlock'] as const)[body.u32(32)] ?? 'unlock',
    pid: body.u32(36),
    isFlock: (body.u32(40) & 1) !== 0,
  },
})

type Decoder = (body: Body, operation: never) => Operation

const DECODERS: Readonly<Record<string, Decoder>> = {
  lookup: named,
  unlink: named,
  rmdir: named,
  getattr: bare,
  readlink: bare,
  statfs: bare,
  destroy: bare,
  opendir: bare,
  read: ranged,
  readdir: ranged,
  readdirplus: ranged,
  fsync: handled,
  fsyncdir: handled,
  releasedir: handled,
  getlk: locked,
  setlk: locked,
  setlkw: locked,
  forget: (body) => ({ operation: 'forget', count: body.u64(0) }),
  batchForget: (body) => ({
    operation: 'batchForget',
    forgotten: Array.from({ length: body.u32(0) }, (_, i) => ({
      node: body.u64(8 + 16 * i),
      count: body.u64(16 + 16 * i),
    })),
  }),
  setattr: decodeSetattr,
  symlink(body) {
    const [name, end] = body.text(0)
    return { operation: 'symlink', name, target: body.name(end) }
  },
  mknod: (body) => ({ operation: 'mknod', mode: body.u32(0), name: body.name(16) }),
  mkdir: (body) => ({
    operation: 'mkdir',
    mode: FILE_TYPE.directory | body.u32(0),
    name: body.name(8),
  }),
  rename: (body) => decodeRename(body, 8, 0),
  rename2: (body) => decodeRename(body, 16, body.u32(8)),
  link: (body) => ({ operation: 'link', target: body.u64(0), name: body.name(8) }),
  open: (body) => ({
    operation: 'open',
    flags: body.u32(0),
    dropsPrivileges: (body.u32(4) & 1) !== 0,
  }),
  create: (body) => ({
    operation: 'create',
    flags: body.u32(0),
    mode: body.u32(4),
    name: body.name(16),
  }),
  write: (body) => ({
    operation: 'write',
    handle: body.u64(0),
    offset: body.u64(8),
    data: body.bytes.subarray(40, 40 + body.u32(16)),
    // Writeback of memory-mapped pages uses explicit offsets, even in append mode.
    appends: (body.u32(32) & OPEN_FLAG.append) !== 0 && (body.u32(20) & 1) === 0,
    syncs: (body.u32(32) & OPEN_FLAG.dataSync) !== 0 && (body.u32(20) & 1) === 0,
    dropsPrivileges: (body.u32(20) & 4) !== 0,
  }),
  release: handled,
  flush: (body) => ({ operation: 'flush', handle: body.u64(0), owner: body.big(16) }),
  setxattr(body) {
    const [name, end] = body.text(8)
    const value = body.bytes.subarray(end, end + body.u32(0))
    return { operation: 'setxattr', name, value: Buffer.from(value), flags: body.u32(4) }
  },
  getxattr: (body) => ({ operation: 'getxattr', size: body.u32(0), name: body.name(8) }),
  listxattr: (body) => ({ operation: 'listxattr', size: body.u32(0) }),
  removexattr: (body) => ({ operation: 'removexattr', name: body.name(0) }),
  init: (body) => ({
    operation: 'init',
    minor: body.u32(4),
    maxReadahead: body.u32(8),
    features: BigInt(body.u32(12)) | (BigInt(body.bytes.length < 20 ? 0 : body.u32(16)) << 32n),
  }),
  interrupt: (body) => ({
    operation: 'interrupt',
    interrupted: (body.u32(4) & ~RESENT_BIT) * 0x1_0000_0000 + body.u32(0),
  }),
  fallocate: (body) => ({
    operation: 'fallocate',
    handle: body.u64(0),
    offset: body.u64(8),
    length: body.u64(16),
    mode: body.u32(24),
  }),
  lseek: (body) => ({
    operation: 'lseek',
    handle: body.u64(0),
    offset: body.u64(8),
    whence: body.u32(16),
  }),
  copyFileRange: (body) => ({
    operation: 'copyFileRange',
    handle: body.u64(0),
    offset: body.u64(8),
    toNode: body.u64(16),
    toHandle: body.u64(24),
    toOffset: body.u64(32),
    length: body.u64(40),
  }),
}

function decodeRename(body: Body, at: number, flags: number): Operation {
  const [from, end] = body.text(at)
  return { operation: 'rename', toNode: body.u64(0), from, to: body.name(end), flags }
}

/** Bits that mark which fields of a `setattr` request are valid. */
const SET = {
  mode: 1,
  uid: 2,
  gid: 4,
  size: 8,
  atime: 16,
  mtime: 32,
  handle: 64,
  atimeNow: 128,
  mtimeNow: 256,
  dropsPrivileges: 2048,
}

function decodeSetattr(body: Body): Operation {
  const valid = body.u32(0)
  const has = (bit: number) => (valid & bit) !== 0
  const time = (seconds: number, nanoseconds: number) =>
    body.bytes.readBigInt64LE(seconds) * 1_000_000_000n + BigInt(body.u32(nanoseconds))
  const change: AttributeChange = {
    ...(has(SET.mode) && { mode: body.u32(68) }),
    ...(has(SET.uid) && { uid: body.u32(76) }),
    ...(has(SET.gid) && { gid: body.u32(80) }),
    ...(has(SET.size) && { size: body.u64(16) }),
    ...(has(SET.atime) && { atimeNs: has(SET.atimeNow) ? 'now' : time(32, 56) }),
    // Before `fallocate` and `copy_file_range`, the kernel requests this with a `setattr` that has
    // no bits set.
    ...((has(SET.dropsPrivileges) || valid === 0) && { dropsPrivileges: true }),
    ...(has(SET.mtime) && { mtimeNs: has(SET.mtimeNow) ? 'now' : time(40, 60) }),
  }
  return { operation: 'setattr', change, handle: has(SET.handle) ? body.u64(8) : undefined }
}
