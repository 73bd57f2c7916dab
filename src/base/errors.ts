/**
 * The only error type. Its `code` is a canonical gRPC code, so an error keeps its meaning from a
 * disk, through a peer and the gateway, to the exit code of a command. Where the code says too
 * little, programs look at its `reason`. The message is for people, and may change.
 */

/**
 * All error codes: the canonical status codes of gRPC (https://grpc.io/docs/guides/status-codes/), without OK, UNKNOWN
 * and OUT_OF_RANGE. Each has its gRPC status number, HTTP status, errno name, S3 error code and exit code.
 */
export const ERROR_CODES = {
  CANCELLED: { grpc: 1, http: 499, errno: 'ECANCELED', s3: 'RequestTimeout', exit: 130 },
  INVALID_ARGUMENT: { grpc: 3, http: 400, errno: 'EINVAL', s3: 'InvalidArgument', exit: 2 },
  DEADLINE_EXCEEDED: { grpc: 4, http: 504, errno: 'ETIMEDOUT', s3: 'RequestTimeout', exit: 1 },
  NOT_FOUND: { grpc: 5, http: 404, errno: 'ENOENT', s3: 'NoSuchKey', exit: 4 },
  ALREADY_EXISTS: { grpc: 6, http: 409, errno: 'EEXIST', s3: 'OperationAborted', exit: 1 },
  PERMISSION_DENIED: { grpc: 7, http: 403, errno: 'EACCES', s3: 'AccessDenied', exit: 12 },
  RESOURCE_EXHAUSTED: { grpc: 8, http: 429, errno: 'ENOSPC', s3: 'SlowDown', exit: 1 },
  FAILED_PRECONDITION: { grpc: 9, http: 412, errno: 'EPERM', s3: 'InvalidRequest', exit: 1 },
  ABORTED: { grpc: 10, http: 409, errno: 'EAGAIN', s3: 'OperationAborted', exit: 1 },
  UNIMPLEMENTED: { grpc: 12, http: 501, errno: 'ENOSYS', s3: 'NotImplemented', exit: 1 },
  INTERNAL: { grpc: 13, http: 500, errno: 'EIO', s3: 'InternalError', exit: 1 },
  UNAVAILABLE: { grpc: 14, http: 503, errno: 'EHOSTUNREACH', s3: 'ServiceUnavailable', exit: 1 },
  DATA_LOSS: { grpc: 15, http: 500, errno: 'EIO', s3: 'InternalError', exit: 1 },
  UNAUTHENTICATED: { grpc: 16, http: 401, errno: 'EACCES', s3: 'AccessDenied', exit: 12 },
} as const

/** The kind of a failure, as the name of a gRPC status code. See {@link ERROR_CODES}. */
export type ErrorCode = keyof typeof ERROR_CODES

/**
 * All reasons. Their comments are the table in docs/reference/api.md. The API passes every reason on. A `local` reason describes the node that the caller uses, so it is not
 * accepted from a peer: if a peer stops, the caller need not wait for this node.
 */
const ERROR_REASONS = {
  /** Only from commands: the command needs a running node, and the data directory has none. */
  NODE_NOT_RUNNING: 'local',
  /** Only from clients: the node refused the connection, or either side closed it, or a temporary peer has lost its peers. A call that was under way may have taken effect. */
  NODE_UNREACHABLE: 'local',
  /** The node ended the call because it stops. Repeat the call when it is back. */
  NODE_STOPPING: 'local',
  /** The node can't or may not read this path of its machine. The caller can send the bytes. */
  NEEDS_UPLOAD: 'local',
  /** Data or a peer has another format than this program. It is not damaged, and nothing was changed. */
  OTHER_FORMAT: 'any node',
  /** A disk has no room for a write. The HTTP status is 507. Quotas and rate limits have the same code. */
  DISK_FULL: 'any node',
  /** A disk has no room yet, and its node is making some. Nodes tell each other so, and repeat the call. */
  MAKING_ROOM: 'any node',
  /** A disk has no room, because files can't move to the overflow vault now. The write can be repeated later. */
  OVERFLOW_AWAY: 'any node',
  /** The quota of a folder has no room for a change. */
  QUOTA_EXCEEDED: 'any node',
  /** The change would affect a folder that the caller may only read. Nothing was changed. */
  READ_ONLY_FOLDER: 'any node',
  /** A write counted on stored bytes that were removed or rewritten meanwhile. It has changed nothing, and can be repeated. */
  CONTENT_GONE: 'any node',
  /** The store of a vault answers, but withholds an object or a part of a listing. Nothing is known to be damaged. */
  READ_REFUSED: 'any node',
  /** A vault may have the data under a key that another cluster has added. Nothing is known to be damaged. */
  OTHER_KEY: 'any node',
  /** A path begins with the name of a bucket that an S3 client has made, and no folder has that name. */
  IS_BUCKET: 'any node',
  /** A temporary peer can't serve a chunk, because the published file has been changed or removed. */
  SOURCE_CHANGED: 'any node',
  /** The chunks of a file are intact, but its manifest states another hash for the whole file. */
  WRONG_FILE_HASH: 'any node',
} as const

