/**
 * The client for a node's API, used by the CLI, the mount, devices and the public library.
 *
 * It uses three transports, all on the same port. Unary calls are multiplexed over one shared
 * connection (`unary-client.ts`), and fall back to the Connect protocol if a reverse proxy in front of the
 * node speaks only HTTP. Streaming calls use Connect over HTTP/1.1. File data uses plain HTTP
 * requests, with range headers for partial reads. On a device, the `connect` option supplies the
 * underlying connections in place of TCP.
 *
 * Startup time matters because every CLI command is a new process. The client connects on the first
 * call, builds its service methods from a compact schema instead of the full protobuf descriptors,
 * and loads the HTTP, TLS and local file modules only when it needs them.
 *
 * A failed call rejects with the reason of the caller's abort signal or with a `DpsError`. Errors
 * from the node keep their code, reason and hint. Socket and TLS errors are translated into the
 * same form, and a lost connection has the reason NODE_UNREACHABLE, so that callers can decide
 * whether to retry. A download never ends silently short: its length is checked at the end, and the
 * node reports an error that occurs after the headers in an HTTP trailer.
 */
import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import type { Duplex, Readable } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import type * as api from '../api-protocol/index.js'
import {
  ACCEPT_ERROR_HEADER,
  type ApiCallOptions,
  type ApiMessage,
  type ApplyChangesResponse,
  BODY_BYTES_HEADER,
  clientMethodsOf,
  ERROR_TRAILER,
  encodeParts,
  errorFromJson,
  errorFromTrailer,
  fromJson,
  type Method,
  type PublishEvent,
  type PutEvent,
  REQUEST_ID_HEADER,
  STALE_READS_HEADER,
  STALE_SINCE_HEADER,
  type UploadPart,
} from '../api-protocol/index.js'
import {
  type AbortOptions,
  childController,
  DpsError,
  freeParsed,
  StreamPieces,
  toDpsError,
} from '../base/index.js'
import { awaitable } from './awaitable.js'
import { type ChangesOptions, type DriveChange, type DriveChanges, openChanges } from './changes.js'
import { decode, errorFromConnect } from './codec.js'
import { refuseOldNode } from './old-node.js'
import { isClusterPath, pathUrl, queryOf } from './paths.js'
import {
  clientClosed,
  connectionClosed,
  connectRequest,
  responsesOf,
  truncatedResponseError,
} from './response-stream.js'
import { openSource, type UploadSource } from './sources.js'
import {
  outcomeOf,
  readableOf,
  splitOptions,
  type TransferOptions,
  type TransferProgress,
} from './transfers.js'
import { UnaryClient } from './unary-client.js'
import { UploadRequest } from './upload-request.js'

/** Options for the {@link ApiClient} constructor. `connect()` determines them automatically. */
export interface ApiClientInit {
  /** The node's URL, as found in `api.json`, for example `http://127.0.0.1:4180`. */
  url: string
  /** The bearer token, either from `api.json` or from `dps-node token create`. */
  token: string
  /** TLS options for verifying the node's certificate. They apply only to an `https` URL. */
  tls?: ConnectionOptions | undefined
  /**
   * Opens a custom connection to the node instead of a TCP connection. If the socket fails with a
   * `DpsError`, the caller receives it unchanged.
   */
  connect?: (() => Duplex) | undefined
  /**
   * An id that is sent with each call so that the call can be found in the logs. It must consist of
   * 1 to 64 letters, digits, `.`, `_` or `-`.
   */
  requestId?: string
  /**
   * Enables stale reads, which the node serves from its local replica while it has no quorum. This
   * function is called before each stale response, which may be missing changes made after `since`
   * (ISO 8601).
   *
   * @default reads are linearizable, and fail without a quorum
   */
  onStale?: ((since: string) => void) | undefined
  /**
   * Asks for the node's version before the first call, and fails every call except `node.id` with
   * the reason PROGRAM_TOO_OLD until the node has been updated.
   *
   * @default false
   */
  checksVersion?: boolean | undefined
  /** Called by {@link ApiClient.close} to release resources that this client owns. */
  onClose?: (() => Promise<void>) | undefined
}

/** Options for {@link ApiClient.download}. Sizes and offsets are in bytes. */
export interface DownloadOptions extends AbortOptions {
  /**
   * Offset of the first byte to read. An offset past the end of the file yields no data, and is not
   * an error.
   * @default 0
   */
  offset?: number
  /**
   * Maximum number of bytes to read.
   * @default all
   */
  length?: number
  /**
   * Idle timeout, in milliseconds. The download fails if no peer responds for this long.
   * @default 30_000
   */
  timeoutMs?: number
  /**
   * The path of a file inside the directory that the CID refers to, as an array of names such as
   * `['docs', 'a.txt']`.
   */
  path?: readonly string[]
  /**
   * Overrides the client's {@link ApiClientInit.requestId}. Use one id for consecutive ranges of a
   * file, so that a node that fetches it from other machines treats them as one transfer.
   */
  requestId?: string | undefined
}

/**
 * A download in progress. To release its connection, read `body` to the end or stop iterating over
 * it.
 */
