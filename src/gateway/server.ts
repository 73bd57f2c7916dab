/**
 * The API server, which assembles the gateway. It builds the listeners, routes and API methods from
 * the node's services and settings, and starts and stops them together. It contains no request
 * handling of its own.
 *
 * The main port serves both HTTP and our own client's multiplexed connections. Two more listeners
 * are optional: one for S3 only, and one for clients with a pre-shared key. Devices, and browsers
 * that use a relay, arrive over libp2p and are handed to the main listener through `accept`. All
 * listeners share one {@link CallRunner}, one memory budget and one connection limit, so
 * authentication, authorization, fair sharing and auditing work the same way for every protocol,
 * and a client can't evade a limit by switching ports.
 *
 * Revocation is wired up here. When a session, token, user or S3 key is revoked, or the rights of a
 * principal change, its running calls are cancelled and its connections are closed.
 *
 * Certificates are requested only once other machines can connect. Startup doesn't wait for one,
 * because the cluster's certificate authority may be unavailable without a quorum. On shutdown,
 * running calls are cancelled first, so that clients receive a proper error before the listeners
 * close.
 */

import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import type { DriveAddress } from '../api-protocol/index.js'
import {
  type CommandForm,
  DpsError,
  type Part,
  systemClock,
  systemTimers,
  withDeadline,
} from '../base/index.js'
import type { Buckets, PathLocks } from '../drive/index.js'
import type { Log, Metrics, SpanRecorder, UserDelays } from '../observability/index.js'
import { AccessControl } from './access/access-control.js'
import { AppLogins } from './access/app-logins.js'
import { type BrowserSessions, loginUrl } from './access/browser-sessions.js'
import { assign, Connections } from './access/connections.js'
import { LinkPasswords } from './access/link-passwords.js'
import { LoginLimits } from './access/login-limits.js'
import type { LoginRevoker } from './access/login-revoker.js'
import { OpenIdLogins, type OpenIdSettings } from './access/openid.js'
import { Passkeys } from './access/passkeys.js'
import type { Principal } from './access/principal.js'
import { Principals } from './access/principals.js'
import { type QuorumFacts, type StaleReadLimits, StaleReads } from './access/stale-reads.js'
import { CallConnection, type CallConnectionInit } from './api/call-connection.js'
import { CallRecorder } from './api/call-recorder.js'
import { CallRunner, type ExplainFull } from './api/call-runner.js'
import type { ApiMethod } from './api/methods.js'
import { apiMethods, type Services } from './api/services.js'
import { isReachableRemotely, unmapped } from './http/addresses.js'
import type { HttpRequest } from './http/http.js'
import { ApiListener, type ApiListenerHandlers, urlOf } from './http/listener.js'
import { Senders, type SendersInit } from './http/senders.js'
import { LanSwitch } from './lan-switch.js'
import { MemoryBudget, type PartSizes } from './limits/budget.js'
import { nextcloudRoutes } from './nextcloud/routes.js'
import { adminRoutes } from './routes/admin-routes.js'
import { authorityRoutes } from './routes/authority-routes.js'
import { ByteTransfer } from './routes/byte-transfer.js'
import { captureTimeRoute } from './routes/capture-time-route.js'
import { connectRoutes } from './routes/connect.js'
import { contentRoutes } from './routes/content-routes.js'
import { guestRoutes } from './routes/guest-routes.js'
import { HttpServer } from './routes/http-server.js'
import { ipfsRoutes } from './routes/ipfs-routes.js'
import { linksOnlyRoutes } from './routes/links-only.js'
import { openIdRoutes } from './routes/openid-routes.js'
import { pathRoutes } from './routes/path-routes.js'
import { probeRoutes } from './routes/probe-routes.js'
import { Routes } from './routes/routes.js'
import { sessionRoutes } from './routes/session-routes.js'
import { syncRoute } from './routes/sync-routes.js'
import { thumbnailRoutes } from './routes/thumbnail-routes.js'
import { timelineRoute } from './routes/timeline-route.js'
import { uploadRoutes } from './routes/upload-routes.js'
import { commandFormRoute, webAppRoute } from './routes/web-app.js'
import type { BodyHashes } from './s3/body-hash.js'
import { S3Api } from './s3/s3-api.js'
import { S3Listener } from './s3/s3-listener.js'
import { CaptureTimeIndexer } from './thumbnails/capture-time-indexer.js'
import { CaptureTimes } from './thumbnails/capture-times.js'
import { decoderFilesIn } from './thumbnails/decoder-files.js'
import type { ThumbnailTable } from './thumbnails/picture-cache.js'
import { Thumbnails } from './thumbnails/thumbnails.js'
import { Timelines } from './thumbnails/timeline.js'
import { Certificates } from './tls/certificates.js'
import type { CertificateTable } from './tls/node-certificate.js'
import { BasicLogins } from './webdav/login.js'
import { davRoutes } from './webdav/routes.js'