/**
 * The exact cause of an error, for programs that must tell errors of the same code apart.
 *
 * - NODE_NOT_RUNNING: the command needs a running node, and the data directory has none
 * - NODE_UNREACHABLE: the node refused or closed the connection. The call may have taken effect
 * - NODE_STOPPING: the node ended the call because it stops
 * - NEEDS_UPLOAD: the node can't read this local path. Send the bytes instead
 * - OTHER_FORMAT: data or a peer has another format version. Nothing was changed
 * - DISK_FULL, QUOTA_EXCEEDED: a disk, or the quota of a folder, has no room
 * - READ_ONLY_FOLDER: the change would affect a folder that the caller may only read
 * - MAKING_ROOM: a disk has no room yet. Only nodes get this reason
 * - OVERFLOW_AWAY: a disk is full, and files can't move to the overflow vault now. Repeat the write later
 * - CONTENT_GONE: stored bytes that a write needed were removed meanwhile. Repeat the write
 * - READ_REFUSED: the store of a vault withholds an object or a part of a listing
 * - OTHER_KEY: a vault may have the data under a key that another cluster has added
 * - IS_BUCKET: the path `/photos` was given, and there is only the bucket `s3://photos`
 * - SOURCE_CHANGED: the file that a temporary peer serves has been changed or removed since it was published
 * - WRONG_FILE_HASH: the manifest of a file contradicts its chunks, so no peer can provide the file
 */
export type ErrorReason = keyof typeof ERROR_REASONS

/** Reads a reason from a message. Undefined if it is empty, or unknown because the sender is newer. */
export function errorReasonOf(value: unknown): ErrorReason | undefined {
  const isKnown = typeof value === 'string' && Object.hasOwn(ERROR_REASONS, value)
  return isKnown ? (value as ErrorReason) : undefined
}

/** Like {@link errorReasonOf}, for an error that a peer has sent. */
export function peerReasonOf(value: unknown): ErrorReason | undefined {
  const reason = errorReasonOf(value)
  return reason !== undefined && ERROR_REASONS[reason] !== 'local' ? reason : undefined
}

export interface DpsErrorOptions {
  /** The original error. It becomes `Error.cause`. */
  cause?: unknown
  reason?: ErrorReason | undefined
  /**
   * Tells the user how to go on, as an imperative: "start one with: dps-node". A command follows a
   * colon. An option alone (": --force") belongs to the command that failed.
   */
  hint?: string
  /** Exit code, if it differs from that in {@link ERROR_CODES} (10: no data directory, 11: data directory in use). */
  exitCode?: number
}

/**
 * The error of nodes, clients and commands. Programs should compare `code` and `reason`. The message is for people, and
 * may change.
 */
export class DpsError extends Error {
  readonly code: ErrorCode
  /** Set only where the code says too little. */
  readonly reason?: ErrorReason
  /** Tells the user how to go on, for example "start one with: dps-node". */
  readonly hint?: string
  /** The exit code of a command that fails with this error. */
  readonly exitCode: number

  constructor(code: ErrorCode, message: string, options: DpsErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = 'DpsError'
    this.code = code
    this.exitCode = options.exitCode ?? ERROR_CODES[code].exit
    if (options.reason !== undefined) this.reason = options.reason
    if (options.hint !== undefined) this.hint = options.hint
  }
}

