/**
 * The value types ("shapes") that a setting can have, and the parsers for sizes and durations.
 *
 * A {@link Shape} keeps together everything that must agree about one type: how to parse it from
 * text (a flag or environment variable), how to parse it from TOML, how to write it as TOML, and
 * how to describe the accepted values to the user. For numeric shapes, the description is built
 * from the same limits that the parsers enforce.
 *
 * Parsers never throw. They return undefined for any value that they don't accept, and the caller,
 * which knows the key and where the value came from, builds the error.
 *
 * Sizes and durations round-trip exactly. They are parsed with integer arithmetic, a value that is
 * not a whole number of bytes or milliseconds is rejected, and formatting never rounds.
 * `config set` relies on this when it reads back the value that it wrote.
 *
 * Every command loads this file, so network addresses get only a syntactic check that doesn't need
 * libp2p. The file also contains the fuzzy matching behind "did you mean" hints.
 */
import { isIP } from 'node:net'
import { isHost, isHttpUrl, isMailAddress, isMailServer, splitHostPort } from '../node/index.js'

/**
 * Defines how one type of setting value is parsed, formatted and described. Its parsers return
 * `undefined` for a value that is not accepted.
 */
export interface Shape<T = unknown> {
  /** Description of the accepted values, phrased to follow "accepted: ". */
  readonly accepts: string
  /** The shape of each item, if this shape is a list. */
  readonly item?: Shape<string>
  /** The accepted values, if they form a fixed set. Used for shell completion. */
  readonly words?: readonly string[]
  /**
   * True if the value is a password or may contain one. Only `config get` with the exact key prints
   * such a value.
   */
  readonly isSecret?: boolean
  fromText(text: string): T | undefined
  fromToml(value: unknown): T | undefined
  toToml(value: unknown): string
}

function secret(shape: Shape<string>): Shape<string> {
  return { ...shape, isSecret: true }
}

export const boolean: Shape<boolean> = {
  accepts: 'true or false',
  words: ['true', 'false'],
  fromText: (text) => BOOLEANS[text.toLowerCase()],
  fromToml: (value) => (typeof value === 'boolean' ? value : undefined),
  toToml: String,
}
const BOOLEANS: Record<string, boolean | undefined> = Object.assign(Object.create(null), {
  true: true,
  false: false,
  1: true,
  0: false,
  yes: true,
  no: false,
  on: true,
  off: false,
})

/** Returns the shape of an integer from `min` to `max`, inclusive. */
export function integer(min: number, max: number): Shape<number> {
  const check = (value: number) =>
    Number.isInteger(value) && value >= min && value <= max ? value : undefined
  return {
    accepts: `a whole number from ${min} to ${max}`,
    fromText: (text) => (/^-?\d{1,15}$/.test(text) ? check(Number(text)) : undefined),
    fromToml: (value) => (typeof value === 'number' ? check(value) : undefined),
    toToml: String,
  }
}

/** Returns the shape of a value that must be one of the given words. */
export function choice<T extends string>(words: readonly T[]): Shape<T> {
  const find = (value: unknown) => words.find((word) => word === value)
  return {
    accepts: `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`,
    words,
    fromText: find,
    fromToml: find,
    toToml: tomlString,
  }
}

/**
 * Returns the shape of a list. In TOML it is an array; as text, it is either comma-separated items
 * or a JSON array.
 */
