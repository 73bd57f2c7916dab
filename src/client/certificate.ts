/** Verifies the TLS certificate of a remote node. */
import { createHash, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { type ConnectionOptions, connect } from 'node:tls'
import { type AbortOptions, DpsError } from '../base/index.js'

const TIMEOUT_MS = 10_000

/**
 * Returns TLS options that trust `ca`, which is either the path of a PEM file or the SHA-256
 * fingerprint of the cluster's certificate authority. For a fingerprint, it fetches the authority's
 * certificate from the node and verifies it. See `trustedBy`.
 */
export async function checkCertificate(
  url: string,
  ca: string,
  { signal }: AbortOptions,
): Promise<ConnectionOptions> {
  const { hostname, port } = new URL(url)
  const host = hostname.replace(/^\[|\]$/g, '')
  const servername = /^[\d.:]|:/.test(host) ? {} : { servername: host }
  if (!/^[0-9a-f]{64}$/i.test(ca)) return { ca: await readFile(ca) }
  const authority = await authorityAt({ host, port: Number(port || 443), ...servername }, signal)
  const { raw } = authority ?? {}
  if (raw === undefined || createHash('sha256').update(raw).digest('hex') !== ca.toLowerCase()) {
    throw new DpsError(
      'UNAUTHENTICATED',
      `the certificate of ${url} was not issued by the certificate authority in DPS_CA`,
      {
        hint: 'check that this is the address of the machine where the token was created; if the authority was replaced, ask an admin for the new fingerprint',
      },
    )
  }
  // Skip the host name check, because the authority issues certificates only to members of its
  // cluster.
  return {
    ca: new X509Certificate(raw).toString(),
    checkServerIdentity: () => undefined,
  }
}

/**
 * Fetches the issuer of a server's certificate with an unverified TLS handshake. No application
 * data is sent.
 */
function authorityAt(
  address: ConnectionOptions,
  signal: AbortSignal | undefined,
): Promise<{ raw: Buffer } | undefined> {
  return new Promise((resolve, reject) => {
    const socket = connect({ ...address, rejectUnauthorized: false })
    const stop = () => socket.destroy(signal!.reason)
    signal?.addEventListener('abort', stop, { once: true })
    socket.setTimeout(TIMEOUT_MS, () => {
      const what = `${address.host}:${address.port} is not responding`
      socket.destroy(new DpsError('UNAVAILABLE', what))
    })
    socket.once('secureConnect', () => {
      resolve(socket.getPeerCertificate(true).issuerCertificate)
      socket.destroy()
    })
    socket.once('error', reject)
    socket.once('close', () => signal?.removeEventListener('abort', stop))
  })
}