export interface Download {
  /** The CID of the file being sent, or undefined if the response doesn't include it. */
  cid: string | undefined
  /** Size of the whole file, in bytes. */
  sizeBytes: number
  /** Number of bytes in `body`. */
  lengthBytes: number
  /**
   * The requested bytes in order, in pieces of arbitrary size. It can be read only once. Iteration
   * rejects with the node's error if the download can't continue, and with UNAVAILABLE if the
   * connection is lost. Stopping early closes the connection.
   */
  body: AsyncIterable<Uint8Array>
}

/** Options for {@link ApiClient.publish}. */
export interface UploadOptions extends TransferOptions<PublishEvent> {
  /** The name of the pin, which is also the file name in the `added` event. */
  name?: string
  /**
   * Chunk size in bytes, from 64 KiB to 4 MiB. Changing it can change the CID.
   * @default 256 KiB, more in large files
   */
  chunkSizeBytes?: number
  /**
   * The chunking algorithm, which affects the CID. `fixed` splits at fixed offsets. `fastcdc` uses
   * content-defined chunking (Xia et al., USENIX ATC 2016), and can't be combined with
   * `chunkSizeBytes`.
   * @default 'fixed'
   */
  chunker?: api.Chunker
  /** Computes the CID without storing anything. */
  onlyHash?: boolean
  /** Stores the file without pinning it, so garbage collection may delete it. */
  noPin?: boolean
  /**
   * Stores the file as an entry for `content.publishDirectory`. It is not pinned, and peers can't
   * read it until that directory is published.
   */
  isPart?: boolean
  /**
   * Number of copies to create on other peers.
   * @default 0
   */
  replicate?: number
  /**
   * The ids of up to 20 peers that may keep the copies, besides those in the settings
   * `exchange.friends` and `exchange.allow`.
   * @default the ones that were named for the same content or label before
   */
  friends?: string[]
  /**
   * Time, in milliseconds, after which the pin expires.
   * @default never
   */
  ttlMs?: number
  /**
   * Moves the node's name with this label to the content. Without `replicate` or `ttlMs`, the name
   * keeps its earlier number of copies or its earlier end.
   */
  label?: string
  /** With `label`, drops the earlier number of copies. */
  clearsReplicate?: boolean
  /** With `label`, drops the earlier end. */
  clearsTtl?: boolean
  /**
   * Includes a folder's hidden entries (names that start with a dot), unless a `.dpsignore` file
   * excludes them.
   * @default false
   */
  hidden?: boolean
}

/**
 * Options for {@link ApiClient.put}. See {@link UploadOptions} for `chunkSizeBytes` and `chunker`.
 * The entries of a folder keep their own names and attributes.
 */
export interface PutUploadOptions extends TransferOptions<PutEvent> {
  /** The name of the storage policy, such as `2-copies` or `4+2`. */
  policy?: string
  chunkSizeBytes?: number
  chunker?: api.Chunker
  /**
   * POSIX permission bits, such as `0o644`.
   * @default the permissions of the source, if it is a local file
   */
  mode?: number
  uid?: number
  gid?: number
  /**
   * Modification time in nanoseconds since the Unix epoch.
   * @default the modification time of a local source file, otherwise the current time
   */
  mtimeNs?: bigint
  /** Time, in milliseconds, after which the file expires. */
  ttlMs?: number
  /** The file name to use if the destination path is a directory. */
  name?: string
  /**
   * The version that the existing entry must have (compare-and-swap), or 0 if the path must not
   * exist.
   * @default any
   */
  version?: number
}

/** The result of {@link ApiClient.publish}. */
export interface PublishResult extends Omit<api.PublishSummary, 'root' | 'failed'> {
  /**
   * The CID of the published file or folder. Any peer that can reach the node can read it by this
   * CID.
   */
  cid: string
}

/** The result of {@link ApiClient.put}. */
export interface PutResult extends Omit<api.PutSummary, 'failed'> {
  /** The CID of the stored file, or an empty string for a folder. */
  cid: string
  /**
   * The version of the stored file, for use as {@link PutUploadOptions.version}. It is 0 for a
   * folder.
   */
  version: number
}

/** Options for {@link ApiClient.read} and {@link ApiClient.readStream}. */
export interface ReadFileOptions extends Omit<DownloadOptions, 'path'> {
  /** Called each time data arrives. If it throws, the download fails with that error. */
  onProgress?: ((progress: TransferProgress) => void) | undefined
}

/** Options for {@link ApiClient.save}. */
export interface SaveFileOptions extends ReadFileOptions {
  /**
   * Overwrites the local file if it already exists.
   * @default false
   */
  force?: boolean
}

/**
 * Options that make an upload resumable. A resumable upload requires `sizeBytes`, and times out if
 * the node doesn't respond for a minute.
 */
export interface DraftOptions {
  /**
   * An arbitrary name for the partial upload. A retry for the same path must use the same name.
   * `sync.listDraft` reports which chunks have arrived.
   */
  draft?: string | undefined
  /**
   * The `token` returned by `sync.listDraft`. It is required if the parts refer to chunks from that
   * list.
   */
  kept?: string | undefined
}

