/** Checks the certificate of a node on another machine. */
import { createHash, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { type ConnectionOptions, connect } from 'node:tls'
import { type AbortOptions, DpsError } from '../base/index.js'

const TIMEOUT_MS = 10_000

/** See `trustedBy`. */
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
      `the certificate of ${url} is not from the cluster that DPS_CA names`,
      {
        hint: 'compare the address with that of the machine on which the token was created; if the authority was replaced, ask an admin for the new fingerprint',
      },
    )
  }
  // The authority signs only for members of its cluster, so any name of a member will do.
  return {
    ca: new X509Certificate(raw).toString(),
    checkServerIdentity: () => undefined,
  }
}

/** Asks for the certificate of the authority, and sends nothing else. */
function authorityAt(
  address: ConnectionOptions,
  signal: AbortSignal | undefined,
): Promise<{ raw: Buffer } | undefined> {
  return new Promise((resolve, reject) => {
    const socket = connect({ ...address, rejectUnauthorized: false })
    const stop = () => socket.destroy(signal!.reason)
    signal?.addEventListener('abort', stop, { once: true })
    socket.setTimeout(TIMEOUT_MS, () => {
      const what = `${address.host}:${address.port} does not answer`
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
