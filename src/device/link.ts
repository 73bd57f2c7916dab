/** Gives API clients their connections to whichever node is best, and changes the node when it fails. */
import { DpsError, PacedWorker, systemTime, toDpsError } from '../base/index.js'
import { ApiClient, type ApiClientInit } from '../client/index.js'
import type { KnownNode } from '../contract/index.js'
import { Dialer, StreamSocket } from '../network/index.js'
import type { Log } from '../observability/index.js'
import { type DeviceFile, mergeNodes, nodesAt, readDeviceFile, writeDeviceFile } from './file.js'
import { findNode, rankOf } from './search.js'
import type { NodeSession } from './session.js'

export interface DeviceLinkInit {
  /** Further multiaddrs of the nodes, each with its peer id. They are tried first. @default none */
  addrs?: readonly string[]
  /** Whether it asks the local network for its nodes while it reaches none. @default false */
  mdns?: boolean
  /** @default nothing is logged */
  log?: Log
}

export interface DeviceLinkStatus {
  name: string
  id: string
  clusterId: string
  /** The name of the node in use. Null without a connection. */
  node: string | null
  /** The name of the member that passes on the connection. Null for a direct one. */
  relay: string | null
  hasQuorum: boolean
  /** Why there is no connection. Null if there is one, or none was tried yet. */
  error: { code: string; message: string; hint: string } | null
}

/** An election takes a moment, so a node without a leader is not left at once. */
const NO_QUORUM_MS = 2_000
const NO_QUORUM_MS_MAX = 30_000
/** Time between two searches for a better node, while the current one works. */
const BETTER_EVERY_MS = 5 * 60_000
/** A node that works is left only after this long without traffic, because running calls end. */
const QUIET_MS = 10_000

/** The connection of a device to its cluster. It uses one node at a time. Call `close` at the end. */
export class DeviceLink {
  /** Runs when a node has been chosen, and when its connection has ended. */
  onChange: (() => void) | undefined
  readonly #dataDir: string
  readonly #init: DeviceLinkInit
  readonly #closed = new AbortController()
  readonly #sockets = new Set<StreamSocket>()
  readonly #improver: PacedWorker
  #file: DeviceFile
  #saved: Promise<void> = Promise.resolve()
  #dialer: Promise<Dialer> | undefined
  #session: NodeSession | undefined
  #searching: Promise<NodeSession> | undefined
  #error: DpsError | undefined
  #retryMs = NO_QUORUM_MS
  /** That of the sockets which are closed. */
  #pastTrafficBytes = 0
  #seenTrafficBytes = -1

