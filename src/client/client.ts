/**
 * The API's client: unary calls share a connection, streams use Connect, file bytes use plain
 * HTTP.
 */
import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import type { Duplex, Readable } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import {
  type AbortOptions,
  childController,
  DpsError,
  freeParsed,
  StreamPieces,
  toDpsError,
} from '../base/index.js'
import type * as api from '../contract/index.js'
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
} from '../contract/index.js'
import {
  answersOf,
  brokenOff,
  clientClosed,
  connectionClosed,
  connectRequest,
} from './answer-stream.js'
import { awaitable } from './awaitable.js'
import { type ChangesOptions, type DriveChange, type DriveChanges, openChanges } from './changes.js'
import { decode, errorFromConnect } from './codec.js'
import { isClusterPath, pathUrl, queryOf } from './paths.js'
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

/** Options of the constructor of {@link ApiClient}. `connect()` finds them by itself. */
export interface ApiClientInit {
  /** URL from `api.json`, for example `http://127.0.0.1:4180`. */
  url: string
  /** Bearer token: the one in `api.json`, or one from `dps-node token create`. */
  token: string
  /** How to check the certificate of the node, if its URL begins with `https`. */
  tls?: ConnectionOptions | undefined
  /** Opens a connection to the node in place of TCP. Errors of the socket that are `DpsError`s reach the caller. */
  connect?: (() => Duplex) | undefined
  /** Sent with each call, so that the call can be found in the logs. 1 to 64 letters, digits, `.`, `_` and `-`. */
  requestId?: string
  /**
   * Allows stale reads: answers from the node's own replica while it has no quorum. Called before each such answer.
   * Changes after `since` (ISO 8601) may be missing in it.
   *
   * @default reads are linearizable, and fail without a quorum
   */
  onStale?: ((since: string) => void) | undefined
  /** Called by {@link ApiClient.close}, to close what belongs to this client. */
  onClose?: (() => Promise<void>) | undefined
}

/** Options of {@link ApiClient.download}. Sizes and offsets are in bytes. */
export interface DownloadOptions extends AbortOptions {
  /** First byte to read. Past the end of the file nothing is read, which is not an error. @default 0 */
  offset?: number
  /** Largest number of bytes to read. @default all */
  length?: number
  /** The download fails when no peer answers for this long. @default 30_000 */
  timeoutMs?: number
  /** Path below the CID, when the CID is a directory: one name for each level, like `['docs', 'a.txt']`. */
  path?: readonly string[]
}

/** A download that has begun. Iterate over `body`, or stop early, to free its connection. */
export interface Download {
  /** The content that is sent. Undefined if the answer doesn't tell it. */
  cid: string | undefined
  /** Size of the whole file. */
  sizeBytes: number
  /** Size of `body`. */
  lengthBytes: number
  /**
   * The requested bytes in order, in pieces of any size. It can be read once. Rejects with the node's own error if the
   * download can't continue, and with UNAVAILABLE if the connection breaks. Stopping early closes it.
   */
  body: AsyncIterable<Uint8Array>
}

/** Options of {@link ApiClient.publish}. */
export interface UploadOptions extends TransferOptions<PublishEvent> {
  /** Name of the pin, and of the file in the `added` event. */
  name?: string
  /** Size of all chunks, from 64 KiB to 4 MiB. It can change the CID. @default 256 KiB, more in large files */
  chunkSizeBytes?: number
  /**
   * `fixed` cuts at offsets. `fastcdc` cuts by content (Xia et al., USENIX ATC 2016), and takes no `chunkSizeBytes`.
   * Changes the CID. @default 'fixed'
   */
  chunker?: api.Chunker
  /** Only computes the CID, and stores nothing. */
  onlyHash?: boolean
  /** Stores the file without a pin, so garbage collection may free it. */
  noPin?: boolean
  /** Number of copies to create on other peers. @default 0 */
  replicate?: number
  /** The pin expires after this time. @default never */
  ttlMs?: number
  /** Also publishes the entries of a folder whose names begin with a dot, unless a `.dpsignore` lists them. @default false */
  hidden?: boolean
}

