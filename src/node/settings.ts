/** The settings that a node runs with, already validated. */
import type { ChildProcess } from 'node:child_process'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import { type CommandForm, HIDDEN } from '../base/index.js'
import type { LogLevel } from '../observability/index.js'

export type Mode = 'local_only' | 'cluster_only' | 'hybrid' | 'cloud'

/** Sizes are bytes, durations milliseconds. */
export interface NodeSettings {
  /** Absolute path of the data directory. */
  dataDir: string
  /** Version of this program, sent to peers and clients. */
  version: string
  /** Folder of the built web app. It is part of the package. */
  webDir?: string
  /**
   * True without libp2p: only the API listens, and nothing is announced. Set by commands that run
   * without a node.
   */
  offline: boolean
  /** Rebuilds damaged volumes of chunks, their index and `meta/` at the start. Set by `verify --repair`. */
  repair: boolean
  /** Accepts that the files on the missing disks of a pool are gone for good. Set by `verify --repair --force`. */
  acceptsLoss?: boolean
  /** True when the command itself reports damaged chunks, so the log doesn't. Set by `verify`. */
  reportsDamage?: boolean
  /** How the user has called the program. The web app shows commands in this form. Set by `start`. */
  commandForm?: CommandForm
  /** Makes a setting last, like `api.lan`. Set by `start`. Without it, a change ends with the node. */
  save?: (key: string, value: unknown) => Promise<void>
  /** Starts the process of a protected disk with these settings. Set by `start`. Without it, such disks don't run. */
  spawnDiskMember?: (settings: NodeSettings) => ChildProcess
  /** Set for the member of one disk: its host's peer id and data directory, and the disk's folder. */
  diskOf?: { machine: string; diskPath: string; hostDir: string }
  /** The settings that no report may contain, as `section.property`. */
  secrets: readonly string[]
  /** With `isHostName`, no name was chosen: see {@link nodeNameOf}. `memoryBytes` 0: automatic. */
  node: { name: string; isHostName?: boolean; zone: string; mode: Mode; memoryBytes: number }
  /** `decoders`: a folder whose libraries replace those of the package, or ''. */
  photos: { decoders: string }
  network: {
    /** Multiaddrs, like `/ip4/0.0.0.0/tcp/4101`. So are `announce` and `bootstrap`. */
    listen: string[]
    /** True if nobody has set `listen`. The node then also listens on IPv6, for the local network. */
    isDefaultListen?: boolean
    announce: string[]
    bootstrap: string[]
    mdns: boolean
    upnp: boolean
    maxConnections: number
    maxPendingInbound: number
    /** New connections per second from one address. */
    inboundPerSecond: number
    dialTimeoutMs: number
  }
  api: {
    /** HOST:PORT; port 0 takes a free one. */
    listen: string
    /** Whether the local network may use the port of `listen` too. */
    lan: boolean
    /** The address of the node for its users, without a path. Empty: none. */
    publicUrl: string
    /** IP addresses, CIDR ranges or `private`. */
    trustedProxies: string[]
    /** Other machines that need no TLS, in the same form. */
    plainHttpFrom: string[]
    allowedHosts: string[]
    /** Paths of PEM files. Empty: the cluster signs a certificate. */
    certificate: string
    key: string
    /** HOST:PORT for clients with the shared key. Empty: none. */
    sharedKeyListen: string
    /** 64 hexadecimal digits. */
    sharedKey: string
    allowedOrigins: string[]
    /** For how long a node without a quorum serves users, tokens and S3 keys. */
    staleReadsMs: number
    /** For how long it serves guests with a link. */
    guestStaleReadsMs: number
  }
  s3: {
    /** HOST:PORT for S3 clients only. Empty: they use the port of the API. */
    listen: string
    /** Domains of virtual-hosted addresses. */
    domains: readonly string[]
    signatureV2: boolean
    staleReads: boolean
    /** Other machines that may use `listen` without TLS: IP addresses, CIDR ranges or `private`. */
    plainHttpFrom: string[]
    /** A key for all buckets that works on this node. Both empty: none. */
    accessKey: string
    secretKey: string
    /** Created at each start if they are missing. */
    buckets: string[]
  }
  ipfs: {
    /** Whether the port of the API answers requests for IPFS blocks. */
    gateway: boolean
    /** Whether the port for peers does. */
    bitswap: boolean
    /** Multiaddrs of the first peers in the DHT of IPFS. Empty: nothing is announced there. */
    announceThrough: string[]
  }
  /** The server at which people may log in with their account there. `issuer` is its address. Empty: none. */
  openid: { issuer: string; clientId: string; clientSecret: string; claim: string }
  store: {
    /** 0: limited only by the disk. */
    capacityBytes: number
    /** -1: by the size of the disk. */
    reserveBytes: number
    /** 0: a tenth of the disk. */
    cacheMaxBytes: number
  }
  provide: { strategy: 'roots' | 'all' | 'none'; intervalMs: number }
  exchange: {
    /** Ids of peers that may store chunks here and ask for replication. */
    allow: string[]
    /** Bytes per second to all peers together; 0: no limit. */
    uploadLimitBytes: number
  }
  raft: {
    /**
     * A new leader is elected after one to two times this long without a message from the old
     * one.
     */
    electionTimeoutMs: number
    heartbeatMs: number
  }
  cluster: {
    /** A token with which a new node joins. Empty: none. */
    join: string
    suspectAfterMs: number
    offlineAfterMs: number
    replaceAfterMs: number
    /** The copies on a node that is offline for this long are made again on others. */
    repairAfterMs: number
  }
  /** With intervalMs 0, garbage is collected only on demand. */
  gc: { intervalMs: number }
  /** The time in which each stored chunk is read once. 0: only on demand. */
  scrub: { periodMs: number }
  /** With intervalMs 0, blocks are made only on demand. */
  history: { intervalMs: number }
  /** The addresses that alerts are sent to. Empty: none. Those of the webhook and of the mail server may contain a secret. */
  alerts: { webhook: string; mail: string; mailSender: string; mailServer: string }
  log: {
    level: LogLevel
    format: 'pretty' | 'json'
    /** The address of an OpenTelemetry collector. Empty: none. */
    traces: string
  }
}