/** The single-file equivalent of `ApplyChangesRequest`. */
export interface UploadChangeRequest extends DraftOptions {
  /**
   * A random id, of up to 128 characters, for the sync pass that this change belongs to. `undo`
   * treats all changes with the same id as one change.
   */
  pass?: string | undefined
  /**
   * A log position from an earlier response. The call fails with ABORTED if the position isn't part
   * of the cluster's history, as happens after a rollback.
   */
  seen?: { clusterId: string; index: number; epoch: string } | undefined
  /**
   * Size of the whole file, in bytes. It lets the node reject a file that exceeds a quota before
   * the data is sent.
   */
  sizeBytes?: number | undefined
  /**
   * The change to apply; see `SyncChange` in `protos/dps/api/v1/sync.proto`. `kind` is not sent,
   * because the change is always a file.
   */
  change: {
    kind?: api.SyncChangeKind
    path: string
    parentId: number
    id?: number | undefined
    version: number
    mode?: number | undefined
    mtimeNs?: bigint | undefined
  }
}

/**
 * The system error codes that mean this machine or the node's machine is disconnected from the
 * network.
 */
const NO_WAY: ReadonlySet<string> = new Set([
  'ENETDOWN',
  'ENETUNREACH',
  'EHOSTDOWN',
  'EHOSTUNREACH',
  'EADDRNOTAVAIL',
  'ECONNABORTED',
  'ETIMEDOUT',
  'ENOTFOUND',
  'EAI_AGAIN',
])

const ID_PATH = 'dps.api.v1.NodeService/Id'
const IPFS_PREFIX = /^(?:\/ipfs\/|ipfs:\/\/)/

/**
 * Socket limits for a device's HTTP agent. They are low because a node allows only 128 connections
 * across all of a user's devices.
 */
const CARRIED_SOCKETS = { keepAlive: true, maxSockets: 32, maxFreeSockets: 8 }

/**
 * A client for a node's API. It connects on the first call. Call {@link close} when you are done.
 *
 * Each service has the methods defined in `protos/dps/api/v1/` (see docs/reference/api.md). A
 * method takes the request and, optionally, `{ signal, timeoutMs }`. A unary method returns a
 * promise. A streaming method returns `Answers`, which you can await or iterate over.
 *
 * A failed call rejects with the reason of its signal, or with a `DpsError` that is either the
 * node's own error or one of these:
 * - UNAVAILABLE with the reason NODE_UNREACHABLE if the node is unreachable, or either side closes
 *   the connection
 * - UNAUTHENTICATED if the node rejects the token, or its certificate is not trusted
 * - DEADLINE_EXCEEDED if a service method doesn't finish within its `timeoutMs`, whether the node
 *   is busy or unresponsive. A method that stores data may take longer while it waits for free
 *   space
 */
export class ApiClient {
  /** The node's URL, without a trailing slash. */
  readonly url: string
  /** Methods for the node itself: its id, status, peers and diagnostics. */
  readonly node: api.NodeServiceClient
  /**
   * Methods for data addressed by CID: publishing, fetching, pinning, garbage collection and
   * verification.
   */
  readonly content: api.ContentServiceClient
  /** Methods for inspecting and changing the cluster's membership. */
  readonly cluster: api.ClusterServiceClient
  /** Methods for files and folders addressed by path. */
  readonly namespace: api.NamespaceServiceClient
  /** Methods for the metadata history, which is a chain of signed blocks. */
  readonly history: api.HistoryServiceClient
  /** Methods for users, tokens and browser logins. */
  readonly access: api.AccessServiceClient
  /** Methods for devices, which are computers that use the drive without being cluster members. */
  readonly devices: api.DeviceServiceClient
  /** Methods for listing, adding and retiring the node's disks. */
  readonly disks: api.DiskServiceClient
  /** Methods for vaults, which are encrypted backups of the cluster in an S3 bucket or a folder. */
  readonly vaults: api.VaultServiceClient
  /**
   * Methods for fault tolerance: reporting how many node failures the cluster can tolerate, and
   * listing and draining nodes.
   */
  readonly durability: api.DurabilityServiceClient
  /** Methods that provide an overview of the whole cluster, for dashboards. */
  readonly monitor: api.MonitorServiceClient
  /** Methods for listing and restoring earlier versions. */
  readonly versions: api.VersionsServiceClient
  readonly recovery: api.RecoveryServiceClient
  /** Methods for opening files, and for reading and writing them at any offset. */
  readonly edit: api.EditServiceClient
  /** Methods for managing S3 access keys. */
  readonly s3: api.S3ServiceClient
  /** Methods that keep a local folder in sync with a folder on the drive. */
  readonly sync: api.SyncServiceClient
  readonly #headers: Record<string, string>
  readonly #unary: UnaryClient
  readonly #tls: ConnectionOptions | undefined
  readonly #onStale: ApiClientInit['onStale']
  readonly #connect: ApiClientInit['connect']
  readonly #onClose: ApiClientInit['onClose']
  #agent: Agent | undefined
  #mustCheckVersion: boolean
  /**
   * Number of times {@link close} has been called. A request compares it before and after an
   * `await` to detect a concurrent close. Calls made after a close simply reconnect.
   */
  #closings = 0

