/**
 * Serves the drive's web address: the name at which browsers reach it through its relays.
 *
 * One member at a time claims the name and has a certificate for it, because logins are stored on each
 * member separately, and two members that answer challenges for one name would spoil each other's. It
 * is the member on which the address was set. While that is offline, another one takes over.
 */
import type { Duplex } from 'node:stream'
import { LETS_ENCRYPT, type WebRequest, webCommandHint } from '../api-protocol/index.js'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  MINUTE_MS,
  PacedWorker,
  type Part,
  systemTime,
  systemTimers,
  type Table,
  withDeadline,
} from '../base/index.js'
import { type WebAddressStatus, WebCertificate, type WebControl } from '../gateway/index.js'
import type { Fact } from '../health/index.js'
import {
  type Cluster,
  type ClusterMembers,
  type Getter,
  type Metadata,
  type NodeRecord,
  RELAYS_KEY,
  readRelays,
  readWebAddress,
} from '../metadata/index.js'
import type { Host } from '../network/index.js'
import type { Log } from '../observability/index.js'
import { parseWebName } from '../parsing/index.js'

type WebAddress = NonNullable<ReturnType<typeof readWebAddress>>

export interface DriveWebComponents {
  peerId: string
  /** Undefined if the node runs without a network, or is a protected disk. */
  claims: Host['web'] | undefined
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  members: Pick<ClusterMembers, 'records' | 'isMember' | 'names'>
  cluster: Pick<Cluster, 'isFenced' | 'onChange'>
  /** Returns the state of this node's replica if it is open. Does not require a quorum. */
  state(): Getter | undefined
  /** Serves HTTP on a browser's decrypted connection. */
  serve(socket: Duplex, from: string, options: { allowsLogin: boolean }): void
  /** Stores the certificate. */
  table: Table
  clock: Clock
  log: Log
}

const SERVING_STATES = ['online', 'suspect']
const NO_SERVER = {
  message: 'this machine knows of no member that can serve it',
  hint: 'see which machines are online with: dps-node cluster status',
}
const ACME_URL_LENGTH_MAX = 512
/** How long a call waits for the first certificate. It is less than the default timeout of a call. */
const CERTIFICATE_WAIT_MS = 45_000

/** Service that sets the drive's web address, and serves it while it is this member's turn. */
export class DriveWeb implements Part, WebControl {
  readonly serviceId = 'web-address'
  readonly #components: DriveWebComponents
  readonly #worker: PacedWorker
  #served: { address: WebAddress; certificate: WebCertificate } | undefined

