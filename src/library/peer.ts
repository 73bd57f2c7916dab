/** A whole peer inside another program. */
import { DpsError } from '../base/index.js'
import { ApiClient, type ApiClientInit, isDevice } from '../client/index.js'
import { loadSettingsWithSources, parseSettingValue } from '../config/index.js'
import { createNode, type DpsNode } from '../node/index.js'

/** Options of {@link startPeer}. */
export interface EmbeddedPeerOptions extends Pick<ApiClientInit, 'onStale'> {
  /** Where the peer keeps its identity and its data. It is created if it is missing. */
  dataDir: string
  /**
   * Override the environment and `config.toml`, and have the keys and forms of that file (docs/reference/settings.md):
   * `{ 'network.mdns': false, 'store.capacity': '10GiB' }`.
   */
  settings?: Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>
}

/** The client of a peer that runs in this process. `close` also stops the peer. */
export class EmbeddedPeer extends ApiClient {
  /** The libp2p peer id, like `12D3KooW…`. */
  readonly peerId: string
  readonly #node: DpsNode

  /** Takes over a node that has started. {@link startPeer} does both. */
  constructor(node: DpsNode, { onStale }: Pick<ApiClientInit, 'onStale'> = {}) {
    super({ ...node.api, onStale, onClose: () => node.stop() })
    this.peerId = node.peerId
    this.#node = node
    // `dps-node stop` only asks. `close` reports the errors.
    node.stopped.then(() => node.stop()).catch(() => {})
  }

  /** The multiaddrs at which other peers reach this one, for their `network.bootstrap` or `node.swarmConnect`. */
  addrs(): string[] {
    return this.#node.addrs()
  }
}

/**
 * Starts a peer in this process, and returns its client. Unless settings say otherwise, it takes free ports, and logs only
 * warnings and errors, to stderr. Like any node, it listens for peers on all interfaces and looks for them with mDNS.
 *
 * @throws INVALID_ARGUMENT for an unknown setting or a wrong value, FAILED_PRECONDITION if the data directory is in use or
 * that of a device, or a port is taken; DATA_LOSS if stored data is damaged
 */
export async function startPeer(options: EmbeddedPeerOptions): Promise<EmbeddedPeer> {
  // Otherwise the peer would take over ~/.dps.
  if (!options?.dataDir) throw new DpsError('INVALID_ARGUMENT', 'a peer needs a dataDir')
  const given = Object.entries(options.settings ?? {}).filter(([, value]) => value !== undefined)
  const flags = Object.fromEntries(
    given.map(([key, value]) => [key, parseSettingValue(key, value)]),
  )
  const { settings, sources } = await loadSettingsWithSources({ dataDir: options.dataDir, flags })
  // The peer would keep its files in a cluster of its own, which no command opens.
  if (isDevice(settings.dataDir)) {
    throw new DpsError('FAILED_PRECONDITION', `${settings.dataDir} belongs to a device`, {
      hint: 'use its drive with connect(), or choose another dataDir',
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