/**
 * Splits HOST:PORT and removes the brackets of an IPv6 address. Undefined when the text is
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

/** Whether the text is an IP address or a valid DNS name, without a port. */
export function isHost(value: string): boolean {
  if (/^[\d.]+$/.test(value)) return isIP(value) === 4
  return (
    isIP(value) !== 0 ||
    /^(?=.{1,253}$)([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)(\.[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*\.?$/.test(
      value,
    )
  )
}

export function isHttpUrl(value: string): boolean {
  return /^https?:$/.test(URL.parse(value)?.protocol ?? '')
}

export function isMailAddress(value: string): boolean {
  return /^[^\s@<>,;:"]+@[^\s@<>,;:"]+$/.test(value)
}

export function isMailServer(value: string): boolean {
  // These characters in a password would make a part of it the host.
  return /^smtps?:\/\/[^/?#]+\/?$/.test(value) && URL.canParse(value)
}

/** A copy of the settings for a report. */
export function withoutSecretSettings(settings: NodeSettings): unknown {
  const { secrets, save: _save, spawnDiskMember: _spawn, ...rest } = settings
  const copy = structuredClone(rest) as unknown as Record<string, Record<string, unknown>>
  for (const secret of secrets) {
    const [section, property] = secret.split('.') as [string, string]
    copy[section]![property] &&= HIDDEN
  }
  return copy
}

/** The default name of a node: the host name up to its first dot, as at most 63 letters, digits, `_` and `-`. */
export function hostNameAsName(): string {
  const name = (hostname().split('.')[0] ?? '').replace(/[^A-Za-z0-9_-]+/g, '-').slice(0, 63)
  return name.replace(/^[-_]+/, '') || 'node'
}

/** The name of the node now. The machine can get another name while the node runs. */
export function nodeNameOf({ node }: Pick<NodeSettings, 'node'>): string {
  return node.isHostName ? hostNameAsName() : node.name
}