  constructor(components: DriveWebComponents) {
    this.#components = components
    const { metadata, cluster, state, log } = components
    const step = async () => {
      const view = state()
      await this.#serve(view && this.#serverOf(view) === components.peerId ? view : undefined)
      return view === undefined ? MINUTE_MS : undefined
    }
    this.#worker = new PacedWorker({ ...systemTime, log }, step, {
      name: this.serviceId,
      follow: (worker) => [
        metadata.onApplied(() => worker.wake(), [RELAYS_KEY]),
        cluster.onChange(() => worker.wake()),
      ],
      retryMaxMs: MINUTE_MS,
    })
  }

  /** Follows the replicated state in the background. */
  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Stops serving the address. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#serve(undefined)
  }

  /** Describes the address according to this node's replica. Undefined if the drive has none. */
  status(): WebAddressStatus | undefined {
    const { state, members, claims, peerId, clock } = this.#components
    const view = state()
    const address = view && readWebAddress(view)
    if (view === undefined || address === undefined) return undefined
    const server = this.#serverOf(view)
    const cause = server === undefined ? NO_SERVER : this.facts()[0]?.cause
    const relays = claims?.relays ?? []
    const expiresAtMs = this.#served?.certificate.expiresAtMs ?? 0
    return {
      url: `https://${address.name}`,
      allowsLogin: address.allowsLogin,
      otherMember:
        server === undefined || server === peerId ? '' : (members.names().get(server) ?? server),
      relays,
      isServing: relays.length > 0 && expiresAtMs > clock.now(),
      expiresAtMs,
      problem: cause?.message ?? '',
      hint: cause?.hint ?? '',
    }
  }

  /** Reports a name that no relay passes on, or else a certificate that can't be got or renewed. */
  facts(): (Fact & { cause: DpsError })[] {
    if (this.#served === undefined) return []
    const { address, certificate } = this.#served
    const { name: subject } = address
    const refusal = this.#components.claims?.refusal
    if (refusal !== undefined) return [{ code: 'web-name-refused', subject, cause: refusal }]
    const { failure, expiresAtMs } = certificate
    if (failure === undefined) return []
    const what = `can't ${expiresAtMs ? 'renew the' : 'get a'} certificate from ${failure.message}`
    const advice =
      failure.code === 'FAILED_PRECONDITION'
        ? `check that ${subject} points to the relay, and that port 443 is open there`
        : 'the node retries after a few minutes at first, and later twice a day'
    const hint = `${advice}; to retry at once, ${webCommandHint(address)}`
    const cause = new DpsError(failure.code, what, { hint })
    const leftMs = expiresAtMs && expiresAtMs - this.#components.clock.now()
    return [{ code: 'web-certificate-failing', subject, cause, leftMs: Math.max(0, leftMs ?? 0) }]
  }

  /**
   * Sets the address with this node as its server, or removes it if the name is empty. It waits a while
   * for the certificate, and the result says whether that has arrived.
   *
   * @throws INVALID_ARGUMENT if the name or URL is malformed, FAILED_PRECONDITION if the drive has no
   *   relay, and the errors of `WebClaims.check`
   */
  async set(
    request: WebRequest & { dryRun: boolean },
    options: AbortOptions,
  ): Promise<WebAddressStatus | undefined> {
    const { metadata, claims, peerId } = this.#components
    const web = request.name === '' ? undefined : { ...validated(request), peerId }
    if (web !== undefined) {
      if (claims === undefined || readRelays(await metadata.read(options)).length === 0) {
        throw new DpsError('FAILED_PRECONDITION', 'this node has no relay', {
          hint: `add one with: dps-node relay add CODE --web ${web.name}`,
        })
      }
      await claims.check(web.name, options)
    }
    if (request.dryRun) return undefined
    await metadata.execute({ type: 'setWebAddress', ...(web && { web }) }, options)
    await metadata.read(options)
    const settle = async (signal: AbortSignal) => {
      this.#worker.wake()
      await this.#worker.settled({ signal })
      await claims?.settled({ signal })
      await this.#served?.certificate.retry({ signal })
    }
    // The work continues in the background, and the status reports how far it has come.
    await withDeadline(CERTIFICATE_WAIT_MS, 'the certificate', settle, options).catch(() => {})
    return this.status()
  }

  /**
   * Returns the peer id of the member that should serve the address. All members choose the same one.
   * Undefined if none can, or if this node's state is no longer the drive's.
   */
  #serverOf(view: Getter): string | undefined {
    const chosen = readWebAddress(view)?.peerId
    if (chosen === undefined) return undefined
    const { members, cluster } = this.#components
    if (cluster.isFenced) return undefined
    // A member that is a relay isn't attached to itself.
    const relays = readRelays(view).map(({ peerId }) => peerId)
    const rankOf = ({ peerId, kind }: NodeRecord) =>
      `${peerId === chosen ? 0 : kind === 'full-time' ? 1 : 2} ${peerId}`
    return members.records
      .filter(({ peerId, state }) => members.isMember(peerId) && SERVING_STATES.includes(state))
      .filter(({ peerId, machine }) => !machine && !relays.includes(peerId))
      .sort((a, b) => (rankOf(a) < rankOf(b) ? -1 : 1))[0]?.peerId
  }

  /** Serves the address in this state, or nothing. A change closes the connections of all browsers. */
  async #serve(view: Getter | undefined): Promise<void> {
    const { claims, serve, table, clock, log } = this.#components
    const address = view && readWebAddress(view)
    const before = this.#served
    if (claims === undefined || isSameSite(address, before?.address)) return
    this.#served = undefined
    await claims.use(undefined)
    await before?.certificate.stop()
    if (address === undefined) return
    const isReachable = () => claims.relays.length > 0
    const parts = { table, isReachable, clock, timers: systemTimers, log }
    const certificate = new WebCertificate(parts, address)
    await certificate.start()
    this.#served = { address, certificate }
    await claims.use({
      name: address.name,
      onClaimed: () => certificate.onReachable(),
      accept: (socket, from) =>
        certificate.secure(socket, (secured) => serve(secured, from, address)),
    })
  }
}

function validated({ name: given, allowsLogin, acmeUrl }: WebRequest): Omit<WebAddress, 'peerId'> {
  const name = parseWebName(given)
  if (name === undefined)
    throw new DpsError('INVALID_ARGUMENT', 'the web address must be a name like drive.example.org')
  const url = URL.parse(acmeUrl || LETS_ENCRYPT)
  if (url?.protocol !== 'https:' || url.href.length > ACME_URL_LENGTH_MAX)
    throw new DpsError('INVALID_ARGUMENT', 'the ACME directory must be an https:// URL')
  return { name, allowsLogin, acmeUrl: url.href }
}

function isSameSite(a: WebAddress | undefined, b: WebAddress | undefined): boolean {
  return a?.name === b?.name && a?.acmeUrl === b?.acmeUrl && a?.allowsLogin === b?.allowsLogin
}