/** Options of {@link ApiClient.put}. For `chunkSizeBytes` and `chunker` see {@link UploadOptions}. A folder's entries keep their own names and attributes. */
export interface PutUploadOptions extends TransferOptions<PutEvent> {
  /** Name of a policy, like `2-copies` or `4+2`. */
  policy?: string
  chunkSizeBytes?: number
  chunker?: api.Chunker
  /** POSIX permission bits, like `0o644`. @default those of a local file */
  mode?: number
  uid?: number
  gid?: number
  /** Modification time in nanoseconds since the epoch. @default that of a local file, else now */
  mtimeNs?: bigint
  /** Milliseconds after which the file expires. */
  ttlMs?: number
  /** Name of the file when the path is a directory. */
  name?: string
  /** The version that the entry must have (compare-and-swap). 0: the path must not exist. @default any */
  version?: number
}

/** What {@link ApiClient.publish} has stored. */
export interface PublishResult extends Omit<api.PublishSummary, 'root' | 'failed'> {
  /** Any peer that can reach the node can read the content by this CID. */
  cid: string
}

/** What {@link ApiClient.put} has stored. */
export interface PutResult extends Omit<api.PutSummary, 'failed'> {
  /** Of the file. Empty for a folder. */
  cid: string
  /** Of the file, for {@link PutUploadOptions.version}. 0 for a folder. */
  version: number
}

/** Options of {@link ApiClient.read} and {@link ApiClient.readStream}. */
export interface ReadFileOptions extends Omit<DownloadOptions, 'path'> {
  /** Called for each piece that arrives. If it throws, the download fails with that error. */
  onProgress?: ((progress: TransferProgress) => void) | undefined
}

/** Options of {@link ApiClient.save}. */
export interface SaveFileOptions extends ReadFileOptions {
  /** Replaces a local file that exists. @default false */
  force?: boolean
}

/** Lets an upload keep its progress, and end if the node is silent for a minute. It needs `sizeBytes`. */
export interface DraftOptions {
  /** Any text that the next attempt for the same path has too. `sync.listDraft` tells which chunks have arrived. */
  draft?: string | undefined
  /** The `token` of that list, if the parts name its chunks. */
  kept?: string | undefined
}