export interface ApiServerComponents extends Services {
  /**
   * Table that caches image thumbnails.
   *
   * @default no thumbnails are generated
   */
  thumbnails?: ThumbnailTable
  /**
   * Returns whether the file with this CID was purged, in which case its thumbnail is not kept.
   *
   * @default nothing counts as purged
   */
  isPurged?: (cid: string) => Promise<boolean>
  /**
   * Notifies the server when all browser sessions have been revoked.
   *
   * @default no notifications
   */
  logins?: Pick<LoginRevoker, 'onEnded'>
  /**
   * Table that persists the node's TLS certificate.
   *
   * @default a new certificate is signed at each startup
   */
  tlsTable?: CertificateTable
  /**
   * Tracks when this node last had contact with a quorum.
   *
   * @default the node is assumed to always have a quorum
   */
  quorumContact?: QuorumFacts
  buckets: Buckets
  /**
   * Returns whether a bucket allows public access, based on a stale read.
   *
   * @default no bucket is public
   */
  isPublicBucket?: (name: string) => boolean
  /** Computes the hashes of large S3 objects. */
  hashes: BodyHashes
  /** Path locks, used by WebDAV. */
  pathLocks: Pick<PathLocks, 'lock' | 'refresh' | 'unlock' | 'on'>
  /** Adds a breakdown of what is using the space to a disk-full error. Never rejects. */
  explainFull?: ExplainFull
  /**
   * Records a trace span for each call.
   *
   * @default no spans are recorded
   */
  spans?: SpanRecorder
  userDelays?: Pick<UserDelays, 'observe'>
  log: Log
  metrics: Metrics
}