export function list(item: Shape<string>): Shape<string[]> {
  const all = (values: readonly unknown[]) => {
    const parsed = values.map((value) => item.fromToml(value))
    return parsed.every((value) => value !== undefined) ? (parsed as string[]) : undefined
  }
  return {
    accepts: `a list of ${item.accepts}`,
    item,
    fromText: (text) => {
      const trimmed = text.trim()
      if (trimmed === '') return []
      // An IPv6 address may begin with a bracket too.
      if (!/^\[\s*["\]]/.test(trimmed)) return all(trimmed.split(',').map((part) => part.trim()))
      try {
        return all(JSON.parse(trimmed) as unknown[])
      } catch {
        return undefined
      }
    },
    fromToml: (value) => (Array.isArray(value) ? all(value) : undefined),
    toToml: (value) => `[${(value as string[]).map(tomlString).join(', ')}]`,
  }
}

/**
 * Returns the shape of a size in bytes, written as `4096`, `256KiB` or `1.5GB`, for example. The
 * optional keyword `word`, such as `auto`, is parsed as 0, or as -1 if `minBytes` is 0.
 */
export function size(limits: {
  word?: string
  minBytes: number
  maxBytes?: number
}): Shape<number> {
  const max = limits.maxBytes ?? Number.MAX_SAFE_INTEGER
  const check = (bytes: number | undefined) =>
    bytes !== undefined && Number.isSafeInteger(bytes) && bytes >= limits.minBytes && bytes <= max
      ? bytes
      : undefined
  // The keyword is represented by 0, or by -1 if 0 is a valid size.
  const ofWord = limits.minBytes === 0 ? -1 : 0
  const fromText = (text: string) => (text === limits.word ? ofWord : check(parseSize(text)))
  const upTo = limits.maxBytes === undefined ? '' : ` to ${formatSize(limits.maxBytes)}`
  const from =
    limits.minBytes === 0
      ? ''
      : ` ${upTo === '' ? 'of at least' : 'from'} ${formatSize(limits.minBytes)}${upTo}`
  const examples = ['256KiB', '512MiB', '10GB'].filter(fromText).slice(0, 2)
  return {
    accepts: `a size${from} (${examples.join(', ')})${limits.word === undefined ? '' : ` or "${limits.word}"`}`,
    fromText,
    fromToml: (value) => (typeof value === 'number' ? check(value) : ifText(value, fromText)),
    toToml: (value) =>
      tomlString(
        value === ofWord && limits.word !== undefined ? limits.word : formatSize(Number(value)),
      ),
  }
}

/**
 * Returns the shape of a duration in milliseconds, written with a unit, as in `30s`, `1h30m` or
 * `7d`. The optional keyword `word`, such as `never`, is parsed as 0.
 */
export function duration(limits: { word?: string; minMs: number; maxMs?: number }): Shape<number> {
  const max = limits.maxMs ?? Number.MAX_SAFE_INTEGER
  const fromText = (text: string) => {
    if (text === limits.word) return 0
    const ms = parseDuration(text)
    return ms !== undefined && ms >= limits.minMs && ms <= max ? ms : undefined
  }
  const upTo = limits.maxMs === undefined ? '' : ` to ${formatDuration(limits.maxMs)}`
  const from = ` ${upTo === '' ? 'of at least' : 'from'} ${formatDuration(limits.minMs)}${upTo}`
  return {
    accepts: `a duration${from} (30s, 1h, 7d)${limits.word === undefined ? '' : ` or "${limits.word}"`}`,
    fromText,
    fromToml: (value) => ifText(value, fromText),
    toToml: (value) =>
      tomlString(
        value === 0 && limits.word !== undefined ? limits.word : formatDuration(Number(value)),
      ),
  }
}

function textShape(accepts: string, accept: (text: string) => boolean): Shape<string> {
  const check = (value: unknown) => (typeof value === 'string' && accept(value) ? value : undefined)
  return { accepts, fromText: check, fromToml: check, toToml: tomlString }
}

/**
 * The shapes of text values. To avoid loading libp2p, addresses get only a basic check here; the
 * network host validates them fully.
 */
export const text = {
  name: (accepts: string) =>
    textShape(accepts, (value) => /^([A-Za-z0-9][A-Za-z0-9._-]{0,62})?$/.test(value)),
  multiaddr: (example: string) => textShape(`multiaddrs like ${example}`, isMultiaddr),
  peerId: textShape('peer ids like 12D3KooW…', hasPeerIdForm),
  hostPort: textShape('HOST:PORT, like 127.0.0.1:4180 or [::1]:4180', (value) => {
    return splitHostPort(value) !== undefined
  }),
  hostPortOrNone: textShape('HOST:PORT, like 0.0.0.0:9000, or empty', (value) => {
    return value === '' || splitHostPort(value) !== undefined
  }),
  token: secret(
    textShape('a token like dpsjoin1…, or empty', (value) =>
      /^(dpsjoin1[1-9A-HJ-NP-Za-km-z]+\s*)?$/.test(value),
    ),
  ),
  password: secret(textShape('any text, or empty', () => true)),
  any: textShape('any text, or empty', () => true),
  path: textShape('a file path, or empty', () => true),
  host: textShape('host names without a port, like node1.lan', isHost),
  network: textShape('IP addresses, ranges like 172.18.0.0/16, or "private"', isNetwork),
  publicUrl: textShape(
    'a URL without a path, like https://drive.example.org, or empty',
    (value) => {
      const url = URL.parse(value)
      return value === '' || (/^https?:\/\//.test(value) && url?.href === `${url?.origin}/`)
    },
  ),
  url: secret(
    textShape('a URL like https://example.org/alerts, or empty', (value) => {
      return value === '' || isHttpUrl(value)
    }),
  ),
  issuer: textShape(
    'a URL like https://login.example.org, or empty; http is allowed only for localhost',
    (value) => {
      if (value === '') return true
      if (!URL.canParse(value)) return false
      const { protocol, hostname } = new URL(value)
      return protocol === 'https:' || (protocol === 'http:' && /^(127\.|localhost$)/.test(hostname))
    },
  ),
  key: secret(
    textShape('64 hexadecimal digits, or empty', (value) => /^([\da-f]{64})?$/i.test(value)),
  ),
  accessKey: textShape('3 to 128 letters, digits, ".", "_", "@" and "-", or empty', (value) =>
    /^([\w.@-]{3,128})?$/.test(value),
  ),
  secretKey: secret(
    textShape('at least 8 characters on one line, or empty', (value) => /^(.{8,})?$/.test(value)),
  ),
  bucket: textShape('names with 3 to 63 lower-case letters, digits, "." and "-"', (value) =>
    /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(value),
  ),
  claim: textShape('a claim name, like email', (value) => /^[\w:./-]+$/.test(value)),
  mail: textShape(
    'an email address like mira@example.org, or empty',
    (value) => value === '' || isMailAddress(value),
  ),
  mailServer: secret(
    textShape(
      'a URL like smtps://name:password@mail.example.org, or empty',
      (value) => value === '' || isMailServer(value),
    ),
  ),
  origin: textShape('origins like https://drive.example.org', (value) => {
    try {
      const url = new URL(value)
      return /^https?:$/.test(url.protocol) && url.origin === value
    } catch {
      return false
    }
  }),
}

/**
 * Returns the shape of a peer's address: a multiaddr, `HOST` or `HOST:PORT`. The last two are
 * parsed as TCP multiaddrs.
 */
export function peerAddress(defaultPort: number): Shape<string> {
  const parse = (value: string) => {
    const [, relay, target = ''] =
      /^(.+\/tcp\/\d+\/p2p\/\w+)\/p2p-circuit\/p2p\/(\w+)$/.exec(value) ?? []
    if (relay !== undefined) return isMultiaddr(relay) && hasPeerIdForm(target) ? value : undefined
    if (value.startsWith('/')) return isMultiaddr(value) ? value : undefined
    const withPort = isIP(value) === 6 ? `[${value}]:${defaultPort}` : `${value}:${defaultPort}`
    const { host, port } = splitHostPort(value) ?? splitHostPort(withPort) ?? {}
    if (host === undefined || port === 0 || hasPeerIdForm(host)) return undefined
    return `/${isIP(host) === 0 ? 'dns' : `ip${isIP(host)}`}/${host}/tcp/${port}`
  }
  return {
    accepts: `addresses like nas.lan, 192.168.1.5:${defaultPort} or /ip4/192.168.1.5/tcp/${defaultPort}/p2p/12D3KooW…`,
    fromText: parse,
    fromToml: (value) => ifText(value, parse),
    toToml: tomlString,
  }
}

/** Checks whether a string has the form of a base58btc peer id (Ed25519, secp256k1 or RSA). */
export function hasPeerIdForm(value: string): boolean {
  return /^(12D3KooW[1-9A-HJ-NP-Za-km-z]{44}|16Uiu2HA[1-9A-HJ-NP-Za-km-z]{45,46}|Qm[1-9A-HJ-NP-Za-km-z]{44})$/.test(
    value,
  )
}

function isNetwork(value: string): boolean {
  const [, address = '', bits = 0] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(value) ?? []
  const family = isIP(address)
  return value === 'private' || (family !== 0 && Number(bits) <= (family === 4 ? 32 : 128))
}

/**
 * Checks whether a string is a supported multiaddr: TCP with an IP address or host name, or QUIC
 * with an IP address.
 */
function isMultiaddr(value: string): boolean {
  const match =
    /^\/(ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/(\d{1,5})(?:\/p2p\/([^/]+))?$/.exec(value) ??
    /^\/(ip4|ip6)\/([^/]+)\/udp\/(\d{1,5})\/quic-v1(?:\/p2p\/([^/]+))?$/.exec(value)
  if (match === null) return false
  const [, protocol, host, port, peer] = match as unknown as [
    string,
    string,
    string,
    string,
    string?,
  ]
  if (Number(port) > 65_535 || (peer !== undefined && !hasPeerIdForm(peer))) return false
  if (protocol === 'ip4') return isIP(host) === 4
  if (protocol === 'ip6') return isIP(host) === 6
  return isHost(host)
}

/**
 * Number of bytes in each size unit. A single letter means a power of 1024, as in `dd`, `du` and
 * `truncate`.
 */
const SIZE_UNITS: Record<string, number> = Object.assign(Object.create(null), {
  '': 1,
  k: 1024,
  m: 1024 ** 2,
  g: 1024 ** 3,
  t: 1024 ** 4,
  p: 1024 ** 5,
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
  pb: 1e15,
  kib: 1024,
  mib: 1024 ** 2,
  gib: 1024 ** 3,
  tib: 1024 ** 4,
  pib: 1024 ** 5,
})

/**
 * Parses a size such as `4096`, `256KiB`, `10G` or `1.5 GB` into bytes, ignoring case. Returns
 * undefined if it is malformed or is not a whole number of bytes.
 */
export function parseSize(value: string): number | undefined {
  const match = /^(\d{1,16})(?:\.(\d{1,9}))?\s?([A-Za-z]{0,3})$/.exec(value)
  if (match === null) return undefined
  const unit = SIZE_UNITS[match[3]!.toLowerCase()]
  if (unit === undefined) return undefined
  return scaled(match[1]!, match[2], unit)
}

/**
 * Multiplies a decimal number by a unit, and returns undefined unless the result is a safe integer.
 * It uses integer arithmetic because floating-point fractions are inexact (0.1 times 10 must be
 * exactly 1).
 */
function scaled(whole: string, fraction: string | undefined, unit: number): number | undefined {
  const decimals = fraction?.length ?? 0
  const digits = BigInt(whole + (fraction ?? '')) * BigInt(unit)
  const divisor = 10n ** BigInt(decimals)
  if (digits % divisor !== 0n) return undefined
  const result = Number(digits / divisor)
  return Number.isSafeInteger(result) ? result : undefined
}

/**
 * Formats a size with the largest unit that divides it evenly, such as `256KiB`, so that
 * {@link parseSize} reads it back exactly.
 */
export function formatSize(bytes: number): string {
  for (const unit of ['PiB', 'PB', 'TiB', 'TB', 'GiB', 'GB', 'MiB', 'MB', 'KiB', 'KB']) {
    const factor = SIZE_UNITS[unit.toLowerCase()]!
    if (bytes >= factor && bytes % factor === 0) return `${bytes / factor}${unit}`
  }
  return String(bytes)
}

const DURATION_UNITS: readonly (readonly [string, number])[] = [
  ['w', 604_800_000],
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
  ['ms', 1],
]

/**
 * Parses a duration such as `30s`, `1.5h` or `1h30m` into milliseconds. Each unit may appear once,
 * in descending order. Returns undefined if the text is malformed.
 */
export function parseDuration(value: string): number | undefined {
  if (!/^(\d{1,15}(\.\d{1,9})?(ms|[wdhms]))+$/.test(value)) return undefined
  let total = 0
  let lastUnit = -1
  for (const [, whole, fraction, name] of value.matchAll(/(\d+)(?:\.(\d+))?(ms|[wdhms])/g)) {
    const index = DURATION_UNITS.findIndex(([unit]) => unit === name)
    if (index <= lastUnit) return undefined
    lastUnit = index
    const ms = scaled(whole!, fraction, DURATION_UNITS[index]![1])
    if (ms === undefined) return undefined
    total += ms
  }
  return Number.isSafeInteger(total) ? total : undefined
}

/**
 * Formats a duration in milliseconds with the largest possible units, such as `1h30m`, so that
 * {@link parseDuration} reads it back exactly.
 */
export function formatDuration(ms: number): string {
  if (ms === 0) return '0s'
  let rest = ms
  let result = ''
  for (const [unit, factor] of DURATION_UNITS) {
    const count = Math.floor(rest / factor)
    // Weeks are used only for whole weeks, because 24d is easier to read than 3w3d.
    if (count === 0 || (unit === 'w' && rest % factor !== 0)) continue
    result += `${count}${unit}`
    rest -= count * factor
  }
  return result
}

function ifText<T>(value: unknown, parse: (text: string) => T | undefined): T | undefined {
  return typeof value === 'string' ? parse(value) : undefined
}

/**
 * Formats a value as a TOML basic string. JSON uses the same escapes, except that TOML also
 * requires DEL to be escaped.
 */
function tomlString(value: unknown): string {
  return JSON.stringify(String(value)).replaceAll('\u007f', '\\u007F')
}

/**
 * Returns the candidate with the smallest edit distance from `word`, ignoring case. Returns
 * undefined if no candidate is within a third of the word's length (one edit is always allowed).
 */
export function closestMatch(word: string, candidates: readonly string[]): string | undefined {
  let best: string | undefined
  let bestEdits = Math.max(1, Math.floor(word.length / 3)) + 1
  for (const candidate of candidates) {
    const edits = editDistance(word.toLowerCase(), candidate.toLowerCase())
    if (edits < bestEdits) {
      best = candidate
      bestEdits = edits
    }
  }
  return best
}

/**
 * Returns the Damerau-Levenshtein distance between two strings, using the optimal string alignment
 * variant.
 */
export function editDistance(a: string, b: string): number {
  let beforeLast: number[] = []
  let last = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 1; i <= a.length; i++) {
    const row = [i]
    for (let j = 1; j <= b.length; j++) {
      const change = a[i - 1] === b[j - 1] ? 0 : 1
      let edits = Math.min(last[j]! + 1, row[j - 1]! + 1, last[j - 1]! + change)
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]) {
        edits = Math.min(edits, beforeLast[j - 2]! + 1)
      }
      row.push(edits)
    }
    beforeLast = last
    last = row
  }
  return last[b.length]!
}
