/** Runs a complete peer embedded in another program. */
import { DpsError } from '../base/index.js'
import { ApiClient, type ApiClientInit, isDevice } from '../client/index.js'
import { loadSettingsWithSources, parseSettingValue } from '../config/index.js'
import { createNode, type DpsNode } from '../node/index.js'

/** Options of {@link startPeer}. */
export interface EmbeddedPeerOptions extends Pick<ApiClientInit, 'onStale'> {
  /**
   * Directory in which the peer stores its identity and data. It is created if it does not exist.
   */
  dataDir: string
  /**
   * Settings that override the environment and `config.toml`. They use the same keys and value
   * formats as that file (docs/reference/settings.md), for example `{ 'network.mdns': false,
   * 'store.capacity': '10GiB' }`.
   */
  settings?: Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>
}

/** API client for a peer that runs in this process. Calling `close` also stops the peer. */
export class EmbeddedPeer extends ApiClient {
  /** The libp2p peer id, such as `12D3KooW…`. */
  readonly peerId: string
  readonly #node: DpsNode

  /**
   * Takes ownership of a node that is already running. Use {@link startPeer} to start a node and
   * wrap it in one step.
   */
  constructor(node: DpsNode, { onStale }: Pick<ApiClientInit, 'onStale'> = {}) {
    super({ ...node.api, onStale, onClose: () => node.stop() })
    this.peerId = node.peerId
    this.#node = node
    // `dps-node stop` only requests a shutdown, so carry it out here. `close` reports any errors.
    node.stopped.then(() => node.stop()).catch(() => {})
  }

  /**
   * Returns the multiaddrs at which other peers can reach this peer, for use in their
   * `network.bootstrap` setting or `node.swarmConnect`.
   */
  addrs(): string[] {
    return this.#node.addrs()
  }
}

/**
 * Starts a peer in this process and returns its client. By default the peer picks free ports and
 * logs only warnings and errors, to stderr. Like any node, it listens for peers on all interfaces
 * and discovers them with mDNS.
 *
 * @throws INVALID_ARGUMENT if a setting is unknown or has an invalid value
 * @throws FAILED_PRECONDITION if the data directory is in use or belongs to a device, or a port is
 *   in use
 * @throws DATA_LOSS if stored data is corrupt
 */
export async function startPeer(options: EmbeddedPeerOptions): Promise<EmbeddedPeer> {
  // Otherwise the peer would take over ~/.dps.
  if (!options?.dataDir)
    throw new DpsError('INVALID_ARGUMENT', 'dataDir is required to start a peer')
  const given = Object.entries(options.settings ?? {}).filter(([, value]) => value !== undefined)
  const flags = Object.fromEntries(
    given.map(([key, value]) => [key, parseSettingValue(key, value)]),
  )
  const { settings, sources } = await loadSettingsWithSources({ dataDir: options.dataDir, flags })
  // The peer would store its files in a separate cluster that no command would ever open.
  if (isDevice(settings.dataDir)) {
    throw new DpsError('FAILED_PRECONDITION', `${settings.dataDir} belongs to a device`, {
      hint: 'use connect() to access its drive, or choose another dataDir',
    })
  }
  const isUnset = (key: string) => sources.get(key) === 'default'
  if (isUnset('network.listen')) settings.network.listen = ['/ip4/0.0.0.0/tcp/0']
  if (isUnset('api.listen')) settings.api.listen = '127.0.0.1:0'
  if (isUnset('log.level')) settings.log.level = 'warn'
  const node = await createNode(settings)
  await node.start()
  return new EmbeddedPeer(node, options)
}
