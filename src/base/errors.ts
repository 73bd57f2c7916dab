/**
 * Defines `DpsError`, the error type used throughout the project. Its `code` is a canonical gRPC
 * status code, so an error keeps its meaning all the way from a disk, through a peer and the
 * gateway, to a command's exit code. Where the code is not specific enough, programs check
 * `reason`. The message is meant for humans and may change.
 */

/**
 * Maps each error code to its gRPC status number, HTTP status, errno name, S3 error code and exit
 * code. The codes are the canonical gRPC status codes (https://grpc.io/docs/guides/status-codes/),
 * except OK, UNKNOWN and OUT_OF_RANGE.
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

/** The category of a failure, given as the name of a gRPC status code. See {@link ERROR_CODES}. */
export type ErrorCode = keyof typeof ERROR_CODES

/**
 * All error reasons. The table in docs/reference/api.md is generated from their comments, and the
 * API passes every reason on to its caller. A `local` reason describes the node that the caller is
 * connected to, so it is not accepted from a peer. Otherwise a peer's shutdown could make the
 * caller wait for this node to restart.
 */
const ERROR_REASONS = {
  /**
   * The command requires a running node, but none is running on the data directory. Only commands
   * report this reason.
   */
  NODE_NOT_RUNNING: 'local',
  /**
   * The node refused the connection, either side closed it, or a temporary peer lost contact with
   * its peers. A call that was in progress may have taken effect. Only clients report this reason.
   */
  NODE_UNREACHABLE: 'local',
  /** The node cancelled the call because it is shutting down. Retry once it is running again. */
  NODE_STOPPING: 'local',
  /**
   * The node cannot read this path on its own machine, or is not allowed to. The caller can upload
   * the data instead.
   */
  NEEDS_UPLOAD: 'local',
  /** The node is running too many of the caller's calls, and has not started this one. Retry it. */
  TOO_MANY_CALLS: 'local',
  /** Some members run an older version that doesn't support the change. Nothing was changed. */
  OLDER_MEMBERS: 'local',
  /** The node can't listen on a port, because another program is using it. */
  PORT_IN_USE: 'local',
  /**
   * The drive's files have left a disk that is being retired, but some of its pins can't be moved.
   * Retry with `mayLeavePins` to give them up.
   */
  PINS_NOT_MOVED: 'local',
  /**
   * Joining would replace the node's own drive, and lose the users, links or other things that the
   * message lists. Nothing was changed. Retry with `force` to give them up.
   */
  REPLACES_DRIVE: 'local',
  /**
   * Stored data or a peer uses a different format version than this program. The data is not
   * damaged, and nothing was changed.
   */
  OTHER_FORMAT: 'any node',
  /** The node, peer, device or mount that the message names must be updated first. */
  PROGRAM_TOO_OLD: 'any node',
  /**
   * A disk doesn't have enough free space for a write. The HTTP status is 507. Quotas and rate
   * limits use the same error code.
   */
  DISK_FULL: 'any node',
  /**
   * A disk is full, but its node is freeing space. Nodes report this reason to each other and then
   * retry the call.
   */
  MAKING_ROOM: 'any node',
  /**
   * A disk is full because files can't be moved to the overflow vault right now. The write can be
   * retried later.
   */
  OVERFLOW_AWAY: 'any node',
  /**
   * Existing files would tolerate fewer failures after the change, and the message lists them.
   * Nothing was changed. Repeat the call with `force` to continue.
   */
  REDUCES_REDUNDANCY: 'any node',
  /** The change would exceed a folder's quota. */
  QUOTA_EXCEEDED: 'any node',
  /** The change would affect a folder that is read-only for the caller. Nothing was changed. */
  READ_ONLY_FOLDER: 'any node',
  /**
   * A write depended on stored data that has since been removed or rewritten. Nothing was changed,
   * and the write can be retried.
   */
  CONTENT_GONE: 'any node',
  /**
   * A vault's storage is responding, but refuses to return an object or part of a listing. No data
   * is known to be damaged.
   */
  READ_REFUSED: 'any node',
  /**
   * The data may be in the vault, encrypted with a key that another cluster added. No data is known
   * to be damaged.
   */
  OTHER_KEY: 'any node',
  /**
   * The path starts with the name of a bucket created by an S3 client, and there is no folder with
   * that name.
   */
  IS_BUCKET: 'any node',
  /**
   * A temporary peer can't serve a chunk, because the published file has been changed or removed.
   */
  SOURCE_CHANGED: 'any node',
  /** A file's chunks are intact, but they don't match the whole-file hash in its manifest. */
  WRONG_FILE_HASH: 'any node',
} as const

/**
 * The specific cause of an error, for programs that need to distinguish between errors with the
 * same code.
 *
 * - NODE_NOT_RUNNING: the command requires a running node, but none is running on the data
 *   directory
 * - NODE_UNREACHABLE: the node refused or closed the connection. The call may have taken effect
 * - NODE_STOPPING: the node cancelled the call because it is shutting down
 * - NEEDS_UPLOAD: the node can't read this local path. Upload the data instead
 * - TOO_MANY_CALLS: the node is busy with the caller's other calls, and has not started this one
 * - PINS_NOT_MOVED: the drive's files have left a disk that is being retired, but some pins can't
 * - OTHER_FORMAT: stored data or a peer uses a different format version. Nothing was changed
 * - DISK_FULL, QUOTA_EXCEEDED: a disk is full, or a folder's quota would be exceeded
 * - REDUCES_REDUNDANCY: existing files would tolerate fewer failures. Repeat the call with `force`
 * - READ_ONLY_FOLDER: the change would affect a folder that is read-only for the caller
 * - MAKING_ROOM: a disk is full, but its node is freeing space. Only other nodes receive this
 *   reason
 * - OVERFLOW_AWAY: a disk is full, and files can't be moved to the overflow vault right now. Retry
 *   the write later
 * - CONTENT_GONE: stored data that a write depended on has since been removed. Retry the write
 * - READ_REFUSED: a vault's storage refuses to return an object or part of a listing
 * - OTHER_KEY: the data may be in the vault, encrypted with a key that another cluster added
 * - IS_BUCKET: the path `/photos` was given, but only the bucket `s3://photos` exists
 * - SOURCE_CHANGED: the file that a temporary peer serves has been changed or removed since it was
 *   published
 * - WRONG_FILE_HASH: a file's manifest contradicts its chunks, so no peer can provide the file
 */
