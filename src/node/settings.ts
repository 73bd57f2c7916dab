/** The validated settings that a node runs with. */

import type { ChildProcess } from 'node:child_process'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import { type CommandForm, HIDDEN } from '../base/index.js'
import type { KeptScratch } from '../localfs/index.js'
import type { LogLevel } from '../observability/index.js'
import type { PinProcessSettings } from '../store/index.js'

export type Mode = 'local_only' | 'cluster_only' | 'hybrid' | 'cloud'

/** The complete configuration of a node. Sizes are in bytes, and durations are in milliseconds. */
export interface NodeSettings {
  /** Absolute path of the data directory. */
  dataDir: string
  /** Version of this program, sent to peers and clients. */
  version: string
  /** Folder that contains the built web app, which ships with the package. */
  webDir?: string
  /**
   * If true, the node runs without libp2p: only the API listens, and nothing is announced. Set by
   * commands that run without a node.
   */
  offline: boolean
  /**
   * Rebuilds corrupt chunk volumes, the chunk index and `meta/` at startup. Set by
   * `verify --repair`.
   */
  repair: boolean
  /**
   * Accepts that the files on the missing disks of a pool are permanently lost. Set by
   * `verify --repair --force`.
   */
  acceptsLoss?: boolean
  /**
   * Suppresses log lines about corrupt chunks, because the command reports them itself. Set by
   * `verify`.
   */
  reportsDamage?: boolean
  /**
   * Suppresses warnings about unreachable bootstrap peers, because the command reports them itself.
   * Set by `start` on a terminal.
   */
  reportsPeers?: boolean
  /**
   * Holds back notifications, because the node runs only for the steps of a recovery. Set by
   * `recover`.
   */
  isRecovering?: boolean
  /** The pack tables that `recover` has read from a vault before it started this node. */
  vaultTables?: KeptScratch
  /**
   * How the user invoked the program, so that the web app can show commands in the same form. Set
   * by `start`.
   */
  commandForm?: CommandForm
  /**
   * Persists a changed setting, such as `api.lan`. Set by `start`. Without it, a change lasts only
   * until the node stops.
   */
  save?: (key: string, value: unknown) => Promise<void>
  /**
   * Spawns a process for a protected disk, either its member or its pin store. Set by `start`.
   * Without it, protected disks don't run.
   */
  spawnDiskMember?: (settings: NodeSettings | PinProcessSettings) => ChildProcess
  /**
   * Set only for a disk member: the peer id and data directory of its host, and the folder of its
   * disk.
   */
  diskOf?: { machine: string; diskPath: string; hostDir: string }
  /** Settings that must never appear in a report, as `section.property`. */
  secrets: readonly string[]
  /**
   * General node settings. `isHostName` is true if no name was configured; see {@link nodeNameOf}.
   * If `memoryBytes` is 0, the memory budget is chosen automatically.
   */
  node: { name: string; isHostName?: boolean; zone: string; mode: Mode; memoryBytes: number }
  /**
   * Photo settings. `decoders` is a folder whose libraries replace the bundled ones, or an empty
   * string. `unsandboxedFfmpeg` lets ffmpeg run where no sandbox works.
   */
  photos: { decoders: string; unsandboxedFfmpeg: boolean }
  network: {
    /**
     * Multiaddrs to listen on, such as `/ip4/0.0.0.0/tcp/4101`. `announce` and `bootstrap` use the
     * same format.
     */
    listen: string[]
    /**
     * True if `listen` was not configured. The node then also listens on IPv6 for the local
     * network.
     */
    isDefaultListen?: boolean
    announce: string[]
    bootstrap: string[]
    mdns: boolean
    upnp: boolean
    maxConnections: number
    maxPendingInbound: number
    /** HOST:PORT on which a relay listens for browsers, or empty for port 443. */
    relayWebListen: string
    /** Maximum number of new connections per second from one address. */
    inboundPerSecond: number
    dialTimeoutMs: number
  }
  api: {
    /** Address of the API as HOST:PORT. Port 0 picks a free port. */
    listen: string
    /** Whether machines on the local network may also connect to the port in `listen`. */
    lan: boolean
    /** URL at which users reach the node, without a path. Empty if not configured. */
    publicUrl: string
    /** Trusted reverse proxies, as IP addresses, CIDR ranges or `private`. */
    trustedProxies: string[]
    /** Other machines that may connect without TLS, in the same format as `trustedProxies`. */
    plainHttpFrom: string[]
    allowedHosts: string[]
    /**
     * Path of the TLS certificate in PEM format; `key` is the path of its private key. If empty,
     * the cluster signs a certificate.
     */
    certificate: string
    key: string
    /** HOST:PORT on which to listen for clients that use the shared key. Empty to disable. */
    sharedKeyListen: string
    /** The shared key, as 64 hexadecimal digits. */
    sharedKey: string
    allowedOrigins: string[]
    /** Whether programs, which can't see a warning, may read without a quorum. */
    staleReads: boolean
    /** How long a node without a quorum keeps serving reads to users, tokens and S3 keys. */
    staleReadsMs: number
    /** How long a node without a quorum keeps serving reads to guests with a link. */
    guestStaleReadsMs: number
  }
  s3: {
    /** HOST:PORT of a separate listener for S3 clients. If empty, they use the API port. */
    listen: string
    /** Domains for virtual-hosted-style bucket addresses. */
    domains: readonly string[]
    signatureV2: boolean
    staleReads: boolean
    /**
     * Other machines that may connect to `listen` without TLS, as IP addresses, CIDR ranges or
     * `private`.
     */
    plainHttpFrom: string[]
    /**
     * Access key that is valid for all buckets on this node. Disabled if both it and `secretKey`
     * are empty.
     */
    accessKey: string
    secretKey: string
    /** Buckets that are created at every startup if they don't exist. */
    buckets: string[]
  }
  ipfs: {
    /** Whether IPFS blocks are served on the API port. */
    gateway: boolean
    /** Whether IPFS blocks are served over Bitswap on the peer port. */
    bitswap: boolean
    /** Multiaddrs of the bootstrap peers for the IPFS DHT. If empty, nothing is announced there. */
    announceThrough: string[]
  }
  /**
   * The OpenID Connect provider through which users may log in. `issuer` is its URL, or empty to
   * disable it.
   */
  openid: { issuer: string; clientId: string; clientSecret: string; claim: string }
  store: {
    /** Maximum size of the store. If 0, it is limited only by the disk. */
    capacityBytes: number
    /** Space to keep free on the disk. If -1, it is derived from the size of the disk. */
    reserveBytes: number
    /** Maximum size of the cache. If 0, it is a tenth of the disk. */
    cacheMaxBytes: number
  }
  provide: { strategy: 'roots' | 'all' | 'none'; intervalMs: number }
  exchange: {
    /** Ids of the peers that may store chunks on this node and request replication. */
    allow: string[]
    /** Maximum total size, in bytes, of the copies kept for each of them. 0 means no limit. */
    quotaBytes: number
    /** Ids of the other peers that are offered copies of this node's publications. */
    friends: string[]
    /** Grace period, in milliseconds, before a lost copy of a publication is replaced. */
    repairAfterMs: number
    /** Maximum upload rate to all peers combined, in bytes per second. 0 means no limit. */
    uploadLimitBytes: number
  }
  raft: {
    /**
     * Base election timeout. A new leader is elected after one to two times this duration without a
     * message from the current leader.
     */
    electionTimeoutMs: number
    heartbeatMs: number
  }
  cluster: {
    /** Token with which a new node joins a cluster automatically. Empty if not configured. */
    join: string
    suspectAfterMs: number
    offlineAfterMs: number
    replaceAfterMs: number
    /** How long a node may be offline before its copies are re-replicated to other nodes. */
    repairAfterMs: number
  }
  /** Garbage collection settings. If `intervalMs` is 0, garbage is collected only on demand. */
  gc: { intervalMs: number }
  /**
   * Scrubbing settings. Every stored chunk is read once per `periodMs`, or only on demand if that
   * is 0.
   */
  scrub: { periodMs: number }
  /**
   * History settings. `intervalMs` is the interval between automatic seals. If it is 0, history
   * blocks are sealed only on demand.
   */
  history: { intervalMs: number }
  /**
   * Addresses to which alerts are sent, each empty if not configured. The webhook and mail server
   * addresses may contain secrets.
   */
  alerts: { webhook: string; mail: string; mailSender: string; mailServer: string }
  log: {
    level: LogLevel
    format: 'pretty' | 'json'
    /** URL of an OpenTelemetry collector. Empty to disable tracing. */
    traces: string
  }
}

