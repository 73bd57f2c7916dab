/**
 * Orders a certificate from an ACME server (RFC 8555) with the TLS-ALPN-01 challenge (RFC 8737). The
 * build bundles this file separately, because few nodes need it, and only every few weeks.
 */
import acme from 'acme-client'
import { DpsError, delay, Retries, SerialQueue, toDpsError } from '../../base/index.js'

/** A certificate with its chain, and its private key, in PEM. */
export interface KeyedCertificate {
  cert: string
  key: string
}

export interface CertificateOrder {
  name: string
  /** The URL of the server's directory. Its terms are agreed to. */
  acmeUrl: string
  /** The account's private key in PEM. The account is created if it doesn't exist. */
  accountKey: string
  /** Called with the certificate that `acme-tls/1` connections must get from then on. */
  onChallenge(challenge: KeyedCertificate): void
}

const REQUEST_TIMEOUT_MS = 30_000
const POLL_MIN_MS = 500
const POLL_MAX_MS = 5_000
const READ_RETRY_MS = 50_000

// The library's retries can't be aborted, and they replace a network error with a TypeError
// (findings/acme-client-hides-network-errors.sh). The caller retries instead.
acme.axios.interceptors.request.clear()
acme.axios.interceptors.response.clear()
acme.axios.defaults.timeout = REQUEST_TIMEOUT_MS

/** All clients share one HTTP client, and with it one abort signal. */
const orders = new SerialQueue()

/**
 * Orders a certificate for a new P-256 key. It runs until the server has decided or `signal` aborts.
 *
 * @throws FAILED_PRECONDITION if the challenge has failed, UNIMPLEMENTED if the server doesn't offer
 *   it, and otherwise UNAVAILABLE. Each has the server's explanation, or the network error
 */
export function orderCertificate(
  order: CertificateOrder,
  signal: AbortSignal,
): Promise<KeyedCertificate> {
  return orders.run(async () => {
    acme.axios.defaults.signal = signal
    try {
      return await run(order, signal)
    } catch (cause) {
      signal.throwIfAborted()
      const { host } = new URL(order.acmeUrl)
      const code = cause instanceof DpsError ? cause.code : 'UNAVAILABLE'
      throw new DpsError(code, `${host}: ${toDpsError(cause).message}`, { cause })
    }
  })
}

async function run(
  { name, acmeUrl, accountKey, onChallenge }: CertificateOrder,
  signal: AbortSignal,
): Promise<KeyedCertificate> {
  const client = new acme.Client({ directoryUrl: acmeUrl, accountKey })
  await openAccount(client)
  const created = await client.createOrder({ identifiers: [{ type: 'dns', value: name }] })
  /** Polls until the order has left this status. The library's own polling can't be aborted. */
  const after = async (status: acme.Order['status']) => {
    for (let waitMs = POLL_MIN_MS; ; waitMs = Math.min(POLL_MAX_MS, 2 * waitMs)) {
      const order = await withRetries(() => client.getOrder(created), signal)
      if (order.status === 'invalid') throw await failureOf(client, order)
      if (order.status !== status) return order
      await delay(waitMs, { signal })
    }
  }
  const key = (await acme.crypto.createPrivateEcdsaKey()).toString()
  for (const authorization of await client.getAuthorizations(created)) {
    if (authorization.status === 'valid') continue
    const challenge = authorization.challenges.find(({ type }) => `${type}` === 'tls-alpn-01')
    if (challenge === undefined)
      throw new DpsError('UNIMPLEMENTED', 'it does not offer the challenge tls-alpn-01')
    const proof = await client.getChallengeKeyAuthorization(challenge)
    const [, cert] = await acme.crypto.createAlpnCertificate(authorization, proof, key)
    onChallenge({ cert: cert.toString(), key })
    // A server may return the order of an attempt that was interrupted.
    if (challenge.status === 'pending') await client.completeChallenge(challenge)
  }
  // A common name may have at most 64 characters, and is not needed.
  const [, request] = await acme.crypto.createCsr({ altNames: [name] }, key)
  await client.finalizeOrder(await after('pending'), request)
  const valid = await after('processing')
  return { cert: await withRetries(() => client.getCertificate(valid), signal), key }
}

/** Retries a read, because starting over would waste one of the few certificates allowed a week. */
async function withRetries<T>(read: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const retries = new Retries({ forMs: READ_RETRY_MS, onOutage: () => {}, signal })
  for (;;) {
    try {
      return await read()
    } catch (error) {
      await retries.waitBeforeRetry(error)
    }
  }
}

/**
 * Finds or creates the account. If it exists, the library then sends an empty update, which
 * Pebble rejects (findings/acme-client-empty-account-update.sh). By then the account has been found.
 */
async function openAccount(client: acme.Client): Promise<void> {
  await client.createAccount({ termsOfServiceAgreed: true }).catch((error) => {
    try {
      client.getAccountUrl()
    } catch {
      throw error
    }
  })
}

/** Returns the reason for an invalid order, which servers report on its challenge or on itself. */
async function failureOf(client: acme.Client, order: acme.Order): Promise<DpsError> {
  const challenges = (await client.getAuthorizations(order)).flatMap((each) => each.challenges)
  const problem = [...challenges, order].find(({ error }) => error)?.error
  const { detail = 'the order is invalid' }: { detail?: string } = problem ?? {}
  return new DpsError('FAILED_PRECONDITION', detail)
}
