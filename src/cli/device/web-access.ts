/** The parts of `web` and `connect` that use a device's own listener. */

import { DpsError } from '../../base/index.js'
import { requireCurrentNode } from '../../client/index.js'
import { passwordsOf } from '../access/dav-passwords.js'
import type { CommandContext } from '../api/context.js'
import { askDevice, followDevice } from './control.js'

/**
 * Finds the device process, and checks that the drive is reachable and still accepts this device.
 *
 * @throws UNAVAILABLE (NODE_NOT_RUNNING) if the device is not running
 */
async function runningDevice(context: CommandContext) {
  const { client } = await context.running()
  const { role } = await client.access.whoAmI({}, { signal: context.signal })
  const device = await context.findNode()
  if (device?.isDevice) return { device, client, isReadOnly: role === 'reader' }
  throw new DpsError(
    'UNAVAILABLE',
    "dps-node is not running on this device, so it can't serve the web app or WebDAV",
    {
      reason: 'NODE_NOT_RUNNING',
      hint: 'start it with: dps-node start --background',
    },
  )
}

/**
 * Creates a single-use link that logs a browser in to this device's listener. `used` resolves when
 * a browser has used the link. Aborting the signal leaves the link valid.
 */
export async function newDeviceLogin(context: CommandContext, signal: AbortSignal) {
  const { device } = await runningDevice(context)
  const events = followDevice(device, 'POST /login', { signal })
  const { url, expires } = (await events.next()).value as { url: string; expires: string }
  return { url, expires, used: () => events.next() }
}

/**
 * Creates a password for the WebDAV address of this device's listener.
 *
 * @param folder limits the password to this folder. By default, it gets all of the device's folders
 * @returns the listener's origin, the password, and the id by which `token rm` revokes it
 */
export async function newDavPassword(
  context: CommandContext,
  folder: string | undefined,
  limits: { readOnly: boolean; showPast: boolean },
) {
  const call = { signal: context.signal }
  const { device, client, isReadOnly } = await runningDevice(context)
  const { url: origin } = (await askDevice(device, 'POST /listen', call)) as { url: string }
  const passwords = await passwordsOf(context)
  // List the passwords first, so that one from a concurrent command isn't mistaken for revoked.
  const known = await passwords.list()
  const valid = new Set((await client.access.listTokens({}, call)).tokens.map(({ id }) => id))
  for (const old of known) if (old.token !== undefined && !valid.has(old.id)) passwords.remove(old)
  if (isReadOnly) {
    // Fails if the device can't see the folder.
    const { entry } = await client.namespace.statPath({ path: folder ?? '/' }, call)
    return { origin, ...(await passwords.add(entry!.path)) }
  }
  const request = { label: 'WebDAV', paths: folder === undefined ? [] : [folder], ...limits }
  await requireCurrentNode(client, { signal: context.signal })
  const { secret, token } = await client.access.createToken(request, call)
  const { id } = token!
  try {
    return { origin, ...(await passwords.add(folder ?? '/', { id, token: secret })) }
  } catch (error) {
    await client.access.removeToken({ id }, call).catch(() => {})
    throw error
  }
}
