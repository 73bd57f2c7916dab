/**
 * Connects a device's API clients to the best available node, and fails over to another node when
 * necessary.
 */

import type { KnownNode } from '../api-protocol/index.js'
import { DpsError, isOthersFolder, PacedWorker, systemTime, toDpsError } from '../base/index.js'
import { ApiClient, type ApiClientInit } from '../client/index.js'
import { Dialer, StreamSocket } from '../network/index.js'
import type { Log } from '../observability/index.js'
import { type DeviceFile, mergeNodes, nodesAt, readDeviceFile, writeDeviceFile } from './file.js'
import { findNode, rankOf } from './search.js'
import type { NodeSession } from './session.js'

export interface DeviceLinkInit {
  /**
   * Additional multiaddrs for the nodes, each ending with its peer id. They are tried before the
   * known addresses.
   * @default none
   */
  addrs?: readonly string[]
  /**
   * Whether to search the local network with mDNS when no node is reachable.
   * @default false
   */
  mdns?: boolean
  /**
   * The logger for connection changes and errors.
   * @default nothing is logged
   */
  log?: Log
  /**
   * Whether this process holds the data directory's lock. Otherwise, root doesn't write to another
   * user's directory, because that user could no longer read the device file.
   * @default false
   */
  holdsLock?: boolean
}

export interface DeviceLinkStatus {
  name: string
  id: string
  clusterId: string
  /** The name of the connected node, or null if there is no connection. */
  node: string | null
  /** The name of the member or relay that passes the connection on, or null for a direct connection. */
  relay: string | null
  hasQuorum: boolean
  /**
   * The error from the last connection attempt or disconnect. Null if the device is connected or
   * has not tried to connect yet.
   */
  error: { code: string; message: string; hint: string } | null
}

/**
 * How long to wait for the current node to regain its quorum before searching for another node. The
 * delay leaves time for a leader election.
 */
const NO_QUORUM_MS = 2_000
const NO_QUORUM_MS_MAX = 30_000
/** Interval between searches for a better node while the current one is working. */
const BETTER_EVERY_MS = 5 * 60_000
/**
 * How long a working connection must be idle before switching to a better node, because switching
 * aborts the calls in flight.
 */
const QUIET_MS = 10_000

/**
 * A device's connection to its cluster, which uses one node at a time. Call `close` when you are
 * done.
 */
export class DeviceLink {
  /** Called when a node has been selected, and when its connection ends. */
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
  /** Total traffic, in bytes, of the sockets that have been closed. */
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
   * Creates a link from the token and node list in the data directory. It doesn't connect until a
   * call is made.
   *
   * @throws FAILED_PRECONDITION if the directory doesn't belong to a device, DATA_LOSS if its
   *   device file is corrupt
   */
  static open(dataDir: string, init: DeviceLinkInit = {}): DeviceLink {
    return new DeviceLink(dataDir, init)
  }

  /**
   * Returns an API client that sends its calls over this link. In addition to their usual errors,
   * calls fail with UNAVAILABLE (NODE_UNREACHABLE) if no node responds or the connection is lost,
   * and with UNAUTHENTICATED if the device was removed. The next call then searches for a node
   * again.
   */
  client(init: Pick<ApiClientInit, 'onStale' | 'onClose' | 'checksVersion'> = {}): ApiClient {
    const { token } = this.#file
    return new ApiClient({ ...init, url: 'http://localhost', token, connect: () => this.socket() })
  }

