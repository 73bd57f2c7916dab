/**
 * The table of all settings, with each one's key, description, default and accepted values.
 *
 * This table is the single source of truth. `config.ts` derives parsing, validation, environment
 * variable names, the commented `config.toml`, `config show` and docs/reference/settings.md from
 * it, and command-line flags take their defaults and validation from it too.
 *
 * The table mirrors the structure of {@link Settings}, and its type is derived from that interface.
 * The compiler therefore rejects a required property that has no row, and a row whose default or
 * shape has the wrong type.
 *
 * Each setting has two names. The property is used in code and includes the unit, like
 * `dialTimeoutMs`. The key is what users type, like `network.dial_timeout`; it must have the form
 * `section.name`, and must stay stable because existing files and environments use it.
 *
 * The `doc` strings are written for users. The order of the rows is their order in `config.toml`,
 * so the settings of a section must stay together.
 */

import { HOUR_MS, MEMORY_BYTES_MIN, MINUTE_MS } from '../base/index.js'
import type { NodeSettings } from '../node/index.js'
import {
  boolean,
  choice,
  duration,
  integer,
  list,
  peerAddress,
  type Shape,
  size,
  text,
} from './shapes.js'

/**
 * All settings of a node and its commands, as returned by `loadSettings`. Sizes are in bytes and
 * durations in milliseconds. docs/reference/settings.md describes each setting under its key, such
 * as `publish.chunk_size`.
 */
export interface Settings extends NodeSettings {
  /** Defaults for the `publish` command. */
  publish: {
    /**
     * Chunk size in bytes. 0 means automatic, in which case the size grows with the offset in the
     * file.
     */
    chunkSizeBytes: number
    /**
     * Whether files are split at fixed offsets or at content-defined boundaries. The choice affects
     * the CID.
     */
    chunker: 'fixed' | 'fastcdc'
    /** Number of copies to create on other peers. */
    replicate: number
    /** How long published files stay pinned, in milliseconds. 0 means forever. */
    ttlMs: number
    pin: boolean
    /** Whether to store on the node even if it is stopped, remote or closed to other peers. */
    store: boolean
  }
  /**
   * Defaults for the commands that read content. They fail if no peer responds for `timeoutMs`, and
   * don't fetch folders with more than `maxEntries` entries. `ipfsGateways` lists origins such as
   * `https://ipfs.example.org`.
   */
  get: { timeoutMs: number; maxEntries: number; ipfsGateways: string[] }
  /** Whether commands print JSON, and whether they show progress bars on a terminal. */
  output: { json: boolean; progress: boolean }
}

export type SectionName = Exclude<
  keyof Settings,
  | 'dataDir'
  | 'save'
  | 'spawnDiskMember'
  | 'diskOf'
  | 'secrets'
  | 'version'
  | 'webDir'
  | 'offline'
  | 'repair'
  | 'acceptsLoss'
  | 'reportsDamage'
  | 'reportsPeers'
  | 'isRecovering'
  | 'vaultTables'
  | 'commandForm'
>

/**
 * The definition of one setting. `key` is its name in `config.toml` and in commands, such as
 * `network.max_connections`.
 */
export interface Setting<T = unknown> {
  key: string
  /** The user-facing description, shown in `config.toml` and docs/reference/settings.md. */
  doc: string
  /** The default value. */
  fallback: T
  shape: Shape<T>
}

type Table = { [S in SectionName]: { [P in keyof Settings[S]]: Setting<Settings[S][P]> } }

// JavaScript timers can't exceed 2^31 - 1 milliseconds, which is just under 25 days.
const INTERVAL_MS_MAX = 24 * 24 * HOUR_MS

