/** Finds a node in the same ways as the commands do. */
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
  trustedBy,
  trustedWithKey,
} from '../client/index.js'
import { dataDirOf, loadSettings } from '../config/index.js'

const CONNECT_TIMEOUT_MS = 60_000

/** Options of {@link connect} for any node. */
export interface ConnectOptions extends AbortOptions, Pick<ApiClientInit, 'onStale'> {
  /** How long to wait for the node's first answer. Like `signal`, it doesn't limit later calls. @default 60_000 */
  timeoutMs?: number | undefined
}

/** The node that runs on this machine, or the cluster of which this machine is a device. */
export interface LocalNodeOptions extends ConnectOptions {
  /** The data directory. It may be relative, or begin with `~`. @default DPS_PATH, else ~/.dps */
  dataDir?: string | undefined
}

/** A node on any machine. `dps-node token create` prints these values there. */
export interface RemoteNodeOptions extends ConnectOptions {
  /** Without a path, like `https://192.168.1.5:4180`. */
  url: string
  token: string
  /** The SHA-256 of the cluster's certificate authority in hexadecimal, or the path of a PEM file. @default those that Node.js trusts */
  ca?: string | undefined
  /** The node's `api.shared_key`, in place of a certificate. */
  sharedKey?: string | undefined
}

/**
 * Connects to a node that runs, and checks that it answers. Call `close` on the client at the end.
 *
 * With neither `url` nor `dataDir`, the environment decides, as for commands: `DPS_NODE` with `DPS_TOKEN`, `DPS_CA` and
 * `DPS_SHARED_KEY`, else `DPS_PATH`. The token in a node's data directory lasts until the node stops: then connect again.
 *
 * @throws UNAVAILABLE with the reason NODE_NOT_RUNNING or NODE_UNREACHABLE, UNAUTHENTICATED if the token is refused or the
 * certificate is not trusted, INVALID_ARGUMENT for a malformed `url`, or if only one of `url` and `token` is given,
 * FAILED_PRECONDITION if a newer program has used the device's data directory, DEADLINE_EXCEEDED if the node is silent
 */
export async function connect(
  options: LocalNodeOptions | RemoteNodeOptions = {},
): Promise<ApiClient> {
  const { onStale, timeoutMs = CONNECT_TIMEOUT_MS } = options
  if ('token' in options && !('url' in options))
    throw new DpsError(
      'INVALID_ARGUMENT',
      "a token needs a url: without one, the client has the owner's rights",
    )
  const named = 'url' in options || options.dataDir ? options : (fromEnvironment() ?? options)
  const open = async (signal: AbortSignal) => {
    const target = { ...named, onStale, signal }
    return await checked(await ('url' in target ? remote(target) : local(target)), signal)
  }
  return await withDeadline(timeoutMs, 'connecting to the node', open, options)
}

async function checked(client: ApiClient, signal: AbortSignal): Promise<ApiClient> {
  try {
    await client.node.id({}, { signal })
  } catch (error) {
    await client.close()
    throw error
  }
  return client
}

function fromEnvironment(): RemoteNodeOptions | undefined {
  const { DPS_NODE: url, DPS_TOKEN: token = '', DPS_CA, DPS_SHARED_KEY: sharedKey } = process.env
  return url ? { url, token, ca: DPS_CA || undefined, sharedKey } : undefined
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
    throw new DpsError('INVALID_ARGUMENT', `'${url}' is not the address of a node`, {
      hint: 'for example: https://192.168.1.5:4180',
    })
  }
  if (!token) {
    throw new DpsError('INVALID_ARGUMENT', `the node at ${url} needs a token`, {
      hint: 'create one there with: dps-node token create',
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
    // The link writes the device's list of nodes.
    refuseNewerData(dataDir, checkDataFormat(dataDir))
    const { DeviceLink } = await import('../device/index.js')
    const { bootstrap: addrs, mdns } = (await loadSettings({ dataDir })).network
    const link = DeviceLink.open(dataDir, { addrs, mdns })
    return link.client({ onStale, onClose: () => link.close() })
  }
  const found = await findRunningNode(dataDir).catch((error) => {
    throw toDpsError(error)
  })
  if (found !== undefined) return new ApiClient({ ...found, onStale })
  throw new DpsError('UNAVAILABLE', `no node is running on ${dataDir}`, {
    reason: 'NODE_NOT_RUNNING',
    hint: 'start one with: dps-node',
  })
}
