/**
 * Creates X.509 certificates (RFC 5280) with ECDSA keys: one for the cluster's certificate authority, and one for each
 * node. It only writes values of our own, and reads nothing. `node:crypto` signs them (docs/dependencies.md says why
 * no library does this).
 */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  randomBytes,
  sign,
} from 'node:crypto'
import { isIP } from 'node:net'
import ipaddr from 'ipaddr.js'

const OID = {
  ecdsaWithSha256: '2a8648ce3d040302',
  commonName: '550403',
  basicConstraints: '551d13',
  keyUsage: '551d0f',
  serverAuth: '2b06010505070301',
  extendedKeyUsage: '551d25',
  subjectAltName: '551d11',
  subjectKeyId: '551d0e',
  authorityKeyId: '551d23',
  nameConstraints: '551d1e',
}

const TAG = {
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  oid: 0x06,
  utf8: 0x0c,
  time: 0x18,
  sequence: 0x30,
  set: 0x31,
}

/** Names for which the authority may sign: a stolen key can't pretend to be a web site of others. */
const LOCAL_DOMAINS = ['localhost', 'local', 'lan', 'home', 'internal', 'home.arpa']
const LOCAL_NETWORKS = [
  '127.0.0.0/8',
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '169.254.0.0/16',
  '100.64.0.0/10',
  '::1/128',
  'fc00::/7',
  'fe80::/10',
]

export interface Issuer {
  /** DER. */
  certificate: Uint8Array
  /** PKCS #8 in DER. */
  key: Uint8Array
}

interface Validity {
  fromMs: number
  untilMs: number
}

/** @param names names of nodes for which it may sign, besides those that only exist in local networks */
export function createAuthority(
  name: string,
  key: KeyObject,
  { names, ...validity }: Validity & { names: readonly string[] },
): Uint8Array {
  const publicKey = createPublicKey(key)
  const subtrees = [
    ...[...LOCAL_DOMAINS, ...names].map((domain) => der(TAG.sequence, dnsName(domain))),
    ...LOCAL_NETWORKS.map((network) => der(TAG.sequence, ipAddress(network))),
  ]
  return certificate(name, publicKey, { issuer: name, key, ...validity }, [
    extension(OID.basicConstraints, der(TAG.sequence, TRUE, der(TAG.integer, hex('00'))), true),
    // keyCertSign
    extension(OID.keyUsage, der(TAG.bits, hex('0204')), true),
    extension(OID.subjectKeyId, der(TAG.octets, keyId(publicKey))),
    extension(OID.nameConstraints, der(TAG.sequence, der(0xa0, ...subtrees)), true),
  ])
}

/** @param hosts names and IP addresses */
export function createNodeCertificate(
  publicKey: KeyObject,
  authority: Issuer & { name: string },
  { hosts, ...validity }: Validity & { hosts: readonly string[] },
): Uint8Array {
  const key = createPrivateKey({ key: Buffer.from(authority.key), format: 'der', type: 'pkcs8' })
  const names = hosts.map((host) => (isIp(host) ? ipAddress(host) : dnsName(host)))
  return certificate('dps-node', publicKey, { issuer: authority.name, key, ...validity }, [
    extension(OID.basicConstraints, der(TAG.sequence), true),
    // digitalSignature
    extension(OID.keyUsage, der(TAG.bits, hex('0780')), true),
    extension(OID.extendedKeyUsage, der(TAG.sequence, der(TAG.oid, hex(OID.serverAuth)))),
    extension(OID.subjectAltName, der(TAG.sequence, ...names)),
    extension(OID.authorityKeyId, der(TAG.sequence, der(0x80, keyId(createPublicKey(key))))),
  ])
}

/** Whether the authority may sign for this host. */
export function isLocalHost(host: string, names: readonly string[]): boolean {
  if (isIp(host)) return LOCAL_NETWORKS.some((network) => isInNetwork(host, network))
  return [...LOCAL_DOMAINS, ...names].some((own) => host === own || host.endsWith(`.${own}`))
}

function certificate(
  subject: string,
  publicKey: KeyObject,
  { issuer, key, fromMs, untilMs }: Validity & { issuer: string; key: KeyObject },
  extensions: Buffer[],
): Uint8Array {
  const algorithm = der(TAG.sequence, der(TAG.oid, hex(OID.ecdsaWithSha256)))
  const serial = randomBytes(16)
  // A positive number without a leading zero.
  serial[0] = (serial[0]! & 0x3f) | 0x40
  const content = der(
    TAG.sequence,
    der(0xa0, der(TAG.integer, hex('02'))),
    der(TAG.integer, serial),
    algorithm,
    nameOf(issuer),
    der(TAG.sequence, time(fromMs), time(untilMs)),
    nameOf(subject),
    publicKey.export({ type: 'spki', format: 'der' }),
    der(0xa3, der(TAG.sequence, ...extensions)),
  )
  const signature = sign('sha256', content, key)
  return der(TAG.sequence, content, algorithm, der(TAG.bits, hex('00'), signature))
}

const TRUE = Buffer.from('0101ff', 'hex')

function extension(oid: string, value: Buffer, isCritical = false): Buffer {
  const critical = isCritical ? [TRUE] : []
  return der(TAG.sequence, der(TAG.oid, hex(oid)), ...critical, der(TAG.octets, value))
}

function nameOf(text: string): Buffer {
  const pair = der(
    TAG.sequence,
    der(TAG.oid, hex(OID.commonName)),
    der(TAG.utf8, Buffer.from(text)),
  )
  return der(TAG.sequence, der(TAG.set, pair))
}

/** RFC 5280 wants the shorter form until 2049. */
function time(ms: number): Buffer {
  const digits = new Date(ms).toISOString().replace(/[-:T]|\.\d+/g, '')
  const isShort = Number(digits.slice(0, 4)) < 2050
  return der(isShort ? 0x17 : TAG.time, Buffer.from(isShort ? digits.slice(2) : digits))
}

function keyId(publicKey: KeyObject): Buffer {
  return createHash('sha1')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest()
}

function dnsName(name: string): Buffer {
  return der(0x82, Buffer.from(name, 'ascii'))
}

/** An address, or a network as its first address and its mask. */
function ipAddress(text: string): Buffer {
  if (isIp(text)) return der(0x87, Buffer.from(ipaddr.parse(text).toByteArray()))
  const [first, bits] = ipaddr.parseCIDR(text)
  const mask = ipaddr[first.kind() === 'ipv4' ? 'IPv4' : 'IPv6'].subnetMaskFromPrefixLength(bits)
  return der(0x87, Buffer.from([...first.toByteArray(), ...mask.toByteArray()]))
}

function isInNetwork(address: string, network: string): boolean {
  const own = ipaddr.parse(address)
  const [first, bits] = ipaddr.parseCIDR(network)
  return own.kind() === first.kind() && own.match(first, bits)
}

/** Certificates have no place for the zone of an address. */
function isIp(host: string): boolean {
  return isIP(host) !== 0 && !host.includes('%')
}

function hex(text: string): Buffer {
  return Buffer.from(text, 'hex')
}

/** Encodes a value: its tag, its length, and its content. */
function der(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const body = Buffer.concat(parts)
  const { length } = body
  if (length < 0x80) return Buffer.concat([Buffer.from([tag, length]), body])
  const digits = hex(length.toString(16).padStart(length > 0xff ? 4 : 2, '0'))
  return Buffer.concat([Buffer.from([tag, 0x80 | digits.length]), digits, body])
}