/** Like `ApplyChangesRequest`, for one file. */
export interface UploadChangeRequest extends DraftOptions {
  /** A random text of up to 128 characters. Changes with the same text are one change for `undo`. */
  pass?: string | undefined
  /** A log position from an earlier answer. The call fails with ABORTED unless it is in the cluster's past. */
  seen?: { clusterId: string; index: number; epoch: string } | undefined
  /** Size of the whole file. With it, a quota refuses the file before its bytes are sent. */
  sizeBytes?: number | undefined
  /** See `SyncChange` in `protos/dps/api/v1/sync.proto`. `kind` is not sent: the change is always a file. */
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

/** What the system says while this machine or that of the node is off the network. */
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

const IPFS_PREFIX = /^(?:\/ipfs\/|ipfs:\/\/)/

/** A node allows 128 connections for all devices of a person. */
const CARRIED_SOCKETS = { keepAlive: true, maxSockets: 32, maxFreeSockets: 8 }

/**
 * The client of a node's API. It connects at the first call. Call {@link close} at the end.
 *
 * Each service has the methods of its definition in `protos/dps/api/v1/` (see docs/reference/api.md). A method takes the request
 * and, optionally, `{ signal, timeoutMs }`. It returns a promise, or `Answers` if it streams: await them, or iterate over them.
 *
 * Every call rejects with the reason of its signal, or with a `DpsError`. That is the node's own error, or:
 * - UNAVAILABLE with the reason NODE_UNREACHABLE if the node can't be reached, or either side closes the connection
 * - UNAUTHENTICATED if the node refuses the token, or its certificate is not trusted
 * - DEADLINE_EXCEEDED if the node works, or is silent, for longer than the `timeoutMs` of a service's method.
 *   A method that stores bytes may work for longer, while it waits for room
 */
export class ApiClient {
  /** The node's URL, without a slash at the end. */
  readonly url: string
  /** The node itself: its id, status, peers and diagnostics. */
  readonly node: api.NodeServiceClient
  /** Contents by their CIDs: publishing, fetching, pins, garbage collection and verification. */
  readonly content: api.ContentServiceClient
  /** Shows and changes the cluster. */
  readonly cluster: api.ClusterServiceClient
  /** Files and folders by their paths. */
  readonly namespace: api.NamespaceServiceClient
  /** The history of the metadata: its signed blocks. */
  readonly history: api.HistoryServiceClient
  /** People, tokens and browser logins. */
  readonly access: api.AccessServiceClient
  /** Computers that use the drive without being members. */
  readonly devices: api.DeviceServiceClient
  /** Lists, adds and retires the disks of the node. */
  readonly disks: api.DiskServiceClient
  /** Encrypted copies of the cluster in an S3 store or a folder. */
  readonly vaults: api.VaultServiceClient
  /** Fault tolerance: reports how many nodes may fail, and lists and drains nodes. */
  readonly durability: api.DurabilityServiceClient
  /** An overview of the whole cluster, for dashboards. */
  readonly monitor: api.MonitorServiceClient
  /** Lists and restores past versions. */
  readonly versions: api.VersionsServiceClient
  /** Open files: reads and writes at any offset. */
  readonly edit: api.EditServiceClient
  /** Access keys for S3 clients. */
  readonly s3: api.S3ServiceClient
  /** The calls that keep a local folder and a folder of the cluster equal. */
  readonly sync: api.SyncServiceClient
  readonly #headers: Record<string, string>
  readonly #unary: UnaryClient
  readonly #tls: ConnectionOptions | undefined
  readonly #onStale: ApiClientInit['onStale']
  readonly #connect: ApiClientInit['connect']
  readonly #onClose: ApiClientInit['onClose']
  #agent: Agent | undefined
  /** How often {@link close} was called. A later call connects again. */
  #closings = 0

  constructor({ url, token, requestId, tls = {}, onStale, onClose, connect }: ApiClientInit) {
    this.#onClose = onClose
    this.#connect = connect
    this.#onStale = onStale
    this.url = url.replace(/\/$/, '')
    const { hostname, protocol } = new URL(this.url)
    // A proxy chooses its certificate by this name (SNI), which must not be an IP address.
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
    this.edit = this.#clientOf('EditService')
    this.s3 = this.#clientOf('S3Service')
    this.sync = this.#clientOf('SyncService')
  }

  /**
   * Returns the methods of a service. They reject with `DpsError`, or with the reason of the caller's
   * signal.
   */
  #clientOf<C>(service: Parameters<typeof clientMethodsOf>[0]): C {
    const client: Record<string, unknown> = {}
    for (const [name, method] of clientMethodsOf(service)) {
      client[name] = method.isStream
        ? (message: ApiMessage, options?: ApiCallOptions) =>
            awaitable(this.#stream(method, message, options), name)
        : (message: ApiMessage, options?: ApiCallOptions) =>
            this.#unary.call(method, message, options)
    }
    return client as C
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
        const what = `a web server answers at ${this.url} (HTTP ${response.statusCode}), but no node`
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
    // Ends the call also when the caller stops iterating.
    const controller = childController(given)
    const { signal } = controller
    try {
      const { body, ...request } = connectRequest(method, message, { timeoutMs, headers })
      const response = await this.#send({ ...request, signal }, body)
      if (response.statusCode !== 200) throw await failureOf(response)
      yield* answersOf(method, new StreamPieces(response, { closedError: brokenOff }))
    } catch (thrown) {
      throw given?.aborted ? given.reason : this.#explain(thrown)
    } finally {
      controller.abort()
      controller.dispose()
    }
  }

  /**
   * Returns the bytes of a file. They must fit into memory: for large files use {@link readStream} or {@link save}.
   *
   * @param file a path in the cluster, like `/photos/a.jpg`, or a CID. Names may follow the CID of a folder: `<cid>/a.jpg`
   * @throws NOT_FOUND if the path doesn't exist or no peer has the content, FAILED_PRECONDITION for the path of a folder,
   * INVALID_ARGUMENT for the CID of a folder or a malformed one, UNAVAILABLE if the peers that have the content can't be reached
   */
  async read(file: string, options: ReadFileOptions = {}): Promise<Buffer> {
    return Buffer.concat(await (await this.readStream(file, options)).toArray())
  }

