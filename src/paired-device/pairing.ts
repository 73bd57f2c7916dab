/** Joins a cluster as a device, and leaves it again. */
import { randomBytes } from 'node:crypto'
import { rm } from 'node:fs/promises'
import type { DeviceHello, KnownNode, NodeNotice } from '../api-protocol/index.js'
import { type AbortOptions, DpsError, toDpsError, withDeadline } from '../base/index.js'
import { deviceFileOf } from '../client/index.js'
import { checkDeviceName, decodeDeviceCode, tokenFrom } from '../metadata/index.js'
import { Dialer } from '../network/index.js'
import { loginsFolderOf, mergeNodes, nodesAt, readDeviceFile, writeDeviceFile } from './file.js'
import { withAddrs } from './link.js'
import { findNode } from './search.js'
import { ask, type NodeSession } from './session.js'

export interface PairingOptions extends AbortOptions {
  /** Additional multiaddrs for the cluster's nodes. See `DeviceLinkInit`. */
  addrs?: readonly string[]
}

export interface DeviceJoinOptions extends PairingOptions {
  /**
   * The name of the device.
   * @default the name in the invitation, or else `defaultName`
   */
  name?: string | undefined
  defaultName: string
}

/** Timeout for a join or leave request. It is longer than the node's own timeout. */
const REQUEST_TIMEOUT_MS = 25_000

/**
 * Validates the format of a `device invite` code and of a device name, without using the network.
 *
 * @throws INVALID_ARGUMENT if the code or the name is invalid
 */
export function checkCode(code: string, name: string | undefined): void {
  decodeDeviceCode(code)
  if (name !== undefined) checkDeviceName(name)
}

/**
 * Exchanges a `device invite` code for a token, and saves the token in `dataDir`, which must exist.
 * The token's secret is generated on this computer, and only its hash is sent in the request.
 *
 * @throws INVALID_ARGUMENT if the code is malformed, NOT_FOUND if it is no longer valid,
 *   UNAVAILABLE if no node responds
 */
export async function joinCluster(
  dataDir: string,
  code: string,
  options: DeviceJoinOptions,
): Promise<{ id: string; name: string; clusterId: string }> {
  const { clusterId, invitationId: id, secret, addrs } = decodeDeviceCode(code)
  const hello = { token: tokenFrom(id, secret).text, clusterId }
  const { text: token, secretHash } = tokenFrom(id, randomBytes(secret.byteLength))
  const invited = nodesAt(addrs)
  try {
    return await withNode(invited, hello, options, async (session) => {
      const { notice } = session
      const name = options.name ?? (notice.name || options.defaultName)
      const answer = await request(session, { ...hello, join: { secretHash, name } }, options)
      if (answer.verdict === 'unknown')
        throw new DpsError('UNAUTHENTICATED', 'the code is no longer valid')
      const device = { id, name, clusterId: notice.clusterId }
      await writeDeviceFile(dataDir, { ...device, token, nodes: mergeNodes(invited, notice.nodes) })
      return device
    })
  } catch (cause) {
    if (toDpsError(cause).code !== 'UNAUTHENTICATED') throw cause
    throw new DpsError('NOT_FOUND', 'this code has already been used, has expired or was revoked', {
      hint: 'create a new one on a machine that hosts the drive with: dps-node device invite --path FOLDER',
    })
  }
}

/**
 * Revokes the device's token in the cluster, and succeeds if it was already revoked.
 * {@link forgetCluster} deletes the local copy.
 *
 * @throws UNAVAILABLE if no node responds, and the errors of {@link readDeviceFile}
 */
export async function leaveCluster(dataDir: string, options: PairingOptions = {}): Promise<void> {
  const { token, clusterId, nodes } = readDeviceFile(dataDir)
  const hello = { token, clusterId }
  const leave = (session: NodeSession) => request(session, { ...hello, leave: true }, options)
  try {
    // Revoking the token closes the connection, so the response is often lost. A second attempt
    // then confirms that the token is gone.
    const answer = await withNode(nodes, hello, options, (one) => leave(one).catch(() => undefined))
    if (answer === undefined) await withNode(nodes, hello, options, leave)
  } catch (error) {
    if (toDpsError(error).code !== 'UNAUTHENTICATED') throw error
  }
}

/**
 * Deletes the locally stored token, node addresses and logins, and leaves the rest of the directory
 * untouched.
 */
export async function forgetCluster(dataDir: string): Promise<void> {
  await rm(loginsFolderOf(dataDir), { recursive: true, force: true })
  deviceFileOf(dataDir).remove()
}

async function withNode<T>(
  nodes: readonly KnownNode[],
  hello: DeviceHello,
  { addrs = [], signal }: PairingOptions,
  work: (session: NodeSession) => Promise<T>,
): Promise<T> {
  const dialer = await Dialer.create()
  let session: NodeSession | undefined
  try {
    session = await findNode(dialer, withAddrs(nodes, addrs), hello, signal)
    return await work(session)
  } finally {
    await session?.close()
    await dialer.close()
  }
}

/**
 * Sends a join or leave request, and returns a response whose verdict is `accepted` or `unknown`.
 *
 * @throws UNAVAILABLE otherwise, in which case the request may still have taken effect
 */
async function request(
  session: NodeSession,
  hello: DeviceHello,
  options: AbortOptions,
): Promise<NodeNotice> {
  const answer = (signal: AbortSignal) => ask(session.line, hello, signal)
  const { notice } = await withDeadline(REQUEST_TIMEOUT_MS, session.name, answer, options).catch(
    (cause) => {
      options.signal?.throwIfAborted()
      throw session.unreachableError('did not respond', cause)
    },
  )
  if (notice.verdict === 'accepted' || notice.verdict === 'unknown') return notice
  throw new DpsError('UNAVAILABLE', `the node ${session.name} reported an error: ${notice.message}`)
}