  private constructor(dataDir: string, init: DeviceLinkInit) {
    this.#dataDir = dataDir
    this.#init = init
    this.#file = readDeviceFile(dataDir)
    const components = { ...systemTime, log: init.log ?? {} }
    this.#improver = new PacedWorker(components, (signal) => this.#improve(signal), {
      name: 'better-node',
    })
    this.#improver.start(BETTER_EVERY_MS)
  }

  /**
   * Reads the device's token and its list of nodes. Connects only when a call needs it.
   *
   * @throws FAILED_PRECONDITION if the directory is not that of a device, DATA_LOSS if its file is damaged
   */
  static open(dataDir: string, init: DeviceLinkInit = {}): DeviceLink {
    return new DeviceLink(dataDir, init)
  }

  /**
   * Returns a client that calls through this link. Besides their own errors, its calls fail with UNAVAILABLE and the
   * reason NODE_UNREACHABLE if no node answers or the node was lost, and with UNAUTHENTICATED if the device was
   * removed. The next call searches for a node again.
   */
  client(init: Pick<ApiClientInit, 'onStale' | 'onClose'> = {}): ApiClient {
    const { token } = this.#file
    return new ApiClient({ ...init, url: 'http://localhost', token, connect: () => this.#socket() })
  }

  status(): DeviceLinkStatus {
    const { name, id, clusterId } = this.#file
    const [session, error] = [this.#session, this.#error]
    return {
      name,
      id,
      clusterId,
      node: session?.name ?? null,
      relay: session?.relay?.name ?? null,
      hasQuorum: session?.notice.hasQuorum ?? false,
      error: error ? { code: error.code, message: error.message, hint: error.hint ?? '' } : null,
    }
  }

  /** Resolves when there is a node to use. Rejects like the calls of {@link client}. */
  async connect(): Promise<void> {
    await this.#current()
  }

  async close(): Promise<void> {
    this.#closed.abort(new DpsError('CANCELLED', 'the device is stopping'))
    await Promise.all([this.#improver.stop(), this.#searching?.catch(() => {})])
    await this.#session?.close(this.#closed.signal.reason)
    await Promise.all([this.#saved, this.#dialer?.then((dialer) => dialer.close())])
  }

  #socket(): StreamSocket {
    const socket = new StreamSocket(this.#current().then((session) => session.openApi()))
    this.#sockets.add(socket)
    socket.once('close', () => {
      this.#sockets.delete(socket)
      this.#pastTrafficBytes += socket.trafficBytes
    })
    return socket
  }

  async #current(): Promise<NodeSession> {
    if (this.#session !== undefined) return this.#session
    this.#searching ??= this.#search(this.#closed.signal)
      .then(
        (session) => this.#use(session),
        (thrown) => {
          this.#noteError(toDpsError(thrown))
          throw thrown
        },
      )
      .finally(() => {
        this.#searching = undefined
      })
    return await this.#searching
  }

  async #search(signal: AbortSignal): Promise<NodeSession> {
    signal.throwIfAborted()
    this.#dialer ??= Dialer.create()
    const { token, clusterId, nodes } = this.#file
    const all = withAddrs(nodes, this.#init.addrs ?? [])
    const mdns = this.#init.mdns === true && this.#session === undefined
    return await findNode(await this.#dialer, all, { token, clusterId }, signal, { mdns })
  }

  #use(session: NodeSession): NodeSession {
    this.#session = session
    this.#error = undefined
    this.#retryMs = NO_QUORUM_MS
    let hadQuorum = true
    session.onNotice = () => {
      const { hasQuorum } = session.notice
      if (hasQuorum) this.#learn(session)
      else if (hadQuorum) this.#improver.wakeWithin(NO_QUORUM_MS)
      hadQuorum = hasQuorum
    }
    session.onEnd = (reason) => {
      this.#session = undefined
      for (const socket of this.#sockets) socket.destroy(reason)
      this.#noteError(reason)
      this.onChange?.()
    }
    session.onNotice()
    const through = session.relay === undefined ? '' : ` through ${session.relay.name}`
    this.#init.log?.info({ peer: session.node.peerId }, `connected to ${session.name}${through}`)
    this.onChange?.()
    return session
  }

  #noteError(error: DpsError): void {
    if (this.#closed.signal.aborted) return
    const isNews = error.message !== this.#error?.message
    this.#error = error
    // Being offline is normal for a laptop.
    if (isNews) this.#init.log?.[error.code === 'UNAVAILABLE' ? 'info' : 'error'](error.message)
  }

  /** Keeps what a node with a quorum says about the cluster. The file is written only if that has changed. */
  #learn({ notice: { clusterId, name, nodes } }: NodeSession): void {
    const file = { ...this.#file, name, clusterId, nodes: mergeNodes(this.#file.nodes, nodes) }
    if (nodes.length === 0 || JSON.stringify(file) === JSON.stringify(this.#file)) return
    this.#file = file
    this.#saved = this.#saved
      .then(async () => {
        // Another process may have left the cluster meanwhile.
        if (readDeviceFile(this.#dataDir).id === file.id) await writeDeviceFile(this.#dataDir, file)
      })
      .catch((err) => this.#init.log?.warn({ err }, 'could not save the addresses of the nodes'))
  }

  /** Changes to a better node, for example when the device has come home. */
  async #improve(signal: AbortSignal): Promise<number> {
    const session = this.#session
    const { nodes } = this.#file
    if (session === undefined || rankOf(session, nodes) === 0) return BETTER_EVERY_MS
    const isBusy = () => this.#hasTraffic() && session.notice.hasQuorum
    if (isBusy()) return QUIET_MS
    const found = await this.#search(signal).catch(() => undefined)
    const isBetter = found !== undefined && rankOf(found, nodes) < rankOf(session, nodes)
    if (isBetter && this.#session === session && !isBusy() && !signal.aborted) {
      // Both in one turn, so that no call searches in between.
      void session.close(session.lost(`was replaced by ${found.name}`))
      this.#use(found)
    } else await found?.close()
    if (this.#session?.notice.hasQuorum !== false) return BETTER_EVERY_MS
    this.#retryMs = Math.min(2 * this.#retryMs, NO_QUORUM_MS_MAX)
    return this.#retryMs
  }

  /** Whether calls have sent or received anything since this was last asked. */
  #hasTraffic(): boolean {
    const before = this.#seenTrafficBytes
    this.#seenTrafficBytes = this.#pastTrafficBytes
    for (const { trafficBytes } of this.#sockets) this.#seenTrafficBytes += trafficBytes
    return this.#seenTrafficBytes !== before
  }
}

/** Adds multiaddrs to the nodes whose peer ids they have. Other peers must never get the token. */
export function withAddrs(nodes: readonly KnownNode[], addrs: readonly string[]): KnownNode[] {
  const given = nodesAt(addrs)
  return nodes.map((node) => {
    const more = given.find(({ peerId }) => peerId === node.peerId)?.addrs ?? []
    return { ...node, addrs: [...new Set([...more, ...node.addrs])] }
  })
}