  /**
   * Like {@link read}, and resolves as soon as the file is found. Read the stream to its end, or destroy it. If bytes are
   * missing, it emits an error and doesn't end. `Readable.toWeb` makes a web stream of it.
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
   * Like {@link read}, into a file of this machine. The file appears whole or not at all, and is on the disk when the call
   * resolves.
   *
   * @param localPath the file to create, in a folder that exists
   * @throws ALREADY_EXISTS if `localPath` exists, unless `options.force` is set
   */
  async save(file: string, localPath: string, options: SaveFileOptions = {}): Promise<void> {
    const { saveStream } = await import('./local-files.js')
    await saveStream(localPath, options.force ?? false, () => this.readStream(file, options))
  }

  /**
   * Downloads a file by its CID, and tells its size. Resolves when the node has found the content.
   *
   * @param cid as text: bare, `/ipfs/<cid>` or `ipfs://<cid>`
   * @throws INVALID_ARGUMENT for a malformed CID or a directory, NOT_FOUND if no peer has the content or `options.path`
   * doesn't exist, UNAVAILABLE if the peers that have it can't be reached
   */
  async download(cid: string, options: DownloadOptions = {}): Promise<Download> {
    const { timeoutMs, path = [] } = options
    const names = [cid.replace(IPFS_PREFIX, ''), ...path].map(encodeURIComponent)
    return this.#download(`/v1/content/${names.join('/')}?${queryOf({ timeoutMs })}`, options)
  }

  /**
   * Like {@link download}, for a file of the namespace.
   *
   * @param path in the cluster, like `/photos/a.jpg`
   * @param options.stale reads the node's own replica, in which the latest changes may be missing
   * @param options.at the height of a history block: reads the file as it was in this block
   * @param options.cid the content that the file must have, in the form of `formatCid`
   * @throws NOT_FOUND if the path doesn't exist, FAILED_PRECONDITION if the file has another content than `options.cid`
   */
  async downloadPath(
    path: string,
    options: Omit<DownloadOptions, 'path'> & { stale?: boolean; at?: number; cid?: string } = {},
  ): Promise<Download> {
    const { timeoutMs, stale, at, cid } = options
    return this.#download(`${pathUrl(path)}?${queryOf({ timeoutMs, stale, at })}`, options, cid)
  }

  async #download(url: string, options: DownloadOptions, cid?: string): Promise<Download> {
    const { offset = 0, length, signal } = options
    for (const [name, bytes = 0] of Object.entries({ offset, length })) {
      if (!Number.isSafeInteger(bytes) || bytes < 0)
        throw new DpsError('INVALID_ARGUMENT', `the ${name} ${bytes} is not a number of bytes`)
    }
    const headers: Record<string, string> = { [ACCEPT_ERROR_HEADER]: 'accept' }
    if (cid !== undefined) headers['if-match'] = `"${cid}"`
    const ranged = offset > 0 || length !== undefined
    // A range of zero bytes can't be written, so the first byte is requested. Its answer also has
    // the size.
    const last = length === undefined ? '' : offset + Math.max(length, 1) - 1
    if (ranged) headers.range = `bytes=${offset}-${last}`
    const send = (method: string) =>
      this.#send({ path: url, method, headers, ...(signal && { signal }) })
    const hasFailed = ({ statusCode }: IncomingMessage) => ![200, 206, 416].includes(statusCode!)
    let response = await send(length === 0 ? 'HEAD' : 'GET')
    // The answer to HEAD lacks the error.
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
      const what = `a proxy at ${this.url} ignores ranges, so a part of a file can't be read`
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
      signal?.aborted ? signal.reason : connectionClosed('before the content was complete', cause)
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
   * Publishes a file or folder, so that other peers can read it by its CID. Resolves when the bytes are durable.
   *
   * Nothing is published if the source fails, or `signal` aborts before all bytes are sent. The hidden entries of a
   * folder, and those that a `.dpsignore` in it lists, are not published; `excluded` in the result reports them.
   *
   * @throws NOT_FOUND for a folder if the node runs version 0.2.0, which would publish all its entries.
   * FAILED_PRECONDITION if a `.dpsignore` can't be read. INVALID_ARGUMENT for a wrong source or option, RESOURCE_EXHAUSTED if the node's disk is full, and the error of
   * the source as a `DpsError`. FAILED_PRECONDITION if entries of a folder were left out, or changed while they were read:
   * the others are stored
   */
  async publish(source: UploadSource, options: UploadOptions = {}): Promise<PublishResult> {
    const { bytes, folder, sizeBytes, name } = await openSource(source)
    const { hidden, ...others } = options
    const { signal, progressHz, parameters } = splitOptions(others)
    const query = queryOf({ name, ...parameters, progressHz })
    const events = folder
      ? this.content.publishFilteredPaths(
          {
            paths: { sources: [folder], recursive: true, options: parameters, progressHz },
            hidden,
          },
          { signal },
        )
      : this.#upload<PublishEvent>(
          { path: `/v1/content?${query}`, method: 'POST', signal },
          bytes,
          'PublishEvent',
        )
    const { summary } = await outcomeOf(events, options, sizeBytes)
    const { root, failed: _, ...sums } = summary as api.PublishSummary
    return { cid: root, ...sums }
  }

