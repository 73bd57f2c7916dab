/** Locates and connects to a node in the same way as the CLI does. */
import {
  type AbortOptions,
  DpsError,
  refuseNewerData,
  toDpsError,
  withDeadline,
} from '../base/index.js'
import {
  ApiClient,
  type ApiClientInit,
  checkDataFormat,
  findRunningNode,
  isDevice,
  isNodeUrl,
  refuseOldNode,
  trustedBy,
  trustedWithKey,
} from '../client/index.js'
import { dataDirOf, loadSettings } from '../config/index.js'

const CONNECT_TIMEOUT_MS = 60_000

/** Options of {@link connect} that apply to both local and remote nodes. */
export interface ConnectOptions extends AbortOptions, Pick<ApiClientInit, 'onStale'> {
  /**
   * Timeout, in milliseconds, for the node's first response. Like `signal`, it does not apply to
   * later calls.
   * @default 60_000
   */
  timeoutMs?: number | undefined
}

/**
 * Options for connecting to the node on this machine or, if this machine is a device, to its
 * cluster.
 */
export interface LocalNodeOptions extends ConnectOptions {
  /**
   * Path of the data directory. It may be relative or start with `~`.
   * @default DPS_PATH, else ~/.dps
   */
  dataDir?: string | undefined
}

/**
 * Options for connecting to a node on any machine. Run `dps-node token create` on that machine to
 * get these values.
 */
export interface RemoteNodeOptions extends ConnectOptions {
  /** Base URL of the node, without a path, such as `https://192.168.1.5:4180`. */
  url: string
  token: string
  /**
   * Certificate authority to trust: either the SHA-256 of the cluster's CA in hexadecimal, or the
   * path of a PEM file.
   * @default the authorities that Node.js trusts
   */
  ca?: string | undefined
  /** The node's `api.shared_key`, used instead of a certificate. */
  sharedKey?: string | undefined
}

/**
 * Connects to a running node and checks that it responds. Call `close` on the client when you are
 * done.
 *
 * If neither `url` nor `dataDir` is given, the node is taken from the environment, as in the CLI:
 * `DPS_NODE` with `DPS_TOKEN`, `DPS_CA` and `DPS_SHARED_KEY`, or else `DPS_PATH`. The token in a
 * node's data directory is only valid until the node stops, so reconnect after a restart.
 *
 * @throws UNAVAILABLE with the reason NODE_NOT_RUNNING or NODE_UNREACHABLE if the node cannot be
 *   reached
 * @throws UNAUTHENTICATED if the token is rejected or the certificate is not trusted
 * @throws INVALID_ARGUMENT if `url` is malformed, or only one of `url` and `token` is given
 * @throws FAILED_PRECONDITION if a newer version has used the device's data directory, or with the
 *   reason PROGRAM_TOO_OLD if the node must be updated
 * @throws DEADLINE_EXCEEDED if the node does not respond in time
 */
export async function connect(
  options: LocalNodeOptions | RemoteNodeOptions = {},
): Promise<ApiClient> {
  const { onStale, timeoutMs = CONNECT_TIMEOUT_MS } = options
  if ('token' in options && !('url' in options)) throw unusedToken('a token requires a url')
  const named = 'url' in options || options.dataDir ? options : (fromEnvironment() ?? options)
  const open = async (signal: AbortSignal) => {
    const target = { ...named, onStale, signal }
    return await checked(await ('url' in target ? remote(target) : local(target)), signal)
  }
  return await withDeadline(timeoutMs, 'connecting to the node', open, options)
}

async function checked(client: ApiClient, signal: AbortSignal): Promise<ApiClient> {
  try {
    await refuseOldNode(client, { signal })
  } catch (error) {
    await client.close()
    throw error
  }
  return client
}

function fromEnvironment(): RemoteNodeOptions | undefined {
  const { DPS_NODE: url, DPS_TOKEN: token = '', DPS_CA, DPS_SHARED_KEY: sharedKey } = process.env
  if (token && !url) throw unusedToken('DPS_TOKEN requires DPS_NODE')
  return url ? { url, token, ca: DPS_CA || undefined, sharedKey } : undefined
}

function unusedToken(rule: string): DpsError {
  const message = `${rule}; otherwise the client would have the owner's permissions`
  return new DpsError('INVALID_ARGUMENT', message)
}

async function remote({
  url,
  token,
  ca,
  sharedKey,
  signal,
  onStale,
}: RemoteNodeOptions): Promise<ApiClient> {
  if (!isNodeUrl(url)) {
    throw new DpsError('INVALID_ARGUMENT', `'${url}' is not a valid node address`, {
      hint: 'for example: https://192.168.1.5:4180',
    })
  }
  if (!token) {
    throw new DpsError('INVALID_ARGUMENT', `the node at ${url} requires a token`, {
      hint: 'create one on that node with: dps-node token create --path FOLDER',
    })
  }
  const tls = sharedKey
    ? trustedWithKey(sharedKey)
    : await trustedBy(url, ca, { signal }).catch((error) => {
        throw signal?.aborted ? signal.reason : toDpsError(error)
      })
  return new ApiClient({ url, token, tls, onStale })
}

async function local({ onStale, ...options }: LocalNodeOptions): Promise<ApiClient> {
  const dataDir = dataDirOf(options)
  if (isDevice(dataDir)) {
    // Check the format first, because the link writes the device's node list to the data directory.
    refuseNewerData(dataDir, checkDataFormat(dataDir))
    const { DeviceLink } = await import('../paired-device/index.js')
    const { bootstrap: addrs, mdns } = (await loadSettings({ dataDir })).network
    const link = DeviceLink.open(dataDir, { addrs, mdns })
    return link.client({ onStale, onClose: () => link.close() })
  }
  const found = await findRunningNode(dataDir).catch((error) => {
    throw toDpsError(error)
  })
  if (found !== undefined) return new ApiClient({ url: found.url, token: found.token, onStale })
  throw new DpsError('UNAVAILABLE', `no node is running on ${dataDir}`, {
    reason: 'NODE_NOT_RUNNING',
    hint: 'start one with: dps-node',
  })
}