/** A disk of this node has no room for a write. A peer's error has the same reason, but not this class. */
export class DiskFullError extends DpsError {
  constructor(message: string, options: DpsErrorOptions = {}) {
    super('RESOURCE_EXHAUSTED', message, { ...options, reason: 'DISK_FULL' })
  }
}

export function isErrorCode(value: unknown): value is ErrorCode {
  return typeof value === 'string' && Object.hasOwn(ERROR_CODES, value)
}

/** The code of a gRPC status number; unknown numbers are INTERNAL. */
export function errorCodeOfGrpc(status: number): ErrorCode {
  for (const [code, row] of Object.entries(ERROR_CODES)) {
    if (row.grpc === status) return code as ErrorCode
  }
  return 'INTERNAL'
}

/**
 * Converts any thrown value. A `DpsError` is returned unchanged, aborts and timeouts become
 * CANCELLED and DEADLINE_EXCEEDED, system errors get the code of their errno, and everything else
 * becomes INTERNAL. The original is kept as the cause.
 */
export function toDpsError(thrown: unknown): DpsError {
  if (thrown instanceof DpsError) return thrown
  if (thrown instanceof Error) {
    if (thrown.name === 'TimeoutError') {
      return new DpsError('DEADLINE_EXCEEDED', 'timed out', { cause: thrown })
    }
    if (thrown.name === 'AbortError') {
      return new DpsError('CANCELLED', 'cancelled', { cause: thrown })
    }
    const errno = (thrown as NodeJS.ErrnoException).code
    if (errno === 'ERR_DLOPEN_FAILED') {
      const what = `a compiled module doesn't load on ${process.platform}-${process.arch}`
      return new DpsError('FAILED_PRECONDITION', `${what}: ${thrown.message}`, {
        cause: thrown,
        hint: 'install dps-node on this machine; a copy from another system does not run',
      })
    }
    const code = errno === undefined ? undefined : CODE_OF_ERRNO[errno]
    return new DpsError(code ?? 'INTERNAL', thrown.message, { cause: thrown })
  }
  return new DpsError('INTERNAL', String(thrown), { cause: thrown })
}

const CODE_OF_ERRNO: Record<string, ErrorCode> = {
  ENOENT: 'NOT_FOUND',
  EEXIST: 'ALREADY_EXISTS',
  EACCES: 'PERMISSION_DENIED',
  EPERM: 'PERMISSION_DENIED',
  ENOSPC: 'RESOURCE_EXHAUSTED',
  EDQUOT: 'RESOURCE_EXHAUSTED',
  EMFILE: 'RESOURCE_EXHAUSTED',
  EISDIR: 'INVALID_ARGUMENT',
  ENOTDIR: 'INVALID_ARGUMENT',
  ECONNREFUSED: 'UNAVAILABLE',
  ECONNRESET: 'UNAVAILABLE',
  EPIPE: 'UNAVAILABLE',
  EADDRINUSE: 'FAILED_PRECONDITION',
}

/** Quotes a word for a shell if necessary. Used for the commands in hints. */
export function shellWord(word: string): string {
  return process.platform === 'win32' ? windowsWord(word) : posixWord(word)
}

/** {@link shellWord} for `sh`. The state machine uses it on all platforms, because replicas store its hints. */
export function posixWord(word: string): string {
  const isPlain = /^[\p{L}\p{N}_@%+=:./~-]+$/u.test(word)
  return isPlain ? word : `'${word.replaceAll("'", "'\\''")}'`
}

/** {@link shellWord} for cmd and PowerShell. */
export function windowsWord(word: string): string {
  if (/^[\p{L}\p{N}_+:.\\/~-]+$/u.test(word)) return word
  // cmd knows only double quotes, in which PowerShell would expand these characters.
  return /["$`]/.test(word) ? `'${word.replaceAll("'", "''")}'` : `"${word}"`
}

/** Checks an invariant. If it is false, continuing could damage data. */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) throw new AssertionError(message)
}

/** Thrown by {@link assert}. The process exits when it reaches the top level. */
export class AssertionError extends Error {
  constructor(message: string) {
    super(`broken invariant: ${message}`)
    this.name = 'AssertionError'
  }
}

/**
 * Puts a path before a message, unless the message contains it already.
 *
 * @param shown the path as it is printed
 */
export function withPath(message: string, path: string, shown = path): string {
  return message.includes(path) ? message : `${shown}: ${message}`
}