export type ErrorReason = keyof typeof ERROR_REASONS

/**
 * Parses an error reason received in a message. Returns undefined if the value is empty or unknown,
 * as it can be when the sender runs a newer version.
 */
export function errorReasonOf(value: unknown): ErrorReason | undefined {
  const isKnown = typeof value === 'string' && Object.hasOwn(ERROR_REASONS, value)
  return isKnown ? (value as ErrorReason) : undefined
}

/**
 * Parses an error reason received from a peer. Unlike {@link errorReasonOf}, it discards reasons
 * that only apply to the local node.
 */
export function peerReasonOf(value: unknown): ErrorReason | undefined {
  const reason = errorReasonOf(value)
  return reason !== undefined && ERROR_REASONS[reason] !== 'local' ? reason : undefined
}

export interface DpsErrorOptions {
  /** The original error. It becomes `Error.cause`. */
  cause?: unknown
  reason?: ErrorReason | undefined
  /**
   * Tells the user what to do next, in the imperative, for example "start one with: dps-node". A
   * command must follow a colon. An option on its own (": --force") is meant to be added to the
   * command that failed.
   */
  hint?: string
  /**
   * Overrides the default exit code from {@link ERROR_CODES}, for example with 10 (no data
   * directory) or 11 (data directory in use).
   */
  exitCode?: number
}

/**
 * The error type thrown by nodes, clients and commands. Programs should check `code` and `reason`,
 * because the message is meant for humans and may change.
 */
export class DpsError extends Error {
  readonly code: ErrorCode
  /** The specific cause of the error. It is set only where `code` is not specific enough. */
  readonly reason?: ErrorReason
  /** Tells the user what to do next, for example "start one with: dps-node". */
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

/**
 * Thrown when a local disk doesn't have enough free space for a write. The same error from a peer
 * has the same `reason`, but is not an instance of this class.
 */
export class DiskFullError extends DpsError {
  constructor(message: string, options: DpsErrorOptions = {}) {
    super('RESOURCE_EXHAUSTED', message, { ...options, reason: 'DISK_FULL' })
  }
}

/** Checks whether `value` is one of the codes in {@link ERROR_CODES}. */
export function isErrorCode(value: unknown): value is ErrorCode {
  return typeof value === 'string' && Object.hasOwn(ERROR_CODES, value)
}

/** Converts a gRPC status number to an error code. Unknown numbers map to INTERNAL. */
export function errorCodeOfGrpc(status: number): ErrorCode {
  for (const [code, row] of Object.entries(ERROR_CODES)) {
    if (row.grpc === status) return code as ErrorCode
  }
  return 'INTERNAL'
}

/**
 * Converts any thrown value to a `DpsError`. A `DpsError` is returned unchanged, aborts and
 * timeouts become CANCELLED and DEADLINE_EXCEEDED, system errors are mapped by their errno, and
 * everything else becomes INTERNAL. The original value is kept as the cause.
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
      const what = `can't load a native module on ${process.platform}-${process.arch}`
      return new DpsError('FAILED_PRECONDITION', `${what}: ${thrown.message}`, {
        cause: thrown,
        hint: 'install dps-node on this machine; a copy from a different platform will not run',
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

/**
 * Quotes a word for `sh` if necessary. The state machine uses this instead of {@link shellWord} on
 * every platform, because its hints are stored by all replicas. Old logs replay with it, so its
 * output must never change.
 */
export function posixWord(word: string): string {
  const isPlain = /^[\p{L}\p{N}_@%+=:./~-]+$/u.test(word)
  return isPlain ? word : `'${word.replaceAll("'", "'\\''")}'`
}

/**
 * Quotes a word for cmd and PowerShell if necessary. This is the Windows variant of
 * {@link shellWord}.
 */
export function windowsWord(word: string): string {
  if (/^[\p{L}\p{N}_+:.\\/~-]+$/u.test(word)) return word
  // cmd only supports double quotes, but PowerShell would expand these characters inside them.
  return /["$`]/.test(word) ? `'${word.replaceAll("'", "''")}'` : `"${word}"`
}

/**
 * Checks an invariant and throws an `AssertionError` if it doesn't hold, because continuing could
 * corrupt data.
 */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) throw new AssertionError(message)
}

/** Thrown by {@link assert}. If it propagates to the top level, the process exits. */
export class AssertionError extends Error {
  constructor(message: string) {
    super(`broken invariant: ${message}`)
    this.name = 'AssertionError'
  }
}

/**
 * Prefixes a message with a path, unless the message already contains that path.
 *
 * @param shown the form of the path to display
 */
export function withPath(message: string, path: string, shown = path): string {
  return message.includes(path) ? message : `${shown}: ${message}`
}