export interface ApiServerInit extends SendersInit {
  /** The bearer token that clients must send. */
  token: string
  /**
   * Address to listen on.
   *
   * @default '127.0.0.1'
   */
  host?: string
  /**
   * Port to listen on. 0 picks any free port.
   *
   * @default 4180
   */
  port?: number
  /**
   * Whether machines on the local network may also connect when `host` is a loopback address.
   *
   * @default false
   */
  lan?: boolean
  /**
   * Persists a change to `lan` for the next startup.
   *
   * @default the change is not persisted
   */
  saveLan?: (isOn: boolean) => Promise<void>
  /**
   * Separate listen address that serves only S3 clients.
   *
   * @default S3 clients use the API's port
   */
  s3Address?: { host: string; port: number } | undefined
  /**
   * Domains for virtual-hosted-style S3 addresses.
   *
   * @default none
   */
  s3Domains?: readonly string[]
  /**
   * Whether S3 accepts Signature Version 2.
   *
   * @default true
   */
  s3SignatureV2?: boolean
  /**
   * Additional listen address that uses TLS with this pre-shared key instead of a certificate. Its
   * clients still need a token.
   *
   * @default none
   */
  sharedKey?: { host: string; port: number; key: Uint8Array } | undefined
  /**
   * Other machines that may use `port` without TLS, as IP addresses, CIDR ranges or `private`.
   *
   * @default none
   */
  plainHttpFrom?: readonly string[]
  /** Other machines that may use `s3Address` without TLS, in the same format as `plainHttpFrom`. */
  s3PlainHttpFrom?: readonly string[]
  /** Host names of this machine in addition to loopback and `host`, without a port. */
  allowedHosts?: readonly string[]
  /**
   * Paths of the PEM files to use for TLS connections from other machines.
   *
   * @default the cluster's certificate authority signs a certificate
   */
  certificateFiles?: { certificate: string; key: string }
  /** Returns the node's name, which is included in its certificate. */
  name?: () => string
  /**
   * Directory that contains the built web app.
   *
   * @default none, and `/` shows a plain page
   */
  webDir?: string | undefined
  /**
   * Directory of image decoders that override the bundled ones.
   *
   * @default none
   */
  decodersDir?: string | undefined
  /**
   * Whether ffmpeg may read videos without a sandbox if there is none that works.
   *
   * @default false
   */
  allowsUnsandboxedFfmpeg?: boolean | undefined
  /**
   * Peer id of this node. If set, the capture times of the photos stored on this node are indexed
   * in the background.
   *
   * @default no indexing
   */
  indexesPhotosOf?: string | undefined
  /**
   * The program name and flags to show in CLI commands for this node.
   *
   * @default `dps-node`, without options
   */
  commandForm?: CommandForm | undefined
  /**
   * The OpenID Connect provider through which users may log in.
   *
   * @default none
   */
  openId?: OpenIdSettings | undefined
  /**
   * Limits on the stale reads that the node serves while it has no quorum.
   *
   * @default all reads are linearizable
   */
  staleReads?: StaleReadLimits & { isForS3: boolean; isForPrograms: boolean }
  /**
   * Origins of web pages that may call the API.
   *
   * @default none
   */
  allowedOrigins?: readonly string[]
  /**
   * Timeout of unary calls that don't set their own.
   *
   * @default 60_000, twice the default timeout of a lookup
   */
  unaryTimeoutMs?: number
  /**
   * Time within which a client must send its request headers.
   *
   * @default 10_000
   */
  headersTimeoutMs?: number
  /**
   * Time within which a client must send a request message. It doesn't apply to uploads.
   *
   * @default 60_000
   */
  requestTimeoutMs?: number
  /**
   * Time after which an idle connection is closed.
   *
   * @default 60_000
   */
  keepAliveTimeoutMs?: number
  /**
   * Maximum number of connections across all ports; see {@link Connections}.
   *
   * @default 512
   */
  connectionsMax?: number
  /**
   * Sizes of the memory pools for calls; see {@link MemoryBudget}.
   *
   * @default their shares of `node.memory`
   */
  memory?: PartSizes
  /**
   * Maximum size, in bytes, of a request message. It can only lower a method's own limit.
   *
   * @default only each method's own limit applies
   */
  requestBytesMax?: number
  /**
   * How long running calls may continue after the node starts shutting down, in milliseconds.
   *
   * @default 2_000
   */
  stopGraceMs?: number
}

/**
 * Marks a connection on which only share links are served. It is a property, because a request of
 * HTTP/2 sees its socket through a proxy.
 */
const LINKS_ONLY = Symbol('links only')
const isLinksOnly = (socket: object) => Reflect.get(socket, LINKS_ONLY) === true

const DEFAULT_PORT = 4180
/**
 * Maximum time to wait for the first TLS certificate. Without a quorum, obtaining one can take
 * arbitrarily long.
 */
const CERTIFICATE_WAIT_MS = 5_000

/**
 * The node's API server. It owns the listeners, routes, call runner and certificates, and manages
 * their lifecycle.
 */