  constructor(init: ApiClientInit) {
    const { url, token, requestId, tls = {}, onStale, onClose, connect } = init
    this.#mustCheckVersion = init.checksVersion ?? false
    this.#onClose = onClose
    this.#connect = connect
    this.#onStale = onStale
    this.url = url.replace(/\/$/, '')
    const { hostname, protocol } = new URL(this.url)
    // A proxy selects its certificate by the server name (SNI), which must not be an IP address.
    const servername = /^[\d.]+$|^\[/.test(hostname) ? {} : { servername: hostname }
    this.#tls = protocol === 'https:' ? { ...servername, ...tls } : undefined
    this.#headers = {
      authorization: `Bearer ${token}`,
      [STALE_READS_HEADER]: onStale === undefined ? 'refuse' : 'accept',
      ...(requestId !== undefined && { [REQUEST_ID_HEADER]: requestId }),
    }
    const explain = (thrown: unknown) => this.#explain(thrown)
    this.#unary = new UnaryClient(this.url, {
      token,
      requestId,
      explain,
      tls: this.#tls,
      onStale,
      connect,
      callByHttp: (method, message, options) => this.#callByHttp(method, message, options),
    })
    this.node = this.#clientOf('NodeService')
    this.content = this.#clientOf('ContentService')
    this.cluster = this.#clientOf('ClusterService')
    this.namespace = this.#clientOf('NamespaceService')
    this.history = this.#clientOf('HistoryService')
    this.access = this.#clientOf('AccessService')
    this.devices = this.#clientOf('DeviceService')
    this.disks = this.#clientOf('DiskService')
    this.vaults = this.#clientOf('VaultService')
    this.durability = this.#clientOf('DurabilityService')
    this.monitor = this.#clientOf('MonitorService')
    this.versions = this.#clientOf('VersionsService')
    this.recovery = this.#clientOf('RecoveryService')
    this.edit = this.#clientOf('EditService')
    this.s3 = this.#clientOf('S3Service')
    this.sync = this.#clientOf('SyncService')
  }

  /**
   * Builds the client methods for a service. They reject with a `DpsError`, or with the reason of
   * the caller's signal.
   */
  #clientOf<C>(service: Parameters<typeof clientMethodsOf>[0]): C {
    const client: Record<string, unknown> = {}
    for (const [name, method] of clientMethodsOf(service)) {
      client[name] = method.isStream
        ? (message: ApiMessage, options?: ApiCallOptions) =>
            awaitable(this.#stream(method, message, options), name)
        : (message: ApiMessage, options?: ApiCallOptions) =>
            this.#mustCheckVersion && method.path !== ID_PATH
              ? this.#checkVersion(options).then(() => this.#unary.call(method, message, options))
              : this.#unary.call(method, message, options)
    }
    return client as C
  }

  async #checkVersion({ signal, timeoutMs }: ApiCallOptions = {}): Promise<void> {
    await refuseOldNode(this, { signal, timeoutMs })
    this.#mustCheckVersion = false
  }

  async #callByHttp(
    method: Method,
    message: ApiMessage,
    options: ApiCallOptions = {},
  ): Promise<ApiMessage> {
    const { signal } = options
    try {
      const { body, ...request } = connectRequest(method, message, options)
      const response = await this.#send({ ...request, ...(signal && { signal }) }, body)
      if (response.headers[REQUEST_ID_HEADER] === undefined) {
        response.destroy()
        const what = `the server at ${this.url} is not a dps-node (HTTP ${response.statusCode})`
        throw new DpsError('UNAVAILABLE', what)
      }
      if (response.statusCode !== 200) throw await failureOf(response)
      return decode(method.output, Buffer.concat(await response.toArray()))
    } catch (thrown) {
      throw signal?.aborted ? signal.reason : this.#explain(thrown)
    }
  }

  async *#stream(
    method: Method,
    message: ApiMessage,
    { signal: given, timeoutMs, headers }: ApiCallOptions = {},
  ): AsyncGenerator<ApiMessage, void, void> {
    // This controller also cancels the call if the caller stops iterating.
    const controller = childController(given)
    const { signal } = controller
    try {
      const { body, ...request } = connectRequest(method, message, { timeoutMs, headers })
      const response = await this.#send({ ...request, signal }, body)
      if (response.statusCode !== 200) throw await failureOf(response)
      yield* responsesOf(
        method,
        new StreamPieces(response, { closedError: truncatedResponseError }),
      )
    } catch (thrown) {
      throw given?.aborted ? given.reason : this.#explain(thrown)
    } finally {
      controller.abort()
      controller.dispose()
    }
  }

  /**
   * Reads a whole file into memory. For large files, use {@link readStream} or {@link save}.
   *
   * @param file a path on the drive, such as `/photos/a.jpg`, or a CID. A folder's CID can be
   *   followed by a path: `<cid>/a.jpg`
   * @throws NOT_FOUND if the path doesn't exist or no peer has the file, FAILED_PRECONDITION if the
   *   path is a folder, INVALID_ARGUMENT if the CID is malformed or refers to a folder, UNAVAILABLE
   *   if the peers that have the file are unreachable
   */
  async read(file: string, options: ReadFileOptions = {}): Promise<Buffer> {
    return Buffer.concat(await (await this.readStream(file, options)).toArray())
  }

  /**
   * Opens a file as a readable stream, and resolves as soon as the file is found. It takes the same
   * arguments as {@link read}. Read the stream to the end or destroy it. If any data is missing,
   * the stream emits an error instead of ending. Use `Readable.toWeb` to convert it to a web
   * stream.
   */
  async readStream(file: string, options: ReadFileOptions = {}): Promise<Readable> {
    const [cid = '', ...path] = file.replace(IPFS_PREFIX, '').split('/')
    const { body, lengthBytes } = await (isClusterPath(file)
      ? this.downloadPath(file, options)
      : this.download(cid, { ...options, path }))
    return readableOf(body, (doneBytes) =>
      options.onProgress?.({ doneBytes, totalBytes: lengthBytes }),
    )
  }

  /**
   * Downloads a file to the local file system; see {@link read} for the forms of `file`. The local
   * file appears atomically, and has been flushed to disk when the call resolves.
   *
   * @param localPath the file to create, in an existing folder
   * @throws ALREADY_EXISTS if `localPath` exists, unless `options.force` is set
   */
  async save(file: string, localPath: string, options: SaveFileOptions = {}): Promise<void> {
    const { saveStream } = await import('./local-files.js')
    await saveStream(localPath, options.force ?? false, () => this.readStream(file, options))
  }

  /**
   * Starts downloading a file by its CID. Resolves with its size and body once the node has found
   * the file.
   *
   * @param cid a bare CID, `/ipfs/<cid>` or `ipfs://<cid>`
   * @throws INVALID_ARGUMENT if the CID is malformed or refers to a directory, NOT_FOUND if no peer
   *   has the file or `options.path` doesn't exist, UNAVAILABLE if the peers that have it are
   *   unreachable
   */
  async download(cid: string, options: DownloadOptions = {}): Promise<Download> {
    const { timeoutMs, path = [] } = options
    const names = [cid.replace(IPFS_PREFIX, ''), ...path].map(encodeURIComponent)
    return this.#download(`/v1/content/${names.join('/')}?${queryOf({ timeoutMs })}`, options)
  }

  /**
   * Starts downloading a file by its path. Otherwise it behaves like {@link download}.
   *
   * @param path a path on the drive, such as `/photos/a.jpg`
   * @param options.stale reads from the node's local replica, which may be missing the latest
   *   changes
   * @param options.at the height of a history block, to read the file as it was in that block
   * @param options.past the number of an earlier version, as listed by `versions.listVersions`
   * @param options.cid the CID that the file must have, as formatted by `formatCid`
   * @throws NOT_FOUND if the path doesn't exist, FAILED_PRECONDITION if the file's CID differs from
   *   `options.cid`
   */
  async downloadPath(
    path: string,
    options: Omit<DownloadOptions, 'path'> & {
      stale?: boolean
      at?: number
      past?: number
      cid?: string
    } = {},
  ): Promise<Download> {
    const { timeoutMs, stale, at, past, cid } = options
    const query = queryOf({ timeoutMs, stale, at, past })
    return this.#download(`${pathUrl(path)}?${query}`, options, cid)
  }

  async #download(url: string, options: DownloadOptions, cid?: string): Promise<Download> {
    const { offset = 0, length, signal } = options
    for (const [name, bytes = 0] of Object.entries({ offset, length })) {
      if (!Number.isSafeInteger(bytes) || bytes < 0)
        throw new DpsError(
          'INVALID_ARGUMENT',
          `the ${name} ${bytes} is not a valid number of bytes`,
        )
    }
    const headers: Record<string, string> = { [ACCEPT_ERROR_HEADER]: 'accept' }
    if (options.requestId !== undefined) headers[REQUEST_ID_HEADER] = options.requestId
    if (cid !== undefined) headers['if-match'] = `"${cid}"`
    const ranged = offset > 0 || length !== undefined
    // HTTP can't express an empty range, so request one byte. The response still reports the size.
    const last = length === undefined ? '' : offset + Math.max(length, 1) - 1
    if (ranged) headers.range = `bytes=${offset}-${last}`
    const send = (method: string) =>
      this.#send({ path: url, method, headers, ...(signal && { signal }) })
    const hasFailed = ({ statusCode }: IncomingMessage) => ![200, 206, 416].includes(statusCode!)
    let response = await send(length === 0 ? 'HEAD' : 'GET')
    // A HEAD response has no body, so repeat the request with GET to obtain the error.
    if (length === 0 && hasFailed(response.resume())) response = await send('GET')
    const { statusCode } = response
    if (hasFailed(response)) {
      throw await failureOf(response)
    }
    const total = /\/(\d+)$/.exec(response.headers['content-range'] ?? '')?.[1]
    const declaredBytes = response.headers[BODY_BYTES_HEADER] ?? response.headers['content-length']
    const bodyBytes = Number(declaredBytes)
    const sizeBytes = total === undefined ? bodyBytes : Number(total)
    const sent = /"(.+)"/.exec(response.headers.etag ?? '')?.[1]
    if (length === 0 || statusCode === 416) {
      // A proxy that ignores the range would send the whole file.
      if (statusCode === 200 && !response.complete) response.destroy()
      else response.resume()
      return { cid: sent, sizeBytes, lengthBytes: 0, body: noBytes() }
    }
    if (statusCode === 200 && (offset > 0 || bodyBytes > (length ?? bodyBytes))) {
      response.destroy()
      const what = `a proxy at ${this.url} ignores range requests, so files can't be read partially`
      throw new DpsError('FAILED_PRECONDITION', what)
    }
    return {
      cid: sent,
      sizeBytes,
      lengthBytes: bodyBytes,
      body: this.#body(response, bodyBytes, signal),
    }
  }

  #body(response: IncomingMessage, bodyBytes: number, signal?: AbortSignal): StreamPieces {
    const broken = (cause?: unknown) =>
      signal?.aborted ? signal.reason : connectionClosed('before the download was complete', cause)
    const pieces: StreamPieces = new StreamPieces(response, {
      closedError: broken,
      checkEnd: () => {
        const trailer = response.trailers[ERROR_TRAILER]
        if (trailer !== undefined) return errorFromTrailer(trailer)
        return pieces.seenBytes === bodyBytes ? undefined : broken()
      },
      onReturn: () => response.destroy(),
    })
    return pieces
  }

  /**
   * Publishes a file or folder so that other peers can read it by its CID. Resolves once the data
   * is durably stored.
   *
   * Nothing is published if the source fails, or if `signal` aborts before all data is sent. A
   * folder's hidden entries, and entries listed in a `.dpsignore` file inside it, are not
   * published; they are reported in the result's `excluded` field.
   *
   * @throws INVALID_ARGUMENT if the source or an option is invalid
   * @throws RESOURCE_EXHAUSTED if the node's disk is full
   * @throws FAILED_PRECONDITION if a `.dpsignore` file can't be read, or if some entries of a
   *   folder were skipped or changed while being read. In the latter case, the other entries are
   *   stored
   * @throws any error of the source, as a `DpsError`
   */
  async publish(source: UploadSource, options: UploadOptions = {}): Promise<PublishResult> {
    const { bytes, folder, sizeBytes, name } = await openSource(source)
    const { hidden, isPart, ...others } = options
    const { signal, progressHz, parameters } = splitOptions(others)
    const query = queryOf({ name, ...parameters, progressHz })
    // It is a header because a node of 0.5.0 refuses unknown parameters.
    const headers = isPart ? { 'dps-is-part': 'true' } : {}
    const events = folder
      ? this.content.publishFilteredPaths(
          {
            paths: {
              sources: [folder],
              recursive: true,
              options: { ...parameters, isPart },
              progressHz,
            },
            hidden,
          },
          { signal },
        )
      : this.#upload<PublishEvent>(
          { path: `/v1/content?${query}`, method: 'POST', headers, signal },
          bytes,
          'PublishEvent',
        )
    const { summary } = await outcomeOf(events, options, sizeBytes)
    const { root, failed: _, ...sums } = summary as api.PublishSummary
    return { cid: root, ...sums }
  }

  /**
   * Stores a file or folder at a path on the drive, replacing any existing file. It resolves and
   * fails in the same way as {@link publish}.
   *
   * @param path the destination, such as `/photos/a.jpg`. If it ends with a slash, a local file or
   *   folder is stored inside it
   * @throws ALREADY_EXISTS if `options.version` is 0 and the path exists, ABORTED if the entry has
   *   a different version
   */
  async put(
    source: UploadSource,
    path: string,
    options: PutUploadOptions = {},
  ): Promise<PutResult> {
    const { bytes, folder, sizeBytes, name, attributes } = await openSource(source)
    const { signal, progressHz, parameters } = splitOptions(options)
    const query = queryOf({ name, ...attributes, ...parameters, progressHz })
    const events = folder
      ? this.namespace.putPath(
          {
            ...parameters,
            source: folder,
            path: path.endsWith('/') ? path + name : path,
            recursive: true,
            progressHz,
          },
          { signal },
        )
      : this.#upload<PutEvent>(
          { path: `${pathUrl(path)}?${query}`, method: 'PUT', signal },
          bytes,
          'PutEvent',
        )
    const { summary, added } = await outcomeOf(events, options, sizeBytes)
    const { failed: _, ...sums } = summary as api.PutSummary
    const { cid, version } = folder ? { cid: '', version: 0 } : (added as api.PutAdded)
    return { cid, version, ...sums }
  }

  /**
   * Streams the changes to all files and folders that the caller is allowed to read. You can
   * iterate over the result directly. If you await it first, the loop is guaranteed to see every
   * change made from that moment on.
   *
   * The loop runs until you `break`. It throws if `signal` aborts or the connection is lost, and
   * you can then resume with `options.since`.
   *
   * @throws INVALID_ARGUMENT if `options.since` is not a valid position
   */
  changes(options: ChangesOptions = {}): Promise<DriveChanges> & AsyncIterable<DriveChange> {
    const opening = openChanges(this.namespace, options)
    // The caller may start iterating later, and an unhandled rejection in the meantime would crash
    // the process.
    opening.catch(() => {})
    return Object.assign(opening, {
      async *[Symbol.asyncIterator]() {
        yield* await opening
      },
    })
  }

  /**
   * Uploads a file like {@link put}, but resumably: if the upload is interrupted, the node keeps
   * the chunks that it has received. The caller must be able to read the source again. Returns a
   * stream of events, as `namespace.putPath` does.
   *
   * @param parts new data, which must not be modified afterwards, and references to chunks of the
   *   partial upload
   * @param options includes the fields of a log position if this is a retry. See `since` in
   *   `PutPathRequest`. With `pass`, the file is part of a folder upload (see `PutBatch`)
   * @throws FAILED_PRECONDITION if a chunk of the partial upload is unreadable, in which case retry
   *   with data only
   */
  putParts(
    parts: AsyncIterable<UploadPart>,
    path: string,
    options: Omit<PutUploadOptions, 'onProgress' | 'onEvent'> &
      DraftOptions &
      Partial<api.LogPosition> & { draft: string; sizeBytes: number; pass?: string },
  ): api.Answers<PutEvent> {
    const { signal, ...parameters } = options
    const request = { path: `${pathUrl(path)}?${queryOf(parameters)}`, method: 'PUT', signal }
    return awaitable(this.#upload<PutEvent>(request, encodeParts(parts), 'PutEvent', true))
  }

  /**
   * Applies a change to one file of any size, as the streaming equivalent of `sync.applyChanges`.
   * If `parts` throws, nothing is changed and the call rejects with that error.
   *
   * @param parts new data, which must not be modified afterwards, and ranges to reuse from the
   *   version being replaced. Reusing whole chunks costs nothing. The change fails with
   *   FAILED_PRECONDITION if that version is currently unreadable, in which case retry with data
   *   only
   */
  async uploadChange(
    { pass, seen, sizeBytes, change, draft, kept }: UploadChangeRequest,
    parts: AsyncIterable<UploadPart>,
    { signal }: { signal?: AbortSignal | undefined } = {},
  ): Promise<ApplyChangesResponse> {
    const { parentId, id, version, mode, mtimeNs } = change
    const { clusterId, index, epoch } = seen ?? {}
    const query = queryOf({
      pass,
      clusterId,
      index,
      epoch,
      parentId,
      id,
      version,
      mode,
      mtimeNs,
      sizeBytes,
      draft,
      kept,
    })
    const request = { path: `${pathUrl(change.path, '/v1/sync')}?${query}`, method: 'PUT', signal }
    let failure: { error: unknown } | undefined
    async function* body() {
      try {
        yield* encodeParts(parts)
      } catch (error) {
        failure = { error }
        throw error
      }
    }
    const answers = this.#upload<ApplyChangesResponse>(
      request,
      body(),
      'ApplyChangesResponse',
      draft !== undefined,
    )
    let answer: ApplyChangesResponse | undefined
    try {
      for await (const each of answers) answer = each
    } catch (thrown) {
      throw failure === undefined ? thrown : failure.error
    }
    if (answer === undefined) throw truncatedResponseError()
    return answer
  }

  async *#upload<T>(
    request: RequestOptions,
    source: AsyncIterable<Uint8Array>,
    event: string,
    hasDraft = false,
  ): AsyncGenerator<T, void, void> {
    const { signal } = request
    const message = await this.#request(request)
    const upload = new UploadRequest(message, source, hasDraft)
    try {
      const response = await upload.response()
      if (response.statusCode !== 200) throw await failureOf(response)
      for await (const line of linesOf(response)) {
        upload.resetIdleTimeout()
        if (line === '') continue
        const value: unknown = JSON.parse(line)
        if (isFailure(value)) throw errorFromJson(value.error)
        yield fromJson(event, value) as T
      }
    } catch (thrown) {
      if (signal?.aborted) throw signal.reason
      // Check the source first, because a network source fails with the same error codes as the
      // connection to the node.
      throw upload.sourceError === undefined
        ? this.#explain(thrown)
        : toDpsError(upload.sourceError)
    } finally {
      await upload.close()
    }
  }

  /**
   * Closes all connections. Unary calls on the shared connection finish first. HTTP calls, such as
   * streams, uploads and downloads, are aborted with UNAVAILABLE.
   */
  async close(): Promise<void> {
    this.#closings++
    this.#unary.close()
    // Destroy the sockets with a specific error, because these calls would otherwise report that
    // the node closed the connection.
    for (const socket of Object.values(this.#agent?.sockets ?? {}).flat())
      socket?.on('error', () => {}).destroy(clientClosed())
    this.#agent?.destroy()
    await this.#onClose?.()
  }

  /** Calls {@link close} when an `await using` block exits. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #request(options: RequestOptions): Promise<ClientRequest> {
    const closings = this.#closings
    if (this.#mustCheckVersion && !options.path?.endsWith(ID_PATH))
      await this.#checkVersion({ signal: options.signal })
    // Load the HTTP module lazily, because most commands make no HTTP requests.
    const { Agent, request } = await (this.#tls ? import('node:https') : import('node:http'))
    if (closings !== this.#closings) throw clientClosed()
    const connect = this.#connect
    // Queue requests beyond the socket limit, because a node closes connections when there are too
    // many. The TLS options belong to the agent, because Node.js doesn't reuse the connection of a
    // request that has its own `checkServerIdentity`.
    this.#agent ??=
      connect === undefined
        ? new Agent({ ...this.#tls, keepAlive: true, maxSockets: 128 })
        : Object.assign(new Agent(CARRIED_SOCKETS), {
            createConnection: () => freeParsed(connect()),
          })
    const { hostname, port } = new URL(this.url)
    return request({
      ...options,
      // `URL` keeps the brackets around IPv6 addresses, so strip them.
      host: hostname.replace(/^\[|\]$/g, ''),
      port,
      agent: this.#agent,
      headers: { ...this.#headers, ...options.headers },
    })
  }

  async #send(options: RequestOptions & AbortOptions, body?: Buffer): Promise<IncomingMessage> {
    try {
      const message = await this.#request(options)
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        message.once('response', (response) => {
          // Forward the error, because Node.js would otherwise fail the response with a generic
          // "aborted".
          message.once('error', (error) => error instanceof DpsError && response.destroy(error))
          resolve(response)
        })
        // Keep this listener registered, because a later unhandled error would crash the process.
        message.on('error', reject)
        message.end(body)
      })
      const since = response.headers[STALE_SINCE_HEADER]
      if (typeof since === 'string') this.#onStale?.(since)
      return response
    } catch (thrown) {
      throw options.signal?.aborted ? options.signal.reason : this.#explain(thrown)
    }
  }

  /**
   * Converts an error to a `DpsError`: either the node's own error, or one that describes why the
   * connection failed.
   */
  #explain(thrown: unknown): DpsError {
    const errno = thrown instanceof Error ? (thrown as NodeJS.ErrnoException).code : undefined
    if (errno === 'ECONNREFUSED') {
      return new DpsError('UNAVAILABLE', `no node is responding at ${this.url}`, {
        reason: 'NODE_UNREACHABLE',
        cause: thrown,
        hint: 'start one with: dps-node',
      })
    }
    if (errno === 'ECONNRESET' || errno === 'EPIPE' || errno === 'ERR_STREAM_PREMATURE_CLOSE') {
      return connectionClosed('', thrown)
    }
    if (errno !== undefined && NO_WAY.has(errno)) {
      return new DpsError('UNAVAILABLE', `${this.url} is unreachable (${errno})`, {
        reason: 'NODE_UNREACHABLE',
        cause: thrown,
      })
    }
    if (errno !== undefined && /CERT|SIGNATURE|ERR_TLS/.test(errno)) {
      return new DpsError('UNAUTHENTICATED', `the certificate of ${this.url} is not trusted`, {
        cause: thrown,
        hint: 'set DPS_CA to the value shown when you create a token there with: dps-node token create --path FOLDER',
      })
    }
    const error = toDpsError(thrown)
    if (error.code !== 'UNAUTHENTICATED' || error.hint !== undefined) return error
    return new DpsError('UNAUTHENTICATED', `the node at ${this.url} rejected the token`, {
      cause: thrown,
      hint: "use the token from api.json in the running node's data directory, or create one there with: dps-node token create --path FOLDER",
    })
  }
}

