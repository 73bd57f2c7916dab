/** The connection of a device to one node that has accepted its token. */
import type { Stream } from '@libp2p/interface'
import { DpsError } from '../base/index.js'
import {
  DEVICE_API_PROTOCOL,
  DEVICE_PROTOCOL,
  type DeviceHello,
  decodeNotice,
  encodeHello,
  type KnownNode,
  NOTICE_EVERY_MS,
  type NodeNotice,
} from '../contract/index.js'
import { messagesOf, type PeerConnection, type StreamMessages } from '../network/index.js'

const NOTICE_BYTES_MAX = 512 * 1024
/**
 * A node is silent if nothing arrives between so many looks. They are counted and not timed, so a device that was
 * busy or asleep first reads what has arrived.
 */
const SILENT_LOOKS = 3
const LOOK_MS = NOTICE_EVERY_MS

export interface SessionRoute {
  node: KnownNode
  line: PeerConnection
  /** The member that passes on the connection. */
  relay?: NodeSession | undefined
}

/** Sends a request, and returns the first notice. */
export async function ask(
  line: PeerConnection,
  hello: DeviceHello,
  signal: AbortSignal,
): Promise<{ notice: NodeNotice; messages: StreamMessages }> {
  const messages = messagesOf(await line.openStream(DEVICE_PROTOCOL, signal), NOTICE_BYTES_MAX)
  await messages.write(encodeHello(hello), { signal })
  return { notice: decodeNotice(await messages.read({ signal })), messages }
}

export class NodeSession {
  readonly node: KnownNode
  readonly line: PeerConnection
  readonly relay: NodeSession | undefined
  /** The latest one. Its `nodes` are never empty. */
  notice: NodeNotice
  /** True if no other session uses its relay. */
  ownsRelay = false
  onNotice: (() => void) | undefined
  onEnd: ((reason: DpsError) => void) | undefined
  readonly #watch: NodeJS.Timeout
  #closing: Promise<unknown> | undefined

  constructor({ node, line, relay }: SessionRoute, notice: NodeNotice, messages: StreamMessages) {
    this.node = node
    this.line = line
    this.relay = relay
    this.notice = notice
    let receivedBytes = line.receivedBytes
    let silentLooks = 0
    this.#watch = setInterval(() => {
      silentLooks = line.receivedBytes === receivedBytes ? silentLooks + 1 : 0
      receivedBytes = line.receivedBytes
      if (silentLooks >= SILENT_LOOKS) void this.close(this.lost('has stopped answering'))
    }, LOOK_MS)
    void this.#follow(messages)
  }

  get isOpen(): boolean {
    return this.#closing === undefined
  }

  /** The name of the node for people. */
  get name(): string {
    const { peerId } = this.node
    return nameOf(this.notice.nodes.find((node) => node.peerId === peerId) ?? this.node)
  }

  /** @throws UNAVAILABLE */
  async openApi(): Promise<Stream> {
    try {
      return await this.line.openStream(DEVICE_API_PROTOCOL)
    } catch (cause) {
      throw this.lost('accepts no connection', cause)
    }
  }

  /** Also closes a relay that it owns. Never rejects. */
  async close(reason = this.lost('is no longer used')): Promise<void> {
    if (this.#closing === undefined) {
      clearInterval(this.#watch)
      // A moment later, so that running calls fail with this reason.
      this.#closing = Promise.resolve()
        .then(() => this.line.close())
        .then(() => (this.ownsRelay ? this.relay?.close() : undefined))
      this.onEnd?.(reason)
    }
    await this.#closing
  }

  lost(what: string, cause?: unknown): DpsError {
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
        if (notice.verdict !== 'accepted') return await this.close(this.lost('refuses this device'))
        this.notice = notice.nodes.length > 0 ? notice : { ...notice, nodes: this.notice.nodes }
        this.onNotice?.()
      }
    } catch (cause) {
      await this.close(this.lost('closed the connection', cause))
    }
  }
}

export function nameOf({ name, peerId }: KnownNode): string {
  return name || `…${peerId.slice(-6)}`
}

export function removedError(): DpsError {
  return new DpsError('UNAUTHENTICATED', 'this device was removed from its drive', {
    hint: 'its files stay here; to join again with a new code, first run: dps-node device leave',
  })
}