export class ApiServer implements Part {
  readonly serviceId = 'gateway'
  readonly #log: Log
  readonly #host: string
  readonly #publicUrl: string | undefined
  readonly #webAddress: Services['webAddress']
  readonly #wantedPort: number
  readonly #stopGraceMs: number
  readonly #access: AccessControl
  readonly #sessions: BrowserSessions
  readonly #listener: ApiListener
  readonly #lan: LanSwitch
  readonly #isS3ForOthers: boolean
  readonly #s3: S3Listener | undefined
  readonly #sharedKey: ApiServerInit['sharedKey']
  readonly #sharedKeyListener: ApiListener | undefined
  readonly #recorder: CallRecorder
  readonly #runner: CallRunner
  readonly #budget: MemoryBudget
  readonly #allConnections: Connections
  readonly #unaryMethods: ReadonlyMap<string, ApiMethod>
  readonly #connectionInit: CallConnectionInit
  readonly #connections = new Set<CallConnection>()
  readonly #thumbnails: Thumbnails | undefined
  readonly #captureTimes: CaptureTimes | undefined
  readonly #indexer: CaptureTimeIndexer | undefined
  readonly #certificates: Certificates | undefined
  #isStopping = false
  #port: number | undefined

  constructor(components: ApiServerComponents, init: ApiServerInit) {
    this.#log = components.log.child({ component: 'gateway', service_id: this.serviceId })
    this.#host = init.host ?? '127.0.0.1'
    this.#wantedPort = init.port ?? DEFAULT_PORT
    this.#stopGraceMs = init.stopGraceMs ?? 2_000
    const { token, allowedHosts, allowedOrigins, publicUrl, trustedProxies = [] } = init
    this.#publicUrl = publicUrl
    this.#webAddress = components.webAddress
    const senders = new Senders(this.#log, init)
    const { sessions, people } = components
    this.#sessions = sessions
    const { clock = systemClock } = components
    const principals = new Principals({
      records: people,
      clock,
      onDevice: (id) => components.devices.heard(id),
    })
    const names = { host: this.#host, allowedHosts, allowedOrigins, publicUrl }
    const isOnLan = () => this.#lan.isOn
    this.#access = new AccessControl({ token, ...names, isOnLan, sessions, principals })
    this.#recorder = new CallRecorder(this.#log, components)
    const { quorumContact } = components
    const staleReads =
      quorumContact && init.staleReads && new StaleReads(quorumContact, init.staleReads)
    this.#budget = new MemoryBudget(init.memory)
    const connections = new Connections(init.connectionsMax)
    this.#allConnections = connections
    this.#runner = new CallRunner(
      this.#recorder,
      this.#budget,
      clock,
      components.explainFull,
      staleReads,
    )
    const endAllOf = (ended: Pick<ReadonlySet<Principal>, 'has'>) => {
      this.#runner.cancelCallsOf(ended, (principal) => principals.successorOf(principal))
      const revoked = { has: (one: Principal) => ended.has(one) && !principals.successorOf(one) }
      connections.closeForPrincipals(revoked, (principal) => this.#runner.isOutlived(principal))
    }
    components.logins?.onEnded(() => principals.endLogins())
    sessions.onChange(() => principals.check())
    principals.onEnded(endAllOf)
    const isRemovedKey = ({ credential }: Principal) =>
      credential?.kind === 's3Key' && people.isRevoked(credential)
    people.onChange(() => endAllOf({ has: isRemovedKey }))
    this.#connectionInit = {
      headersTimeoutMs: init.headersTimeoutMs ?? 10_000,
      keepAliveTimeoutMs: init.keepAliveTimeoutMs ?? 60_000,
      unaryTimeoutMs: init.unaryTimeoutMs ?? 60_000,
      requestTimeoutMs: init.requestTimeoutMs ?? 60_000,
      requestBytesMax: init.requestBytesMax ?? Number.POSITIVE_INFINITY,
    }
    const limits = new LoginLimits(systemClock)
    const appLogins = new AppLogins(systemClock)
    const methods = apiMethods(
      { ...components, limits, appLogins },
      {
        web: () => publicUrl ?? this.url,
        s3: () => publicUrl ?? this.#s3?.url ?? this.url,
        authorityHosts: () => this.#certificates?.authorityHosts() ?? [],
        remote: () => this.#remote(),
        setLan: (isOn, options) => this.#lan.set(isOn, options),
      },
    )
    this.#unaryMethods = new Map(
      methods.flatMap((method) =>
        method.isUnary ? [[`${method.desc.parent.typeName}/${method.desc.name}`, method]] : [],
      ),
    )
    const { namespace, disks, thumbnails: table, isPurged, buckets, s3Keys, hashes } = components
    if (table !== undefined && init.webDir !== undefined) {
      const decoders = decoderFilesIn(join(init.webDir, '..'), init.decodersDir)
      // The first disk holds the data directory, and therefore this table.
      const hasFreeSpace = async () => (await disks.list())[0]?.state !== 'full'
      const diskBytes = async () =>
        (await disks.list())[0]?.capacityBytes || Number.POSITIVE_INFINITY
      const pictures = { table, decoders, hasFreeSpace, diskBytes, isPurged }
      const captureTimes = new CaptureTimes(pictures)
      this.#captureTimes = captureTimes
      const onNoSandbox = (reason: string) =>
        this.#log.warn(
          `videos get no thumbnails from this node, because ffmpeg needs a sandbox and ${reason}; if you trust everybody who can upload, allow it to run without one: dps-node config set photos.unsandboxed_ffmpeg true`,
        )
      const ffmpeg = { allowsUnsandboxed: init.allowsUnsandboxedFfmpeg, onNoSandbox }
      this.#thumbnails = new Thumbnails({ ...pictures, ffmpeg })
      if (init.indexesPhotosOf !== undefined) {
        const indexing = { namespace, captureTimes, table, hasFreeSpace, log: this.#log }
        this.#indexer = new CaptureTimeIndexer({ ...indexing, peerId: init.indexesPhotosOf })
      }
    }
    const { authorities } = components
    const hosts = [this.#host, init.s3Address?.host ?? 'localhost']
    this.#isS3ForOthers = isReachableRemotely(hosts[1]!)
    if (authorities !== undefined) {
      this.#certificates = new Certificates(
        { authorities, table: components.tlsTable, clock, timers: systemTimers, log: this.#log },
        {
          files: init.certificateFiles,
          name: init.name ?? (() => ''),
          hosts: allowedHosts ?? [],
          domains: init.s3Domains ?? [],
          onChange: (context) => {
            this.#listener.setCertificate(context)
            this.#s3?.setCertificate(context)
          },
        },
      )
    }
    const transfer = new ByteTransfer(this.#recorder)
    const passwords = new LinkPasswords(limits)
    const paths = [...pathRoutes({ namespace, transfer }), syncRoute({ namespace, transfer })]
    const logins = new BasicLogins({ access: this.#access, principals, people, limits })
    const { editing, pathLocks: locks, quotas, policies, devices } = components
    const dav = { namespace, editing, locks, transfer, logins, quotas, policies }
    const thumbnails = thumbnailRoutes({
      namespace,
      thumbnails: this.#thumbnails,
      captureTimes: this.#captureTimes,
    })
    const timelines =
      this.#captureTimes &&
      new Timelines({ namespace, clock: systemClock, captureTimes: this.#captureTimes })
    const machine = hostname()
    const publicName = new URL(publicUrl ?? 'http://localhost').hostname
    const { isPublicBucket = () => false } = components
    const s3 = new S3Api(
      { buckets, transfer, hashes, s3Keys, people, limits, isPublicBucket, clock: systemClock },
      {
        allowsStaleReads: init.staleReads?.isForS3 ?? false,
        allowsSignatureV2: init.s3SignatureV2 ?? true,
        domains: init.s3Domains ?? [],
        ownNames: [
          'localhost',
          publicName,
          machine,
          `${machine}.local`,
          ...hosts,
          ...(allowedHosts ?? []),
        ],
      },
    )
    const guests = guestRoutes({
      principals,
      people,
      passwords,
      namespace,
      transfer,
      staleReads,
      sendPath: paths[0]!.handler,
      sendThumbnail: thumbnails[0]!.handler,
      timelines,
    })
    const serving = { access: this.#access, runner: this.#runner, senders, connections }
    const httpInit = { ...this.#connectionInit, isStaleForPrograms: init.staleReads?.isForPrograms }
    const forLinks = new HttpServer(
      { ...serving, routes: linksOnlyRoutes(guests, init.webDir) },
      httpInit,
    )
    const forAll = new HttpServer(
      {
        ...serving,
        routes: new Routes(
          [
            ...probeRoutes(components),
            commandFormRoute(init.commandForm),
            ...authorityRoutes(() => this.#certificates?.authority),
            ...sessionRoutes({ sessions, people, limits, passkeys: new Passkeys(systemClock) }),
            ...openIdRoutes({
              openId: init.openId && new OpenIdLogins(init.openId, systemClock),
              sessions,
              people,
            }),
            ...contentRoutes({
              files: components.files,
              namespace: components.namespace,
              transfer,
            }),
            ...ipfsRoutes(components.ipfs, transfer),
            ...adminRoutes(components.monitor),
            ...paths,
            ...guests,
            ...thumbnails,
            timelineRoute(timelines),
            captureTimeRoute({ namespace, captureTimes: this.#captureTimes }),
            ...uploadRoutes({ uploads: components.uploads, transfer }),
            ...davRoutes(dav),
            ...nextcloudRoutes({
              ...dav,
              people,
              devices,
              rollbacks: components.rollbacks,
              appLogins,
              sendThumbnail: thumbnails[0]!.handler,
            }),
            ...connectRoutes(methods, this.#connectionInit),
          ],
          webAppRoute(this.#access, init.webDir, init.commandForm),
          s3,
        ),
      },
      httpInit,
    )
    const listening = {
      ...this.#connectionInit,
      plainHttpFrom: [...trustedProxies, ...(init.plainHttpFrom ?? [])],
    }
    if (init.s3Address !== undefined) {
      const plainHttpFrom = [...trustedProxies, ...(init.s3PlainHttpFrom ?? [])]
      this.#s3 = new S3Listener(
        { ...serving, s3 },
        { ...listening, ...init.s3Address, plainHttpFrom },
      )
    }
    const httpFor = ({ socket }: HttpRequest) => (isLinksOnly(socket) ? forLinks : forAll)
    const handlers: ApiListenerHandlers = {
      connection: (socket) => connections.add(socket),
      request: (request, response) => httpFor(request).handle(request, response),
      checkContinue: (request, response) =>
        httpFor(request).handle(request, response, () =>
          (response as ServerResponse).writeContinue(),
        ),
      calls: (socket) => (isLinksOnly(socket) ? socket.destroy() : this.#connect(socket)),
    }
    const admits = (address: string) => this.#lan.admits(address)
    this.#listener = new ApiListener(handlers, { ...listening, admits })
    this.#lan = new LanSwitch(
      { listener: this.#listener, certificates: this.#certificates },
      { host: this.#host, isOn: init.lan ?? false, save: init.saveLan ?? (async () => {}) },
    )
    this.#sharedKey = init.sharedKey
    if (init.sharedKey !== undefined) {
      this.#sharedKeyListener = new ApiListener(handlers, { ...listening, plainHttpFrom: [] })
      this.#sharedKeyListener.setSharedKey(init.sharedKey.key)
    }
  }

  /**
   * Starts listening on all configured addresses, and starts certificate renewal and photo indexing
   * if they are needed.
   *
   * @throws FAILED_PRECONDITION if an address is already in use
   */
  async start(): Promise<void> {
    await this.#s3?.start()
    if (this.#sharedKey !== undefined) {
      await this.#sharedKeyListener?.listen(this.#sharedKey.host, this.#sharedKey.port)
    }
    this.#port = await this.#listener.listen(this.#lan.host, this.#wantedPort)
    // Logged as `debug`, because the start command prints the address on stdout.
    this.#log.debug({ url: this.url }, 'the API is listening')
    if (this.#lan.isOpen || this.#isS3ForOthers) this.#certificates?.start()
    await this.#indexer?.start()
  }

  /**
   * Stops the server. Running calls are cancelled with UNAVAILABLE and get a grace period before
   * their connections are closed.
   */
  async stop(): Promise<void> {
    const hint = 'try again when the node is back; progress so far is kept'
    this.#isStopping = true
    this.#runner.stop(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING', hint }),
    )
    for (const connection of this.#connections) connection.close()
    await this.#lan.stop()
    await Promise.all([
      this.#listener.close(this.#stopGraceMs),
      this.#sharedKeyListener?.close(this.#stopGraceMs),
      this.#s3?.stop(this.#stopGraceMs),
    ])
    await this.#certificates?.stop()
    await this.#indexer?.stop()
    await this.#thumbnails?.stop()
    await this.#captureTimes?.stop()
  }

  /** The port that the server is listening on, or the requested port if it has not started yet. */
  get port(): number {
    return this.#port ?? this.#wantedPort
  }

  /** The URL for clients on this machine, such as `http://127.0.0.1:4180`. */
  get url(): string {
    return urlOf(this.#host, this.port)
  }

  /**
   * Creates a single-use URL that opens the web app logged in as the owner. The URL must not be
   * logged.
   */
  createLogin(): string {
    return loginUrl(this.#publicUrl ?? this.url, this.#sessions.createLogin().code)
  }

  /**
   * Returns the address at which other machines can open the drive, or undefined if they can't
   * connect. Waits up to a few seconds for the first certificate.
   */
  async addressForOthers(): Promise<DriveAddress | undefined> {
    if (!this.#lan.isOpen) return undefined
    const ready = async (signal: AbortSignal) => await this.#certificates?.ready({ signal })
    // Ignore the error, because the reason has already been logged.
    await withDeadline(CERTIFICATE_WAIT_MS, 'the certificate', ready).catch(() => {})
    return this.#remote()
  }

  #remote(): DriveAddress | undefined {
    const { isOn: isLan, isOpen, host } = this.#lan
    const url = this.#publicUrl
    if (url !== undefined) return { url, ca: '', otherUrls: [], isPublicUrl: true, isLan }
    const only = host === '0.0.0.0' || host === '::' ? undefined : host
    const address = isOpen ? this.#certificates?.address(this.port, only) : undefined
    if (address !== undefined) return { ...address, isPublicUrl: false, isLan }
    const web = this.#webAddress.status()
    return web?.allowsLogin
      ? { url: web.url, ca: '', otherUrls: [], isPublicUrl: true, isLan }
      : undefined
  }

  /**
   * Serves a tunneled connection. See {@link ApiListener.accept}.
   *
   * @param options.allowsLogin if false, only share links are served on it
   */
  accept(socket: Duplex, from: string, { allowsLogin }: { allowsLogin: boolean }): void {
    Reflect.set(socket, LINKS_ONLY, !allowsLogin)
    this.#listener.accept(socket, from)
  }

  /** Serves a multiplexed connection from our own client until either side closes it. */
  #connect(socket: Socket): void {
    const counted = this.#allConnections.of(socket)
    const from = unmapped(socket.remoteAddress)
    const connection = new CallConnection(
      socket,
      {
        methods: this.#unaryMethods,
        runner: this.#runner,
        budget: this.#budget,
        recorder: this.#recorder,
        authenticate: (token) => {
          const principal = this.#access.principalOfToken(token)
          if (counted !== undefined) assign(counted, principal, from)
          return principal
        },
      },
      this.#connectionInit,
    )
    this.#connections.add(connection)
    socket.once('close', () => this.#connections.delete(connection))
    if (this.#isStopping) connection.close()
  }
}
