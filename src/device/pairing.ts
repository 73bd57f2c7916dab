/** Makes a data directory that of a device, and ends that again. */
import { randomBytes } from 'node:crypto'
import { type AbortOptions, DpsError, toDpsError, withDeadline } from '../base/index.js'
import { deviceFileOf } from '../client/index.js'
import type { DeviceHello, KnownNode, NodeNotice } from '../contract/index.js'
import { checkDeviceName, decodeDeviceCode, tokenFrom } from '../metadata/index.js'
import { Dialer } from '../network/index.js'
import { mergeNodes, nodesAt, readDeviceFile, writeDeviceFile } from './file.js'
import { withAddrs } from './link.js'
import { findNode } from './search.js'
import { ask, type NodeSession } from './session.js'

export interface PairingOptions extends AbortOptions {
  /** See `DeviceLinkInit`. */
  addrs?: readonly string[]
}

export interface DeviceJoinOptions extends PairingOptions {
  /** @default the name in the invitation, or else `defaultName` */
  name?: string | undefined
  defaultName: string
}

/** Longer than the node works on a request. */
const REQUEST_TIMEOUT_MS = 25_000

/**
 * Checks the form of a code from `device invite`, and of a device's name. Needs no network.
 *
 * @throws INVALID_ARGUMENT for a text that is no code, or an invalid name
 */
export function checkCode(code: string, name: string | undefined): void {
  decodeDeviceCode(code)
  if (name !== undefined) checkDeviceName(name)
}

/**
 * Exchanges a code from `device invite` for a token, and saves it in `dataDir`, which must exist. The secret of the
 * token is made on this computer, and the request contains only its hash.
 *
 * @throws INVALID_ARGUMENT for a text that is no code, NOT_FOUND for a code that no longer works, UNAVAILABLE if no
 * node answers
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
      if (answer.verdict === 'unknown') throw new DpsError('UNAUTHENTICATED', 'the code has ended')
      const device = { id, name, clusterId: notice.clusterId }
      await writeDeviceFile(dataDir, { ...device, token, nodes: mergeNodes(invited, notice.nodes) })
      return device
    })
  } catch (cause) {
    if (toDpsError(cause).code !== 'UNAUTHENTICATED') throw cause
    throw new DpsError('NOT_FOUND', 'this code was used already, has expired or was removed', {
      hint: 'on a node, create a new one with: dps-node device invite',
    })
  }
}

/**
 * Revokes the token of the device, unless it has ended already. {@link forgetCluster} deletes it here.
 *
 * @throws UNAVAILABLE if no node answers; the errors of {@link readDeviceFile}
 */
export async function leaveCluster(dataDir: string, options: PairingOptions = {}): Promise<void> {
  const { token, clusterId, nodes } = readDeviceFile(dataDir)
  const hello = { token, clusterId }
  const leave = (session: NodeSession) => request(session, { ...hello, leave: true }, options)
  try {
    // The connection ends with the token, so the answer is often lost. Then the second attempt finds the token gone.
    const answer = await withNode(nodes, hello, options, (one) => leave(one).catch(() => undefined))
    if (answer === undefined) await withNode(nodes, hello, options, leave)
  } catch (error) {
    if (toDpsError(error).code !== 'UNAUTHENTICATED') throw error
  }
}

/** Deletes the token and the addresses. Nothing else in the directory is touched. */
export async function forgetCluster(dataDir: string): Promise<void> {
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

/** Returns an answer with the verdict `accepted` or `unknown`. @throws UNAVAILABLE, after which it may have happened */
async function request(
  session: NodeSession,
  hello: DeviceHello,
  options: AbortOptions,
): Promise<NodeNotice> {
  const answer = (signal: AbortSignal) => ask(session.line, hello, signal)
  const { notice } = await withDeadline(REQUEST_TIMEOUT_MS, session.name, answer, options).catch(
    (cause) => {
      options.signal?.throwIfAborted()
      throw session.lost('did not answer', cause)
    },
  )
  if (notice.verdict === 'accepted' || notice.verdict === 'unknown') return notice
  throw new DpsError('UNAVAILABLE', `the node ${session.name} has failed: ${notice.message}`)
}
