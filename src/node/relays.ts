/** Keeps this member attached to the relays in the replicated state, and changes that list. */
import {
  type AbortOptions,
  DpsError,
  MINUTE_MS,
  PacedWorker,
  type Part,
  systemTime,
} from '../base/index.js'
import type { RelayControl } from '../gateway/index.js'
import {
  decodeRelayCode,
  type Getter,
  type Metadata,
  RELAYS_KEY,
  RELAYS_MAX,
  readRelays,
} from '../metadata/index.js'
import type { GrantFile, Host, RelayGrant, RelayStatus } from '../network/index.js'
import type { Log } from '../observability/index.js'
import { relayName } from '../parsing/index.js'

export interface DriveRelaysComponents {
  /** Undefined if the node runs without a network, or is a protected disk. */
  attachments: Host['relays'] | undefined
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  /** Returns the state of this node's replica if it is open. Does not require a quorum. */
  state(): Getter | undefined
  /** The copy of the list for temporary publishers, which can't read the replica. */
  file: Pick<GrantFile, 'write'>
  /** Called when this node's addresses may have changed. */
  onChange(): void
  log: Log
}

/** Service that manages the drive's relays. */
export class DriveRelays implements Part, RelayControl {
  readonly serviceId = 'relays'
  readonly #components: DriveRelaysComponents
  readonly #worker: PacedWorker

  constructor(components: DriveRelaysComponents) {
    this.#components = components
    const { metadata, state, file, log } = components
    const step = async () => {
      const view = state()
      // A member whose replica has stopped stays reachable, so that its owner can see why.
      if (view === undefined) return MINUTE_MS
      await this.#follow(view)
      await file.write(readRelays(view))
      return undefined
    }
    this.#worker = new PacedWorker({ ...systemTime, log }, step, {
      name: this.serviceId,
      follow: (worker) => [metadata.onApplied(() => worker.wake(), [RELAYS_KEY])],
      retryMaxMs: MINUTE_MS,
    })
  }

  /** Attaches to the drive's relays in the background. */
  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Stops following the replicated state. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Lists the relays according to this node's replica, with this node's connection to each. */
  list(): RelayStatus[] {
    const { attachments, state } = this.#components
    const view = state()
    return (view ? readRelays(view) : []).map((relay) => {
      const unconnected = { isConnected: false, problem: 'this node is not on the network' }
      const { peerId } = relay
      return attachments?.statusOf(relay) ?? { name: relayName(relay), peerId, ...unconnected }
    })
  }

  /**
   * Redeems a code from `relay invite`. It replaces an earlier code of the same relay.
   *
   * @throws INVALID_ARGUMENT if the code is malformed, and the errors of `RelayAttachments.check`
   */
  async add(
    text: string,
    { dryRun, credential, ...options }: AbortOptions & { dryRun: boolean; credential: Uint8Array },
  ): Promise<RelayStatus> {
    const { attachments, metadata } = this.#components
    const code = { ...decodeRelayCode(text), ...(credential.length > 0 && { credential }) }
    if (attachments === undefined) {
      throw new DpsError('FAILED_PRECONDITION', 'this node runs without a network', {
        hint: 'start it in a mode other than local_only',
      })
    }
    const relays = readRelays(await metadata.read(options))
    const previous = relays.find(({ peerId }) => peerId === code.peerId)
    if (previous === undefined && relays.length >= RELAYS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `a drive can have at most ${RELAYS_MAX} relays`, {
        hint: 'first remove one with: dps-node relay rm RELAY',
      })
    }
    await attachments.check(code, options)
    if (dryRun) return attachments.statusOf(code)
    return attachments.redeem(code, (grant) => this.#set(code.peerId, grant, options), previous)
  }

  /**
   * Removes a relay, given its name or peer id.
   *
   * @throws NOT_FOUND if the drive has no such relay
   */
  async remove(given: string, options: AbortOptions): Promise<void> {
    const relays = readRelays(await this.#components.metadata.read(options))
    // A relay that was set up again at the same address has the same name. The older one goes first.
    const relay = relays.find((each) => given === each.peerId || given === relayName(each))
    if (relay !== undefined) return this.#set(relay.peerId, undefined, options)
    throw new DpsError('NOT_FOUND', `the drive has no relay named ${given}`, {
      hint: 'list the relays with: dps-node relay ls',
    })
  }

  async #set(peerId: string, grant: RelayGrant | undefined, options: AbortOptions): Promise<void> {
    const { metadata } = this.#components
    // A restored grant may have a changed credential, which the leader then changes once more.
    const changes = grant?.changes && { former: grant.changes.former, lockedOut: [] }
    const relay = grant && { ...grant, changes }
    await metadata.execute({ type: 'setRelay', peerId, ...(relay && { relay }) }, options)
    await this.#follow(await metadata.read(options))
  }

  async #follow(view: Getter): Promise<void> {
    await this.#components.attachments?.use(readRelays(view))
    this.#components.onChange()
  }
}