/**
 * Splits HOST:PORT and strips the brackets from an IPv6 address. Returns undefined if the value is
 * malformed.
 */
export function splitHostPort(value: string): { host: string; port: number } | undefined {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^:[\]\s/]+)):(\d{1,5})$/.exec(value)
  if (match === null) return undefined
  const host = match[1] ?? match[2]!
  const port = Number(match[3])
  if (port > 65_535) return undefined
  if (match[1] === undefined ? !isHost(host) : isIP(host) !== 6) return undefined
  return { host, port }
}

/** Checks whether a value is an IP address or a valid DNS name, without a port. */
export function isHost(value: string): boolean {
  if (/^[\d.]+$/.test(value)) return isIP(value) === 4
  return (
    isIP(value) !== 0 ||
    /^(?=.{1,253}$)([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)(\.[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*\.?$/.test(
      value,
    )
  )
}

/** Checks whether a value is a valid `http:` or `https:` URL. */
export function isHttpUrl(value: string): boolean {
  return /^https?:$/.test(URL.parse(value)?.protocol ?? '')
}

/** Checks whether a value looks like a single email address, without a display name. */
export function isMailAddress(value: string): boolean {
  return /^[^\s@<>,;:"]+@[^\s@<>,;:"]+$/.test(value)
}

/** Checks whether a value is an `smtp://` or `smtps://` URL without a path, query or fragment. */
export function isMailServer(value: string): boolean {
  // An unescaped `/`, `?` or `#` in the password would cause part of it to be parsed as the host.
  return /^smtps?:\/\/[^/?#]+\/?$/.test(value) && URL.canParse(value)
}

/** Returns a copy of the settings with all secrets masked, for use in reports. */
export function withoutSecretSettings(settings: NodeSettings): unknown {
  const { secrets, save: _save, spawnDiskMember: _spawn, vaultTables: _tables, ...rest } = settings
  const copy = structuredClone(rest) as unknown as Record<string, Record<string, unknown>>
  for (const secret of secrets) {
    const [section, property] = secret.split('.') as [string, string]
    copy[section]![property] &&= HIDDEN
  }
  return copy
}

/**
 * Returns the default name of a node: the host name up to its first dot, reduced to at most 63
 * letters, digits, `_` and `-`.
 */
export function hostNameAsName(): string {
  const name = (hostname().split('.')[0] ?? '').replace(/[^A-Za-z0-9_-]+/g, '-').slice(0, 63)
  return name.replace(/^[-_]+/, '') || 'node'
}

/**
 * Returns the current name of the node. The default name follows the host name, which can change
 * while the node is running.
 */
export function nodeNameOf({ node }: Pick<NodeSettings, 'node'>): string {
  return node.isHostName ? hostNameAsName() : node.name
}