async function failureOf(response: IncomingMessage): Promise<DpsError> {
  const pieces: Uint8Array[] = []
  for await (const piece of response) pieces.push(piece as Uint8Array)
  const text = Buffer.concat(pieces).toString()
  try {
    const value: unknown = JSON.parse(text)
    if (isFailure(value)) return errorFromJson(value.error)
    if (isConnectFailure(value)) return errorFromConnect(value)
  } catch {
    // The response didn't come from a node. It is reported below.
  }
  const what = `HTTP ${response.statusCode}: ${text.slice(0, 200)}`
  // A reverse proxy returns these statuses while the node behind it is restarting.
  if ([502, 503, 504].includes(response.statusCode!))
    return new DpsError('UNAVAILABLE', `the node is unreachable: ${what}`, {
      reason: 'NODE_UNREACHABLE',
    })
  return new DpsError('INTERNAL', `the node responded with ${what}`)
}

function isFailure(value: unknown): value is { error: unknown } {
  return typeof value === 'object' && value !== null && 'error' in value
}

function isConnectFailure(value: unknown): value is { code: unknown } {
  return typeof value === 'object' && value !== null && 'code' in value
}

async function* linesOf(response: IncomingMessage): AsyncGenerator<string> {
  let rest = ''
  response.setEncoding('utf8')
  for await (const text of response) {
    const lines = (rest + (text as string)).split('\n')
    rest = lines.pop()!
    yield* lines
  }
  if (rest !== '') throw truncatedResponseError()
}

async function* noBytes(): AsyncGenerator<Uint8Array> {}
