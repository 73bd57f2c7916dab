/**
 * Creates X.509 certificates (RFC 5280) with ECDSA keys, for the cluster's certificate authority
 * and for each node. `@peculiar/asn1-x509` encodes them and `node:crypto` signs them. The build
 * bundles this file separately as `dist/x509.cjs`, which only nodes that use TLS load.
 */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  randomBytes,
  sign,
} from 'node:crypto'
import { AsnConvert, OctetString } from '@peculiar/asn1-schema'
import * as x509 from '@peculiar/asn1-x509'
import ipaddr from 'ipaddr.js'
import { isIp, LOCAL_DOMAINS, LOCAL_NETWORKS } from './local-hosts.js'

/** OID of the signature algorithm, from RFC 5758, section 3.2. */
const ECDSA_WITH_SHA256 = '1.2.840.10045.4.3.2'
const COMMON_NAME = '2.5.4.3'

interface Validity {
  fromMs: number
  untilMs: number
}

/**
 * Creates a self-signed CA certificate whose name constraints limit it to local names and networks.
 *
 * @param names host names of nodes that it may sign for, in addition to those reserved for local
 *   networks
 * @returns the certificate in DER
 */
export function createAuthority(
  name: string,
  key: KeyObject,
  { names, ...validity }: Validity & { names: readonly string[] },
): Uint8Array {
  const publicKey = createPublicKey(key)
  const permitted = [
    ...[...LOCAL_DOMAINS, ...names].map((dNSName) => new x509.GeneralName({ dNSName })),
    ...LOCAL_NETWORKS.map((iPAddress) => new x509.GeneralName({ iPAddress })),
  ].map((base) => new x509.GeneralSubtree({ base }))
  const permittedSubtrees = new x509.GeneralSubtrees(permitted)
  return certificate(name, publicKey, { issuer: name, key, ...validity }, [
    critical(
      x509.id_ce_basicConstraints,
      new x509.BasicConstraints({ cA: true, pathLenConstraint: 0 }),
    ),
    critical(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.keyCertSign)),
    extension(x509.id_ce_subjectKeyIdentifier, new x509.SubjectKeyIdentifier(keyId(publicKey))),
    critical(x509.id_ce_nameConstraints, new x509.NameConstraints({ permittedSubtrees })),
  ])
}

/**
 * Creates a node's TLS server certificate, signed by the authority.
 *
 * @param authority the authority's name, and its private key as PKCS #8 in DER
 * @param hosts the host names and IP addresses to include
 * @returns the certificate in DER
 */
export function createNodeCertificate(
  publicKey: KeyObject,
  authority: { name: string; key: Uint8Array },
  { hosts, ...validity }: Validity & { hosts: readonly string[] },
): Uint8Array {
  const key = createPrivateKey({ key: Buffer.from(authority.key), format: 'der', type: 'pkcs8' })
  // Normalize IP addresses, because the library can't parse an IPv6 address that ends in IPv4
  // notation.
  const names = hosts.map(
    (host) =>
      new x509.GeneralName(
        isIp(host) ? { iPAddress: ipaddr.parse(host).toNormalizedString() } : { dNSName: host },
      ),
  )
  const keyIdentifier = new x509.KeyIdentifier(keyId(createPublicKey(key)))
  return certificate('dps-node', publicKey, { issuer: authority.name, key, ...validity }, [
    critical(x509.id_ce_basicConstraints, new x509.BasicConstraints()),
    critical(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.digitalSignature)),
    extension(x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage([x509.id_kp_serverAuth])),
    extension(x509.id_ce_subjectAltName, new x509.SubjectAlternativeName(names)),
    extension(
      x509.id_ce_authorityKeyIdentifier,
      new x509.AuthorityKeyIdentifier({ keyIdentifier }),
    ),
  ])
}

function certificate(
  subject: string,
  publicKey: KeyObject,
  { issuer, key, fromMs, untilMs }: Validity & { issuer: string; key: KeyObject },
  extensions: x509.Extension[],
): Uint8Array {
  const algorithm = new x509.AlgorithmIdentifier({ algorithm: ECDSA_WITH_SHA256 })
  const serial = new Uint8Array(randomBytes(16))
  // Make the serial number positive, without a leading zero byte.
  serial[0] = (serial[0]! & 0x3f) | 0x40
  const tbsCertificate = new x509.TBSCertificate({
    version: x509.Version.v3,
    serialNumber: serial.buffer,
    signature: algorithm,
    issuer: nameOf(issuer),
    validity: new x509.Validity({ notBefore: wholeSecond(fromMs), notAfter: wholeSecond(untilMs) }),
    subject: nameOf(subject),
    subjectPublicKeyInfo: AsnConvert.parse(spki(publicKey), x509.SubjectPublicKeyInfo),
    extensions: new x509.Extensions(extensions),
  })
  const signature = sign('sha256', Buffer.from(AsnConvert.serialize(tbsCertificate)), key)
  const signatureValue = new Uint8Array(signature).buffer
  const signed = new x509.Certificate({
    tbsCertificate,
    signatureAlgorithm: algorithm,
    signatureValue,
  })
  return new Uint8Array(AsnConvert.serialize(signed))
}

function extension(extnID: string, value: object): x509.Extension {
  return new x509.Extension({ extnID, extnValue: new OctetString(AsnConvert.serialize(value)) })
}

function critical(extnID: string, value: object): x509.Extension {
  return new x509.Extension({ ...extension(extnID, value), critical: true })
}

function nameOf(utf8String: string): x509.Name {
  const value = new x509.AttributeValue({ utf8String })
  const pair = new x509.AttributeTypeAndValue({ type: COMMON_NAME, value })
  return new x509.Name([new x509.RelativeDistinguishedName([pair])])
}

/** Rounds a time down to whole seconds, because RFC 5280, section 4.1.2.5.2, forbids fractions. */
function wholeSecond(ms: number): Date {
  return new Date(Math.floor(ms / 1000) * 1000)
}

function spki(publicKey: KeyObject): Buffer {
  return publicKey.export({ type: 'spki', format: 'der' })
}

function keyId(publicKey: KeyObject): Buffer {
  return createHash('sha1').update(spki(publicKey)).digest()
}
