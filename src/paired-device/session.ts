/** A device's connection to a single node that has accepted its token. */
import type { Stream } from '@libp2p/interface'
import {
  DEVICE_API_PROTOCOL,
  DEVICE_PROTOCOL,
  type DeviceHello,
  decodeNotice,
  encodeHello,
  type KnownNode,
  NOTICE_EVERY_MS,
  type NodeNotice,
} from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import { messagesOf, type PeerConnection, type StreamMessages } from '../network/index.js'

const NOTICE_BYTES_MAX = 512 * 1024
/**
 * Number of consecutive liveness checks without incoming data after which a node is considered
 * unresponsive. Checks are counted instead of measuring elapsed time, so that a device that was
 * busy or asleep can read pending data first.
 */
const SILENT_CHECKS = 3
const POLL_MS = NOTICE_EVERY_MS

export interface SessionRoute {
  node: KnownNode
  line: PeerConnection
  /** The member that relays the connection, if it isn't direct. */
  relay?: NodeSession | undefined
}

/** A node's response to a device's request. */
export interface Greeting {
  notice: NodeNotice
  /** The stream on which later notices arrive. */
  messages: StreamMessages
  /** How long it took, in milliseconds. */
  tookMs: number
}

/** Opens a device protocol stream, sends `hello`, and waits for the node's first status notice. */
export async function ask(
  line: PeerConnection,
  hello: DeviceHello,
  signal: AbortSignal,
): Promise<Greeting> {
  const startedMs = performance.now()
  const messages = messagesOf(await line.openStream(DEVICE_PROTOCOL, signal), NOTICE_BYTES_MAX)
  await messages.write(encodeHello(hello), { signal })
  const notice = decodeNotice(await messages.read({ signal }))
  return { notice, messages, tookMs: performance.now() - startedMs }
}

/**
 * An authenticated connection to one node. It follows the node's status notices, and closes itself
 * if the node stops responding or rejects the device.
 */
export class NodeSession {
  readonly node: KnownNode
  readonly line: PeerConnection
  readonly relay: NodeSession | undefined
  /** How long the node took to accept the device, in milliseconds. */
  readonly greetingMs: number
  /** The most recent notice from the node. Its `nodes` list is never empty. */
  notice: NodeNotice
  /** True if no other session uses this session's relay, so that both can be closed together. */
  ownsRelay = false
  onNotice: (() => void) | undefined
  onEnd: ((reason: DpsError) => void) | undefined
  readonly #watch: NodeJS.Timeout
  #closing: Promise<unknown> | undefined

  constructor({ node, line, relay }: SessionRoute, { notice, messages, tookMs }: Greeting) {
    this.greetingMs = tookMs
    this.node = node
    this.line = line
    this.relay = relay
    this.notice = notice
    let receivedBytes = line.receivedBytes
    let silentChecks = 0
    this.#watch = setInterval(() => {
      silentChecks = line.receivedBytes === receivedBytes ? silentChecks + 1 : 0
      receivedBytes = line.receivedBytes
      if (silentChecks >= SILENT_CHECKS)
        void this.close(this.unreachableError('stopped responding'))
    }, POLL_MS)
    void this.#follow(messages)
  }

  /** Whether the session is usable. It becomes false as soon as `close` is called. */
  get isOpen(): boolean {
    return this.#closing === undefined
  }

  /** The name of the member or relay that the connection leads through. Undefined if it is direct. */
  get relayName(): string | undefined {
    return this.relay?.name ?? this.line.relayName
  }

  /** The node's display name. */
  get name(): string {
    const { peerId } = this.node
    return nameOf(this.notice.nodes.find((node) => node.peerId === peerId) ?? this.node)
  }

  /**
   * Opens a new stream to the node's API.
   *
   * @throws UNAVAILABLE if the stream can't be opened
   */
  async openApi(): Promise<Stream> {
    try {
      return await this.line.openStream(DEVICE_API_PROTOCOL)
    } catch (cause) {
      throw this.unreachableError('is not accepting connections', cause)
    }
  }

  /** Closes the session, and also its relay if it owns it. This is idempotent and never rejects. */
  async close(reason = this.unreachableError('is no longer used')): Promise<void> {
    if (this.#closing === undefined) {
      clearInterval(this.#watch)
      // Close the connection asynchronously, so that calls in flight fail with `reason` first.
      this.#closing = Promise.resolve()
        .then(() => this.line.close())
        .then(() => (this.ownsRelay ? this.relay?.close() : undefined))
      this.onEnd?.(reason)
    }
    await this.#closing
  }

  /**
   * Creates an UNAVAILABLE error (NODE_UNREACHABLE) with the message "the node NAME", followed by
   * `what`.
   */
  unreachableError(what: string, cause?: unknown): DpsError {
    return new DpsError('UNAVAILABLE', `the node ${this.name} ${what}`, {
      reason: 'NODE_UNREACHABLE',
      cause,
    })
  }

  async #follow(messages: StreamMessages): Promise<void> {
    try {
      for (;;) {
        const notice = decodeNotice(await messages.read())
        if (notice.verdict === 'unknown') return await this.close(removedError())
        if (notice.verdict !== 'accepted')
          return await this.close(this.unreachableError('rejected this device'))
        this.notice = notice.nodes.length > 0 ? notice : { ...notice, nodes: this.notice.nodes }
        this.onNotice?.()
      }
    } catch (cause) {
      await this.close(this.unreachableError('closed the connection', cause))
    }
  }
}

/** Returns a node's name, or the last six characters of its peer id if it has no name. */
export function nameOf({ name, peerId }: KnownNode): string {
  return name || `…${peerId.slice(-6)}`
}

/** Creates the UNAUTHENTICATED error for a device whose token has been revoked. */
export function removedError(): DpsError {
  return new DpsError('UNAUTHENTICATED', 'this device was removed from its drive', {
    hint: 'local files are kept; to join again with a new code, first run: dps-node device leave',
  })
}
