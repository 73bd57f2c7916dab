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
import { boolean, choice, duration, integer, list, type Shape, size, text } from './shapes.js'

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
      doc: 'Name of this node; commands accept it in place of the peer id.',
      fallback: '',
      shape: text.name(
        'a host-like name: letters, digits, "-", "_" and ".", at most 63; empty: the host name',
      ),
    },
    zone: {
      key: 'node.zone',
      doc: 'Failure zone (rack, building, site). Copies are spread over zones.',
      fallback: '',
      shape: text.name('letters, digits, "-", "_" and ".", at most 63; empty: none'),
    },
    mode: {
      key: 'node.mode',
      doc: 'Who can find what is stored here. local_only: nobody, because the node has no network. cluster_only: members of the cluster. hybrid and cloud: everyone who knows the CID of something public. cloud also finds the public address of the node, and does not search the local network for peers.',
      fallback: 'hybrid',
      shape: choice(['local_only', 'cluster_only', 'hybrid', 'cloud']),
    },
    memoryBytes: {
      key: 'node.memory',
      doc: 'Memory budget: the sizes of caches and buffers, and the number of calls at once, follow it. A size also limits the JavaScript heap. auto: half of the machine’s memory, but at most 1536MiB and the limit of the container or service.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: MEMORY_BYTES_MIN }),
    },
  },
  network: {
    listen: {
      key: 'network.listen',
      doc: 'Addresses to listen on; port 0 takes a free one. If unset, the local network and members can also connect over IPv6 (except in the mode cloud). With an address like /ip4/0.0.0.0/udp/4101/quic-v1, the node also speaks QUIC.',
      fallback: ['/ip4/0.0.0.0/tcp/4101'],
      shape: list(text.multiaddr('/ip4/0.0.0.0/tcp/4101')),
    },
    announce: {
      key: 'network.announce',
      doc: 'Addresses that peers are told instead of those above (behind NAT, in containers).',
      fallback: [],
      shape: list(text.multiaddr('/dns4/node1.example.org/tcp/4101')),
    },
    bootstrap: {
      key: 'network.bootstrap',
      doc: 'Peers through which the node joins the swarm. It never stops trying to reach them.',
      fallback: [],
      shape: list(text.multiaddr('/ip4/192.168.1.5/tcp/4101/p2p/12D3KooW…')),
    },
    mdns: {
      key: 'network.mdns',
      doc: 'Find peers on the local network with multicast DNS.',
      fallback: true,
      shape: boolean,
    },
    upnp: {
      key: 'network.upnp',
      doc: 'In the mode cloud, ask the router with UPnP to forward the ports of this node. Not used if network.announce is set.',
      fallback: true,
      shape: boolean,
    },
    maxConnections: {
      key: 'network.max_connections',
      doc: 'Largest number of connections. Beyond it, the least useful one is closed; members of the cluster can always connect.',
      fallback: 300,
      shape: integer(1, 100_000),
    },
    maxPendingInbound: {
      key: 'network.max_pending_inbound',
      doc: 'Largest number of incoming connections without a finished handshake. Beyond it, the address that has the most of them loses its oldest.',
      fallback: 30,
      shape: integer(1, 10_000),
    },
    inboundPerSecond: {
      key: 'network.inbound_per_second',
      doc: 'New incoming connections per second from one address; further ones are refused.',
      fallback: 20,
      shape: integer(1, 10_000),
    },
    dialTimeoutMs: {
      key: 'network.dial_timeout',
      doc: 'Longest time for connecting to a peer, and for the handshake of a peer that connects.',
      fallback: 10_000,
      shape: duration({ minMs: 100, maxMs: 10 * MINUTE_MS }),
    },
  },
  api: {
    listen: {
      key: 'api.listen',
      doc: 'HOST:PORT of the API; port 0 takes a free one. 0.0.0.0 lets machines of all networks connect, with TLS and a login.',
      fallback: '127.0.0.1:4180',
      shape: text.hostPort,
    },
    lan: {
      key: 'api.lan',
      doc: 'Also let machines of the local network use the port of api.listen, with TLS and a login. `--lan` and the web app set it.',
      fallback: false,
      shape: boolean,
    },
    publicUrl: {
      key: 'api.public_url',
      doc: 'Address at which people and programs reach this node, for example through a reverse proxy. Links, logins and S3 endpoints use it. Empty: none.',
      fallback: '',
      shape: text.publicUrl,
    },
    trustedProxies: {
      key: 'api.trusted_proxies',
      doc: 'Reverse proxies whose X-Forwarded-For and X-Forwarded-Proto are believed, also on the port for S3. They may connect without TLS.',
      fallback: [],
      shape: list(text.network),
    },
    plainHttpFrom: {
      key: 'api.plain_http_from',
      doc: 'Trusted networks that may use the port of the API without TLS. Passwords, tokens and files then cross them unencrypted.',
      fallback: [],
      shape: list(text.network),
    },
    allowedHosts: {
      key: 'api.allowed_hosts',
      doc: 'Host names that may be used to call the API, besides loopback.',
      fallback: [],
      shape: list(text.host),
    },
    certificate: {
      key: 'api.certificate',
      doc: 'PEM file with the certificate for other machines, and those that signed it. Empty: the cluster signs one.',
      fallback: '',
      shape: text.path,
    },
    key: {
      key: 'api.key',
      doc: 'PEM file with the key of api.certificate.',
      fallback: '',
      shape: text.path,
    },
    sharedKeyListen: {
      key: 'api.shared_key_listen',
      doc: 'HOST:PORT for programs on other machines that know api.shared_key. They need no certificate, but a token. Browsers can’t use it. Empty: none.',
      fallback: '',
      shape: text.hostPortOrNone,
    },
    sharedKey: {
      key: 'api.shared_key',
      doc: 'Secret for TLS without certificates: 64 hexadecimal digits, for example from `openssl rand -hex 32`.',
      fallback: '',
      shape: text.key,
    },
    staleReadsMs: {
      key: 'api.stale_reads_for',
      doc: 'For how long a node without a quorum lets users, tokens and S3 keys read. It cannot hear of revoked rights meanwhile. Its owner can always read.',
      fallback: 24 * HOUR_MS,
      shape: duration({ word: 'off', minMs: MINUTE_MS }),
    },
    guestStaleReadsMs: {
      key: 'api.guest_stale_reads_for',
      doc: 'For how long a node without a quorum lets guests with a link read. Never longer than api.stale_reads_for.',
      fallback: HOUR_MS,
      shape: duration({ word: 'off', minMs: MINUTE_MS }),
    },
    allowedOrigins: {
      key: 'api.allowed_origins',
      doc: 'Web origins whose pages may call the API. Empty: none.',
      fallback: [],
      shape: list(text.origin),
    },
  },
  photos: {
    decoders: {
      key: 'photos.decoders',
      doc: 'Folder with your own builds of the decoders for pictures. Empty: those of the package.',
      fallback: '',
      shape: text.path,
    },
  },
  openid: {
    issuer: {
      key: 'openid.issuer',
      doc: 'Server at which people may log in to the web app with their account there (OpenID Connect). Empty: none.',
      fallback: '',
      shape: text.issuer,
    },
    clientId: {
      key: 'openid.client_id',
      doc: 'Name that this server has given to the drive.',
      fallback: '',
      shape: text.any,
    },
    clientSecret: {
      key: 'openid.client_secret',
      doc: 'Secret that this server has given to the drive.',
      fallback: '',
      shape: text.password,
    },
    claim: {
      key: 'openid.claim',
      doc: 'What this server tells about a person that is the name of the user here, for example preferred_username.',
      fallback: 'email',
      shape: text.claim,
    },
  },
  s3: {
    listen: {
      key: 's3.listen',
      doc: 'HOST:PORT for programs that speak S3, besides the port of the API. Empty: none. 0.0.0.0 also lets other machines connect, with TLS.',
      fallback: '',
      shape: text.hostPortOrNone,
    },
    domains: {
      key: 's3.domains',
      doc: 'Domains for virtual-hosted addresses. With s3.example.org, the host photos.s3.example.org names the bucket photos.',
      fallback: [],
      shape: list(text.host),
    },
    signatureV2: {
      key: 's3.signature_v2',
      doc: 'S3 clients may use the old signature version 2, as git-annex and the presigned addresses of boto3 do by default.',
      fallback: true,
      shape: boolean,
    },
    plainHttpFrom: {
      key: 's3.plain_http_from',
      doc: 'Trusted networks, for example of containers, that may use the port in s3.listen without TLS. Objects then cross them unencrypted.',
      fallback: [],
      shape: list(text.network),
    },
    accessKey: {
      key: 's3.access_key',
      doc: 'Id of an access key for all buckets that works on this node, like the root user of MinIO. Empty: none.',
      fallback: '',
      shape: text.accessKey,
    },
    secretKey: {
      key: 's3.secret_key',
      doc: 'Secret of s3.access_key.',
      fallback: '',
      shape: text.secretKey,
    },
    buckets: {
      key: 's3.buckets',
      doc: 'Buckets that the node creates at each start if they are missing.',
      fallback: [],
      shape: list(text.bucket),
    },
    staleReads: {
      key: 's3.stale_reads',
      doc: 'Without a quorum, S3 clients read the replica of this node, which may be out of date. Otherwise they get 503.',
      fallback: false,
      shape: boolean,
    },
  },
  ipfs: {
    gateway: {
      key: 'ipfs.gateway',
      doc: 'Programs that speak IPFS can fetch what was published with `publish --ipfs`, at /ipfs/ on the port of the API, without a login.',
      fallback: false,
      shape: boolean,
    },
    bitswap: {
      key: 'ipfs.bitswap',
      doc: 'IPFS nodes that are connected to this one can fetch what was published with `publish --ipfs` (Bitswap).',
      fallback: false,
      shape: boolean,
    },
    announceThrough: {
      key: 'ipfs.announce_through',
      doc: 'TCP addresses of IPFS nodes through which this one announces in the DHT of IPFS what was published with `publish --ipfs`. It also turns on `ipfs.bitswap`. Empty: nothing is announced.',
      fallback: [],
      shape: list(text.multiaddr('/ip4/203.0.113.7/tcp/4001')),
    },
  },
  store: {
    capacityBytes: {
      key: 'store.capacity',
      doc: 'Largest total size of the chunks in the data directory; auto: limited only by the disk.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: 64 * 1024 ** 2 }),
    },
    reserveBytes: {
      key: 'store.reserve',
      doc: 'Free space to leave on each disk; auto: from 32 MiB on a disk of up to 1 GiB, to 1 GiB on one of 16 GiB or more.',
      fallback: -1,
      shape: size({ word: 'auto', minBytes: 0 }),
    },
    cacheMaxBytes: {
      key: 'store.cache_max',
      doc: 'Largest size of the cache: what was read here but is not pinned; auto: a tenth of the disk.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: 1024 ** 2 }),
    },
  },
  provide: {
    strategy: {
      key: 'provide.strategy',
      doc: 'What is announced: the roots of published files, all chunks, or nothing.',
      fallback: 'roots',
      shape: choice(['roots', 'all', 'none']),
    },
    intervalMs: {
      key: 'provide.interval',
      doc: 'How often announcements are repeated; peers forget them after 48h.',
      fallback: 22 * HOUR_MS,
      shape: duration({ minMs: 1_000, maxMs: 47 * HOUR_MS }),
    },
  },
  exchange: {
    allow: {
      key: 'exchange.allow',
      doc: 'Ids of peers that may store chunks here and ask for copies.',
      fallback: [],
      shape: list(text.peerId),
    },
    uploadLimitBytes: {
      key: 'exchange.upload_limit',
      doc: 'Bytes per second sent to all peers together.',
      fallback: 0,
      shape: size({ word: 'none', minBytes: 16 * 1024 }),
    },
  },
  raft: {
    electionTimeoutMs: {
      key: 'raft.election_timeout',
      doc: 'If the leader is silent for this long (randomly up to twice as long), the others elect a new one.',
      fallback: 1_000,
      shape: duration({ minMs: 50, maxMs: MINUTE_MS }),
    },
    heartbeatMs: {
      key: 'raft.heartbeat',
      doc: 'How often the leader sends a sign of life; at most a third of the election timeout. While nothing changes, down to half as often.',
      fallback: 250,
      shape: duration({ minMs: 5, maxMs: 20_000 }),
    },
  },
  cluster: {
    join: {
      key: 'cluster.join',
      doc: 'Token of `dps-node cluster invite`. A new node joins the cluster with it when it starts.',
      fallback: '',
      shape: text.token,
    },
    suspectAfterMs: {
      key: 'cluster.suspect_after',
      doc: 'A member that is silent for this long is shown as suspect, and its copies of files no longer count in the health.',
      fallback: 5_000,
      shape: duration({ minMs: 100, maxMs: INTERVAL_MS_MAX }),
    },
    offlineAfterMs: {
      key: 'cluster.offline_after',
      doc: 'A member that is silent for this long is shown as offline.',
      fallback: 25_000,
      shape: duration({ minMs: 200, maxMs: INTERVAL_MS_MAX }),
    },
    replaceAfterMs: {
      key: 'cluster.replace_after',
      doc: 'A voter that is offline for this long is replaced by another member.',
      fallback: 10 * MINUTE_MS,
      shape: duration({ minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
    repairAfterMs: {
      key: 'cluster.repair_after',
      doc: 'The copies of a member that is offline for this long are made again on others. The setting of the leader applies.',
      fallback: 15 * MINUTE_MS,
      shape: duration({ minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
  },
  gc: {
    intervalMs: {
      key: 'gc.interval',
      doc: 'Longest time between two garbage collections; they come sooner while files change; never: only by `dps-node gc`.',
      fallback: 6 * HOUR_MS,
      shape: duration({ word: 'never', minMs: MINUTE_MS, maxMs: INTERVAL_MS_MAX }),
    },
  },
  scrub: {
    periodMs: {
      key: 'scrub.period',
      doc: 'Each stored chunk is read and checked once in this time; never: only by `dps-node scrub run`.',
      fallback: 30 * 24 * HOUR_MS,
      shape: duration({ word: 'never', minMs: HOUR_MS, maxMs: 365 * 24 * HOUR_MS }),
    },
  },
  history: {
    intervalMs: {
      key: 'history.interval',
      doc: 'Each change of the metadata gets into a block after this time, or sooner if there are many; never: only by `dps-node history seal`.',
      fallback: HOUR_MS,
      shape: duration({ word: 'never', minMs: 1_000, maxMs: INTERVAL_MS_MAX }),
    },
  },
  alerts: {
    webhook: {
      key: 'alerts.webhook',
      doc: 'Address that gets a POST with JSON when an alert begins or ends, unless the cluster has a webhook. Empty: none.',
      fallback: '',
      shape: text.url,
    },
    mail: {
      key: 'alerts.mail',
      doc: 'Address that gets a mail when an alert begins or ends, unless the cluster has one. Empty: none.',
      fallback: '',
      shape: text.mail,
    },
    mailServer: {
      key: 'alerts.mail_server',
      doc: 'Server through which these mails are sent, with name and password if it wants them. smtps encrypts from the start; smtp begins to if the server can.',
      fallback: '',
      shape: text.mailServer,
    },
    mailSender: {
      key: 'alerts.mail_sender',
      doc: 'Address from which these mails come. Empty: the one that gets them.',
      fallback: '',
      shape: text.mail,
    },
  },
  log: {
    level: {
      key: 'log.level',
      doc: 'Messages below this level are not logged. Unless it is set, a terminal shows only warnings and errors.',
      fallback: 'info',
      shape: choice(['trace', 'debug', 'info', 'warn', 'error']),
    },
    format: {
      key: 'log.format',
      doc: 'pretty for people, json (one object per line) for programs.',
      fallback: 'pretty',
      shape: choice(['pretty', 'json']),
    },
    traces: {
      key: 'log.traces',
      doc: 'Address of an OpenTelemetry collector (OTLP over HTTP), for example http://127.0.0.1:4318. It gets a span for each call of the API. Empty: none.',
      fallback: '',
      shape: text.url,
    },
  },
  publish: {
    chunkSizeBytes: {
      key: 'publish.chunk_size',
      doc: 'Size of the chunks; auto: grows with the offset in the file.',
      fallback: 0,
      shape: size({ word: 'auto', minBytes: 64 * 1024, maxBytes: 4 * 1024 ** 2 }),
    },
    chunker: {
      key: 'publish.chunker',
      doc: 'fixed, or fastcdc (cuts by content) for files in which data is often inserted.',
      fallback: 'fixed',
      shape: choice(['fixed', 'fastcdc']),
    },
    replicate: {
      key: 'publish.replicate',
      doc: 'Number of copies to create on other peers while publishing.',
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
  },
  get: {
    timeoutMs: {
      key: 'get.timeout',
      doc: 'get, cat, ls and stat fail when no peer answers for this long.',
      fallback: 30_000,
      shape: duration({ minMs: 1, maxMs: INTERVAL_MS_MAX }),
    },
    maxEntries: {
      key: 'get.max_entries',
      doc: 'Folders with more entries than this are not fetched, because a few bytes can describe any number of them.',
      fallback: 10_000_000,
      shape: integer(1, 1_000_000_000_000),
    },
    ipfsGateways: {
      key: 'get.ipfs_gateways',
      doc: 'Addresses from which get and cat fetch files of IPFS, tried in this order. They learn what you read. Empty: none.',
      fallback: [],
      shape: list(text.origin),
    },
  },
  output: {
    json: { key: 'output.json', doc: 'JSON output by default.', fallback: false, shape: boolean },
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