  /** Returns the device's identity and current connection state, without trying to connect. */
  status(): DeviceLinkStatus {
    const { name, id, clusterId } = this.#file
    const [session, error] = [this.#session, this.#error]
    return {
      name,
      id,
      clusterId,
      node: session?.name ?? null,
      relay: session?.relayName ?? null,
      hasQuorum: session?.notice.hasQuorum ?? false,
      error: error ? { code: error.code, message: error.message, hint: error.hint ?? '' } : null,
    }
  }

  /**
   * Connects to a node, unless already connected. It rejects with the same errors as the calls of
   * {@link client}.
   */
  async connect(): Promise<void> {
    await this.#current()
  }

  /**
   * Closes the connection, cancels any search, and waits for pending writes to the device file.
   * Calls in flight fail with CANCELLED.
   */
  async close(): Promise<void> {
    this.#closed.abort(new DpsError('CANCELLED', 'the device is stopping'))
    await Promise.all([this.#improver.stop(), this.#searching?.catch(() => {})])
    await this.#session?.close(this.#closed.signal.reason)
    await Promise.all([this.#saved, this.#dialer?.then((dialer) => dialer.close())])
  }

  /**
   * Opens a connection to the node's API, for requests that carry a token themselves. It is
   * destroyed with the errors that the calls of {@link client} fail with.
   */
  socket(): StreamSocket {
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
    const options = { mdns, punches: true }
    return await findNode(await this.#dialer, all, { token, clusterId }, signal, options)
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
    const through = session.relayName === undefined ? '' : ` through ${session.relayName}`
    this.#init.log?.info({ peer: session.node.peerId }, `connected to ${session.name}${through}`)
    this.onChange?.()
    return session
  }

  #noteError(error: DpsError): void {
    if (this.#closed.signal.aborted) return
    const isNews = error.message !== this.#error?.message
    this.#error = error
    // Log unavailability only as info, because being offline is normal for a laptop.
    if (isNews) this.#init.log?.[error.code === 'UNAVAILABLE' ? 'info' : 'error'](error.message)
  }

  /**
   * Saves the cluster details reported by a node that has a quorum. The file is written only if
   * they have changed.
   */
  #learn({ notice: { clusterId, name, nodes } }: NodeSession): void {
    const file = { ...this.#file, name, clusterId, nodes: mergeNodes(this.#file.nodes, nodes) }
    if (nodes.length === 0 || JSON.stringify(file) === JSON.stringify(this.#file)) return
    this.#file = file
    this.#saved = this.#saved
      .then(async () => {
        if (!this.#init.holdsLock && isOthersFolder(this.#dataDir)) return
        // Another process may have made the device leave the cluster in the meantime.
        if (readDeviceFile(this.#dataDir).id === file.id) await writeDeviceFile(this.#dataDir, file)
      })
      .catch((err) => this.#init.log?.warn({ err }, 'could not save the addresses of the nodes'))
  }

  /**
   * Switches to a better node if there is one, for example when the device is back on its home
   * network. Returns the delay until the next check.
   */
  async #improve(signal: AbortSignal): Promise<number> {
    const session = this.#session
    const { nodes } = this.#file
    if (session === undefined || rankOf(session, nodes) === 0) return BETTER_EVERY_MS
    const isBusy = () => this.#hasTraffic() && session.notice.hasQuorum
    if (isBusy()) return QUIET_MS
    const found = await this.#search(signal).catch(() => undefined)
    const isBetter = found !== undefined && rankOf(found, nodes) < rankOf(session, nodes)
    if (isBetter && this.#session === session && !isBusy() && !signal.aborted) {
      // Close and switch synchronously, so that no call starts a search in between.
      void session.close(session.unreachableError(`was replaced by ${found.name}`))
      this.#use(found)
    } else await found?.close()
    if (this.#session?.notice.hasQuorum !== false) return BETTER_EVERY_MS
    this.#retryMs = Math.min(2 * this.#retryMs, NO_QUORUM_MS_MAX)
    return this.#retryMs
  }

  /** Checks whether any call has sent or received data since the previous check. */
  #hasTraffic(): boolean {
    const before = this.#seenTrafficBytes
    this.#seenTrafficBytes = this.#pastTrafficBytes
    for (const { trafficBytes } of this.#sockets) this.#seenTrafficBytes += trafficBytes
    return this.#seenTrafficBytes !== before
  }
}

/**
 * Adds multiaddrs to the known nodes with matching peer ids. Addresses of other peers are ignored,
 * because they must never receive the token.
 */
export function withAddrs(nodes: readonly KnownNode[], addrs: readonly string[]): KnownNode[] {
  const given = nodesAt(addrs)
  return nodes.map((node) => {
    const more = given.find(({ peerId }) => peerId === node.peerId)?.addrs ?? []
    return { ...node, addrs: [...new Set([...more, ...node.addrs])] }
  })
}