  /**
   * Stores a file or folder at a path of the cluster, and replaces a file that is there. Resolves and fails like
   * {@link publish}.
   *
   * @param path like `/photos/a.jpg`. If it ends with a slash, a local file or folder goes into it
   * @throws ALREADY_EXISTS if `options.version` is 0 and the path exists, ABORTED if the entry has another version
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
   * Follows the changes of all files and folders that the caller may read. Iterate over the result. Or await it first:
   * then the loop gets every change that is made from that moment on.
   *
   * The loop ends with `break`, or throws when `signal` aborts or the connection ends. Go on with `options.since`.
   *
   * @throws INVALID_ARGUMENT if `options.since` is no position
   */
  changes(options: ChangesOptions = {}): Promise<DriveChanges> & AsyncIterable<DriveChange> {
    const opening = openChanges(this.namespace, options)
    // The loop may begin later. An unhandled rejection would end the process.
    opening.catch(() => {})
    return Object.assign(opening, {
      async *[Symbol.asyncIterator]() {
        yield* await opening
      },
    })
  }

  /**
   * Like {@link put}, for a file that can be read again. If the upload is interrupted, the node keeps its chunks. It answers
   * with events, like `namespace.putPath`.
   *
   * @param parts new bytes, which must not change afterwards, and chunks of the draft
   * @param options with the fields of a position if the put is repeated. See `since` in `PutPathRequest`
   * @throws FAILED_PRECONDITION if a chunk of the draft can't be read: then send only bytes
   */
  putParts(
    parts: AsyncIterable<UploadPart>,
    path: string,
    options: Omit<PutUploadOptions, 'onProgress' | 'onEvent'> &
      DraftOptions &
      Partial<api.LogPosition> & { draft: string; sizeBytes: number },
  ): api.Answers<PutEvent> {
    const { signal, ...parameters } = options
    const request = { path: `${pathUrl(path)}?${queryOf(parameters)}`, method: 'PUT', signal }
    return awaitable(this.#upload<PutEvent>(request, encodeParts(parts), 'PutEvent', true))
  }

  /**
   * Like `sync.applyChanges`, for one file of any size. If `parts` throws, nothing is changed, and the call rejects with
   * that error.
   *
   * @param parts new bytes, which must not change afterwards, and ranges of the version that is replaced. Ranges cost
   * nothing where they consist of whole chunks. The change fails with FAILED_PRECONDITION if that version can't be read
   * now: then send only bytes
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
    if (answer === undefined) throw brokenOff()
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
        upload.heard()
        if (line === '') continue
        const value: unknown = JSON.parse(line)
        if (isFailure(value)) throw errorFromJson(value.error)
        yield fromJson(event, value) as T
      }
    } catch (thrown) {
      if (signal?.aborted) throw signal.reason
      // A source that comes over the network fails with the same codes as the connection to the node.
      throw upload.sourceError === undefined
        ? this.#explain(thrown)
        : toDpsError(upload.sourceError)
    } finally {
      await upload.close()
    }
  }

  /**
   * Closes the connections. Unary calls on the shared connection finish first. Calls over HTTP, such as streams,
   * uploads and downloads, are broken off with UNAVAILABLE.
   */
  async close(): Promise<void> {
    this.#closings++
    this.#unary.close()
    // Otherwise these calls would blame the node.
    for (const socket of Object.values(this.#agent?.sockets ?? {}).flat())
      socket?.on('error', () => {}).destroy(clientClosed())
    this.#agent?.destroy()
    await this.#onClose?.()
  }

  /** Calls {@link close} at the end of a block with `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #request(options: RequestOptions): Promise<ClientRequest> {
    const closings = this.#closings
    // Loaded at the first request, because most commands make none.
    const { Agent, request } = await (this.#tls ? import('node:https') : import('node:http'))
    if (closings !== this.#closings) throw clientClosed()
    const connect = this.#connect
    // Further calls wait, because a node closes connections when there are too many.
    this.#agent ??=
      connect === undefined
        ? new Agent({ keepAlive: true, maxSockets: 128 })
        : Object.assign(new Agent(CARRIED_SOCKETS), {
            createConnection: () => freeParsed(connect()),
          })
    const { hostname, port } = new URL(this.url)
    return request({
      ...this.#tls,
      ...options,
      // URL keeps the brackets of IPv6 addresses.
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
          // Node.js would end the response only with "aborted".
          message.once('error', (error) => error instanceof DpsError && response.destroy(error))
          resolve(response)
        })
        // Stays registered: a later error without a listener would end the process.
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
   * Converts an error into the node's own one, or into a description of the connection's failure.
   */
  #explain(thrown: unknown): DpsError {
    const errno = thrown instanceof Error ? (thrown as NodeJS.ErrnoException).code : undefined
    if (errno === 'ECONNREFUSED') {
      return new DpsError('UNAVAILABLE', `no node answers at ${this.url}`, {
        reason: 'NODE_UNREACHABLE',
        cause: thrown,
        hint: 'start one with: dps-node',
      })
    }
    if (errno === 'ECONNRESET' || errno === 'EPIPE' || errno === 'ERR_STREAM_PREMATURE_CLOSE') {
      return connectionClosed('', thrown)
    }
    if (errno !== undefined && NO_WAY.has(errno)) {
      return new DpsError('UNAVAILABLE', `${this.url} can't be reached (${errno})`, {
        reason: 'NODE_UNREACHABLE',
        cause: thrown,
      })
    }
    if (errno !== undefined && /CERT|SIGNATURE|ERR_TLS/.test(errno)) {
      return new DpsError('UNAUTHENTICATED', `the certificate of ${this.url} is not trusted`, {
        cause: thrown,
        hint: 'set DPS_CA to the value that is printed there with: dps-node token create',
      })
    }
    const error = toDpsError(thrown)
    if (error.code !== 'UNAUTHENTICATED' || error.hint !== undefined) return error
    return new DpsError('UNAUTHENTICATED', `the node at ${this.url} refuses the token`, {
      cause: thrown,
      hint: 'take the token from api.json in the data directory of the running node, or create one there with: dps-node token create',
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
    // The answer did not come from a node. It is reported below.
  }
  const what = `HTTP ${response.statusCode}: ${text.slice(0, 200)}`
  // A proxy answers like this while the node behind it restarts.
  if ([502, 503, 504].includes(response.statusCode!))
    return new DpsError('UNAVAILABLE', `the node is away: ${what}`, { reason: 'NODE_UNREACHABLE' })
  return new DpsError('INTERNAL', `the node answered with ${what}`)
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
  if (rest !== '') throw brokenOff()
}

async function* noBytes(): AsyncGenerator<Uint8Array> {}