const TABLE: Table = {
  node: {
    name: {
      key: 'node.name',
      doc: 'Name of this node. Commands accept it in place of the peer id.',
      fallback: '',
      shape: text.name(
        'up to 63 letters, digits, "-", "_" and "."; if empty, the host name is used',
      ),
    },
    zone: {
      key: 'node.zone',
      doc: 'Failure zone of this node, such as a rack, building or site. Copies are spread across zones.',
      fallback: '',
      shape: text.name('up to 63 letters, digits, "-", "_" and ".", or empty for no zone'),
    },
    mode: {
      key: 'node.mode',
      doc: 'Who can find the data stored on this node. local_only: nobody, because networking is disabled. cluster_only: only cluster members. hybrid and cloud: anyone who knows the CID of a public file. In cloud mode, the node also detects its public address, and does not discover peers on the local network.',
      fallback: 'hybrid',
      shape: choice(['local_only', 'cluster_only', 'hybrid', 'cloud']),
    },
    memoryBytes: {
      key: 'node.memory',
      doc: 'Memory budget, which determines the size of caches and buffers and the number of concurrent requests. The node shares it with its protected disks. An explicit size also limits the JavaScript heap. auto uses half of the machine’s memory, capped at 1536MiB for the node and for each protected disk, and at the limit of the container or service.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: MEMORY_BYTES_MIN }),
    },
  },
  network: {
    listen: {
      key: 'network.listen',
      doc: 'Addresses to listen on for peers. Port 0 picks a free port. If this is not set, cluster members and the local network can also connect over IPv6 (except in cloud mode). Add an address like /ip4/0.0.0.0/udp/4101/quic-v1 to enable QUIC.',
      fallback: ['/ip4/0.0.0.0/tcp/4101'],
      shape: list(text.multiaddr('/ip4/0.0.0.0/tcp/4101')),
    },
    announce: {
      key: 'network.announce',
      doc: 'Addresses to advertise to peers instead of the listen addresses, for example behind NAT or in a container. If one of them is public, the private listen addresses are advertised too.',
      fallback: [],
      shape: list(text.multiaddr('/dns4/node1.example.org/tcp/4101')),
    },
    bootstrap: {
      key: 'network.bootstrap',
      doc: 'Peers to connect to in order to join the swarm. The node keeps retrying them indefinitely.',
      fallback: [],
      shape: list(peerAddress(4101)),
    },
    mdns: {
      key: 'network.mdns',
      doc: 'Discover peers on the local network using multicast DNS.',
      fallback: true,
      shape: boolean,
    },
    upnp: {
      key: 'network.upnp',
      doc: 'In cloud mode, use UPnP to ask the router to forward this node’s ports. Ignored if network.announce is set.',
      fallback: true,
      shape: boolean,
    },
    maxConnections: {
      key: 'network.max_connections',
      doc: 'Maximum number of connections. When it is exceeded, the least useful connection is closed. Cluster members can always connect.',
      fallback: 300,
      shape: integer(1, 100_000),
    },
    maxPendingInbound: {
      key: 'network.max_pending_inbound',
      doc: 'Maximum number of incoming connections that have not completed their handshake. When it is exceeded, the oldest one from the address with the most pending connections is closed.',
      fallback: 30,
      shape: integer(1, 10_000),
    },
    inboundPerSecond: {
      key: 'network.inbound_per_second',
      doc: 'Maximum number of new incoming connections per second from one address. Additional connections are rejected.',
      fallback: 20,
      shape: integer(1, 10_000),
    },
    relayWebListen: {
      key: 'network.relay_web_listen',
      doc: 'HOST:PORT on which a relay listens for browsers, once a household uses a name that it was allowed. Port 443 of that name must lead here. If empty, it is port 443 of all addresses.',
      fallback: '',
      shape: text.hostPortOrNone,
    },
    dialTimeoutMs: {
      key: 'network.dial_timeout',
      doc: 'Timeout for connecting to a peer, and for the handshake of an incoming connection.',
      fallback: 10_000,
      shape: duration({ minMs: 100, maxMs: 10 * MINUTE_MS }),
    },
  },
  api: {
    listen: {
      key: 'api.listen',
      doc: 'HOST:PORT that the API listens on. Port 0 picks a free port. 0.0.0.0 accepts connections from any network, which require TLS and a login. A device uses only the port, on 127.0.0.1, and by default picks one once.',
      fallback: '127.0.0.1:4180',
      shape: text.hostPort,
    },
    lan: {
      key: 'api.lan',
      doc: 'Allow machines on the local network to connect to the port in api.listen, with TLS and a login. `--lan` and the web app change this setting.',
      fallback: false,
      shape: boolean,
    },
    publicUrl: {
      key: 'api.public_url',
      doc: 'Public URL at which users and programs reach this node, for example through a reverse proxy. It is used in links, logins and S3 endpoints, and in the share links of members that have none. Leave empty if there is none.',
      fallback: '',
      shape: text.publicUrl,
    },
    trustedProxies: {
      key: 'api.trusted_proxies',
      doc: 'Reverse proxies whose X-Forwarded-For and X-Forwarded-Proto headers are trusted, including on the S3 port. They may connect without TLS.',
      fallback: [],
      shape: list(text.network),
    },
    plainHttpFrom: {
      key: 'api.plain_http_from',
      doc: 'Trusted networks that may connect to the API port without TLS. Passwords, tokens and files are then sent over them unencrypted.',
      fallback: [],
      shape: list(text.network),
    },
    allowedHosts: {
      key: 'api.allowed_hosts',
      doc: 'Host names at which the API may be accessed, in addition to loopback addresses.',
      fallback: [],
      shape: list(text.host),
    },
    certificate: {
      key: 'api.certificate',
      doc: 'PEM file with the TLS certificate presented to other machines, followed by its chain. If empty, the cluster signs a certificate itself.',
      fallback: '',
      shape: text.path,
    },
    key: {
      key: 'api.key',
      doc: 'PEM file with the private key for api.certificate.',
      fallback: '',
      shape: text.path,
    },
    sharedKeyListen: {
      key: 'api.shared_key_listen',
      doc: 'HOST:PORT to listen on for programs on other machines that know api.shared_key. They need a token, but no certificate. Browsers can’t use it. Leave empty to disable.',
      fallback: '',
      shape: text.hostPortOrNone,
    },
    sharedKey: {
      key: 'api.shared_key',
      doc: 'Pre-shared key for TLS without certificates: 64 hexadecimal digits, for example from `openssl rand -hex 32`.',
      fallback: '',
      shape: text.key,
    },
    staleReads: {
      key: 'api.stale_reads',
      doc: 'When there is no quorum, let WebDAV clients, HTTP downloads, mounts and `get --force` read from this node’s replica, which may be out of date. If false, they get an error. A mount reads this setting when it starts.',
      fallback: false,
      shape: boolean,
    },
    staleReadsMs: {
      key: 'api.stale_reads_for',
      doc: 'How long a node without a quorum continues to serve reads to users, tokens and S3 keys. During this time it can’t learn of revoked permissions. The node’s owner can always read.',
      fallback: 24 * HOUR_MS,
      shape: duration({ word: 'off', minMs: MINUTE_MS }),
    },
    guestStaleReadsMs: {
      key: 'api.guest_stale_reads_for',
      doc: 'How long a node without a quorum continues to serve reads to guests with a link. Capped at api.stale_reads_for.',
      fallback: HOUR_MS,
      shape: duration({ word: 'off', minMs: MINUTE_MS }),
    },
    allowedOrigins: {
      key: 'api.allowed_origins',
      doc: 'Origins of web pages that are allowed to call the API. If empty, no other origins are allowed.',
      fallback: [],
      shape: list(text.origin),
    },
  },
  photos: {
    decoders: {
      key: 'photos.decoders',
      doc: 'Folder containing your own builds of the image decoders. If empty, the bundled decoders are used.',
      fallback: '',
      shape: text.path,
    },
    unsandboxedFfmpeg: {
      key: 'photos.unsandboxed_ffmpeg',
      doc: 'Run ffmpeg for video thumbnails even if it cannot be sandboxed with bubblewrap. Anybody who can upload a video could then use a bug in ffmpeg to take over the node.',
      fallback: false,
      shape: boolean,
    },
  },
  openid: {
    issuer: {
      key: 'openid.issuer',
      doc: 'URL of the OpenID Connect provider that users can log in to the web app with. Leave empty to disable.',
      fallback: '',
      shape: text.issuer,
    },
    clientId: {
      key: 'openid.client_id',
      doc: 'Client ID that the OpenID Connect provider issued for the drive.',
      fallback: '',
      shape: text.any,
    },
    clientSecret: {
      key: 'openid.client_secret',
      doc: 'Client secret that the OpenID Connect provider issued for the drive.',
      fallback: '',
      shape: text.password,
    },
    claim: {
      key: 'openid.claim',
      doc: 'OpenID Connect claim to use as the user name, for example preferred_username.',
      fallback: 'email',
      shape: text.claim,
    },
  },
  s3: {
    listen: {
      key: 's3.listen',
      doc: 'HOST:PORT to listen on for S3 clients, in addition to the API port. 0.0.0.0 also accepts connections from other machines, with TLS. Leave empty to disable.',
      fallback: '',
      shape: text.hostPortOrNone,
    },
    domains: {
      key: 's3.domains',
      doc: 'Domains for virtual-hosted-style S3 URLs. With s3.example.org, the host photos.s3.example.org refers to the bucket photos.',
      fallback: [],
      shape: list(text.host),
    },
    signatureV2: {
      key: 's3.signature_v2',
      doc: 'Allow S3 clients to use the legacy Signature Version 2, which git-annex and boto3’s presigned URLs use by default.',
      fallback: true,
      shape: boolean,
    },
    plainHttpFrom: {
      key: 's3.plain_http_from',
      doc: 'Trusted networks, such as a container network, that may connect to the port in s3.listen without TLS. Objects are then sent over them unencrypted.',
      fallback: [],
      shape: list(text.network),
    },
    accessKey: {
      key: 's3.access_key',
      doc: 'ID of an access key that has access to all buckets through this node, like MinIO’s root user. Leave empty to disable.',
      fallback: '',
      shape: text.accessKey,
    },
    secretKey: {
      key: 's3.secret_key',
      doc: 'Secret key for s3.access_key.',
      fallback: '',
      shape: text.secretKey,
    },
    buckets: {
      key: 's3.buckets',
      doc: 'Buckets to create at startup if they don’t exist.',
      fallback: [],
      shape: list(text.bucket),
    },
    staleReads: {
      key: 's3.stale_reads',
      doc: 'When there is no quorum, let S3 clients read from this node’s replica, which may be out of date. If false, they get a 503 error.',
      fallback: false,
      shape: boolean,
    },
  },
  ipfs: {
    gateway: {
      key: 'ipfs.gateway',
      doc: 'Serve files published with `publish --ipfs` to IPFS clients at /ipfs/ on the API port, without a login.',
      fallback: false,
      shape: boolean,
    },
    bitswap: {
      key: 'ipfs.bitswap',
      doc: 'Serve files published with `publish --ipfs` to connected IPFS nodes over Bitswap.',
      fallback: false,
      shape: boolean,
    },
    announceThrough: {
      key: 'ipfs.announce_through',
      doc: 'TCP addresses of the IPFS nodes through which files published with `publish --ipfs` are announced to the IPFS DHT. Setting this also enables `ipfs.bitswap`. If empty, nothing is announced.',
      fallback: [],
      shape: list(text.multiaddr('/ip4/203.0.113.7/tcp/4001')),
    },
  },
  store: {
    capacityBytes: {
      key: 'store.capacity',
      doc: 'Maximum total size of the chunks in the data directory. With auto, only the size of the disk limits it.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: 64 * 1024 ** 2 }),
    },
    reserveBytes: {
      key: 'store.reserve',
      doc: 'Free space to leave on each disk. auto ranges from 32 MiB on disks of up to 1 GiB to 1 GiB on disks of 16 GiB or more.',
      fallback: -1,
      shape: size({ word: 'auto', minBytes: 0 }),
    },
    cacheMaxBytes: {
      key: 'store.cache_max',
      doc: 'Maximum size of the cache, which holds data that was read on this node but is not pinned. auto uses a tenth of the disk.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: 1024 ** 2 }),
    },
  },
  provide: {
    strategy: {
      key: 'provide.strategy',
      doc: 'What to announce to the DHT: the roots of published files, all chunks, or nothing.',
      fallback: 'roots',
      shape: choice(['roots', 'all', 'none']),
    },
    intervalMs: {
      key: 'provide.interval',
      doc: 'How often announcements are repeated. Peers forget them after 48h.',
      fallback: 22 * HOUR_MS,
      shape: duration({ minMs: 1_000, maxMs: 47 * HOUR_MS }),
    },
  },
  exchange: {
    allow: {
      key: 'exchange.allow',
      doc: 'IDs of the peers that are allowed to store chunks on this node, and whose publications it keeps copies of. They are also offered copies of its own.',
      fallback: [],
      shape: list(text.peerId),
    },
    friends: {
      key: 'exchange.friends',
      doc: "IDs of other peers that are offered copies of this node's publications, and can therefore read them. This node stores nothing for them.",
      fallback: [],
      shape: list(text.peerId),
    },
    quotaBytes: {
      key: 'exchange.quota',
      doc: 'Maximum total size of the publications that this node keeps for each peer in exchange.allow. Shared chunks count once.',
      fallback: 0,
      shape: size({ word: 'none', minBytes: 1024 }),
    },
    repairAfterMs: {
      key: 'exchange.repair_after',
      doc: 'How long a publication can have too few copies on other peers before this node replaces them. It checks them twice in that time.',
      fallback: 6 * HOUR_MS,
      shape: duration({ minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
    uploadLimitBytes: {
      key: 'exchange.upload_limit',
      doc: 'Maximum total upload rate to all peers, in bytes per second.',
      fallback: 0,
      shape: size({ word: 'none', minBytes: 16 * 1024 }),
    },
  },
  raft: {
    electionTimeoutMs: {
      key: 'raft.election_timeout',
      doc: 'How long the other members wait without hearing from the leader before they elect a new one. The actual timeout is randomised, up to twice this value.',
      fallback: 1_000,
      shape: duration({ minMs: 50, maxMs: MINUTE_MS }),
    },
    heartbeatMs: {
      key: 'raft.heartbeat',
      doc: 'Interval between the leader’s heartbeats, capped at a third of the election timeout. While the cluster is idle, the interval may be up to twice as long.',
      fallback: 250,
      shape: duration({ minMs: 5, maxMs: 20_000 }),
    },
  },
  cluster: {
    join: {
      key: 'cluster.join',
      doc: 'Invitation token from `dps-node cluster invite`. A new node uses it to join the cluster when it starts.',
      fallback: '',
      shape: text.token,
    },
    suspectAfterMs: {
      key: 'cluster.suspect_after',
      doc: 'How long a member can be unresponsive before it is shown as suspect and its copies no longer count towards the cluster’s health.',
      fallback: 5_000,
      shape: duration({ minMs: 100, maxMs: INTERVAL_MS_MAX }),
    },
    offlineAfterMs: {
      key: 'cluster.offline_after',
      doc: 'How long a member can be unresponsive before it is shown as offline.',
      fallback: 25_000,
      shape: duration({ minMs: 200, maxMs: INTERVAL_MS_MAX }),
    },
    replaceAfterMs: {
      key: 'cluster.replace_after',
      doc: 'How long a voter can be offline before another member replaces it as a voter.',
      fallback: 10 * MINUTE_MS,
      shape: duration({ minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
    repairAfterMs: {
      key: 'cluster.repair_after',
      doc: 'How long a member can be offline before its copies are recreated on other members. The leader’s setting applies.',
      fallback: 15 * MINUTE_MS,
      shape: duration({ minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
  },
  gc: {
    intervalMs: {
      key: 'gc.interval',
      doc: 'Maximum time between garbage collections. They run more often while files are changing. If set to never, they run only when you run `dps-node gc`.',
      fallback: 6 * HOUR_MS,
      shape: duration({ word: 'never', minMs: MINUTE_MS, maxMs: INTERVAL_MS_MAX }),
    },
  },
  scrub: {
    periodMs: {
      key: 'scrub.period',
      doc: 'How often each stored chunk is read and checked for damage. If set to never, a disk is checked only by `dps-node scrub run`, or after damage was found on it.',
      fallback: 30 * 24 * HOUR_MS,
      shape: duration({ word: 'never', minMs: HOUR_MS, maxMs: 365 * 24 * HOUR_MS }),
    },
  },
  history: {
    intervalMs: {
      key: 'history.interval',
      doc: 'Maximum time before a change is recorded in a history block. Blocks are created sooner if there are many changes. If set to never, they are created only by `dps-node history seal`.',
      fallback: HOUR_MS,
      shape: duration({ word: 'never', minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
  },
  alerts: {
    webhook: {
      key: 'alerts.webhook',
      doc: 'URL that receives a JSON POST when an alert is raised or resolved, unless the cluster has its own webhook. Leave empty to disable.',
      fallback: '',
      shape: text.url,
    },
    mail: {
      key: 'alerts.mail',
      doc: 'Email address to notify when an alert is raised or resolved, unless the cluster has its own address. Leave empty to disable.',
      fallback: '',
      shape: text.mail,
    },
    mailServer: {
      key: 'alerts.mail_server',
      doc: 'SMTP server for alert emails, with a user name and password if it requires them. smtps always uses TLS; smtp upgrades to TLS if the server supports it.',
      fallback: '',
      shape: text.mailServer,
    },
    mailSender: {
      key: 'alerts.mail_sender',
      doc: 'Sender address for alert emails. If empty, the recipient’s address is used.',
      fallback: '',
      shape: text.mail,
    },
  },
  log: {
    level: {
      key: 'log.level',
      doc: 'Minimum level of the messages to log. If this is not set, a terminal shows only warnings and errors.',
      fallback: 'info',
      shape: choice(['trace', 'debug', 'info', 'warn', 'error']),
    },
    format: {
      key: 'log.format',
      doc: 'Log format: pretty is human-readable, and json writes one object per line.',
      fallback: 'pretty',
      shape: choice(['pretty', 'json']),
    },
    traces: {
      key: 'log.traces',
      doc: 'URL of an OpenTelemetry collector (OTLP over HTTP), for example http://127.0.0.1:4318. It receives a span for each API call. Leave empty to disable.',
      fallback: '',
      shape: text.url,
    },
  },
  publish: {
    chunkSizeBytes: {
      key: 'publish.chunk_size',
      doc: 'Size of the chunks that files are split into. With auto, the size grows with the offset in the file.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: 64 * 1024, maxBytes: 4 * 1024 ** 2 }),
    },
    chunker: {
      key: 'publish.chunker',
      doc: 'How files are split into chunks: fixed, or fastcdc (content-defined) for files that often have data inserted.',
      fallback: 'fixed',
      shape: choice(['fixed', 'fastcdc']),
    },
    replicate: {
      key: 'publish.replicate',
      doc: 'Number of other peers that keep a copy of each publication. Lost copies are replaced.',
      fallback: 0,
      shape: integer(0, 100),
    },
    ttlMs: {
      key: 'publish.ttl',
      doc: 'How long published files stay pinned.',
      fallback: 0,
      shape: duration({ word: 'forever', minMs: 1_000 }),
    },
    pin: {
      key: 'publish.pin',
      doc: 'Pin published files, so that gc keeps them.',
      fallback: true,
      shape: boolean,
    },
    store: {
      key: 'publish.store',
      doc: 'Always store published files on the node, even if it is stopped, remote or closed to other peers, instead of serving them as a temporary peer.',
      fallback: false,
      shape: boolean,
    },
  },
  get: {
    timeoutMs: {
      key: 'get.timeout',
      doc: 'How long get, cat, ls and stat wait for a response from any peer before they fail.',
      fallback: 30_000,
      shape: duration({ minMs: 1, maxMs: INTERVAL_MS_MAX }),
    },
    maxEntries: {
      key: 'get.max_entries',
      doc: 'Maximum number of entries in a folder to fetch. The limit is needed because a few bytes can describe an arbitrarily large folder.',
      fallback: 10_000_000,
      shape: integer(1, 1_000_000_000_000),
    },
    ipfsGateways: {
      key: 'get.ipfs_gateways',
      doc: 'IPFS gateways that get and cat fetch IPFS files from, tried in order. The gateways can see what you read. Leave empty to disable.',
      fallback: [],
      shape: list(text.origin),
    },
  },
  output: {
    json: { key: 'output.json', doc: 'Print JSON by default.', fallback: false, shape: boolean },
    progress: {
      key: 'output.progress',
      doc: 'Show progress bars on a terminal.',
      fallback: true,
      shape: boolean,
    },
  },
}

export interface SettingRow extends Setting {
  section: SectionName
  property: string
}

export const SETTING_ROWS: readonly SettingRow[] = (Object.keys(TABLE) as SectionName[]).flatMap(
  (section) =>
    Object.entries(TABLE[section] as Record<string, Setting>).map(([property, setting]) => ({
      ...setting,
      section,
      property,
    })),
)
export const BY_KEY = new Map(SETTING_ROWS.map((row) => [row.key, row]))
export const SECTIONS = [...new Set(SETTING_ROWS.map((row) => row.key.split('.')[0]!))]

/** Returns the definitions of all settings, in the order in which they appear in `config.toml`. */
export function settingsTable(): readonly Setting[] {
  return SETTING_ROWS
}
