/** The `device invite`, `device ls` and `device rm` commands. */

import type { Device } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { requireCurrentNode } from '../../client/index.js'
import { foldersText, withoutTrailingSlash } from '../access/folders.js'
import { noteCreated } from '../access/users.js'
import type { CliCommand } from '../api/context.js'
import { noteNewMachine } from '../api/new-machine.js'
import { localMinute, localTime, shown } from '../output/format.js'
import { pairJson, pairLine } from './format.js'

interface InviteOptions {
  name?: string
  path?: string[]
  readOnly?: boolean
  showPast?: boolean
  user?: string
  ttl?: number
}

/**
 * Runs `device invite`: creates a code that lets one computer join as a device, and prints it with
 * instructions.
 */
export const deviceInvite: CliCommand = async (context, _, options) => {
  const {
    name = '',
    path = [],
    readOnly = false,
    showPast = false,
    user = '',
    ttl = 0,
  } = options as InviteOptions
  const { client } = await context.running()
  const paths = path.map(withoutTrailingSlash)
  await requireCurrentNode(client, { signal: context.signal })
  const { code, device, isLocalOnly, ...answer } = await client.devices.inviteDevice(
    { name, paths, readOnly, showPast, user, ttlMs: ttl },
    { signal: context.signal },
  )
  noteCreated(context, answer)
  if (context.json) context.value({ ...jsonOf(device!), code })
  else {
    context.line(code)
    const until = localTime(device!.expiresAtMs)
    context.noteAsIs(
      `this code lets one device ${rightsOf(device!)}; use it by ${until}, and keep it secret`,
    )
    noteNewMachine(context, 'run', 'device join CODE')
  }
  if (isLocalOnly) {
    context.note('warning: the nodes listen only on loopback, so other computers cannot connect')
  }
}

/**
 * Runs `device ls`: lists the devices and open device invitations, with the state of their synced
 * folders.
 */
export const deviceList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { devices } = await client.devices.listDevices({}, { signal: context.signal })
  if (context.json) for (const device of devices) context.value(jsonOf(device))
  else if (devices.length === 0) {
    context.note('there are no devices; invite one with: dps-node device invite --path /')
  } else {
    const head = ['NAME', 'ID', 'USER', 'STATE', 'LAST CONTACT', 'FOLDERS']
    context.table([head, ...devices.flatMap(rowsOf)], 5)
  }
}

/**
 * Runs `device rm`: revokes the access of a device or an invitation, given its id or unique name.
 */
export const deviceRemove: CliCommand = async (context, [argument]) => {
  const given = String(argument)
  const { signal } = context
  const { client } = await context.running()
  const { devices } = await client.devices.listDevices({}, { signal })
  const byId = devices.filter(({ id }) => id === given)
  const found = byId.length > 0 ? byId : devices.filter(({ name }) => name !== '' && name === given)
  const hint = 'list them with: dps-node device ls'
  if (found.length === 0) {
    throw new DpsError('NOT_FOUND', `there is no device named '${shown(given)}'`, { hint })
  }
  if (found.length > 1) {
    const ids = found.map(({ id }) => id).join(', ')
    throw new DpsError('INVALID_ARGUMENT', `several devices are named ${given}: ${ids}`, {
      hint: `specify the device by its id; ${hint}`,
    })
  }
  const { id, name, state } = found[0]!
  await client.access.removeToken({ id }, { signal })
  if (context.json) context.value({ event: 'removed', id, name: name || null })
  else if (state === 'invited') context.line(`removed the invitation ${id}`)
  else
    context.line(
      `removed the device ${name}, along with the links, tokens and devices that it created; files already on the device remain there`,
    )
}

function rightsOf(device: Device): string {
  return `${device.readOnly ? 'read' : 'read and change'} ${foldersOf(device)}`
}

function foldersOf(device: Device): string {
  return foldersText(device.readOnly ? { ...device, readOnlyPaths: [] } : device)
}

function jsonOf(device: Device) {
  const { id, name, user, readOnly, paths, readOnlyPaths, state, pairs } = device
  const date = (ms: number) => (ms === 0 ? null : new Date(ms).toISOString())
  return {
    id,
    name: name || null,
    user: user || null,
    readOnly,
    paths,
    readOnlyPaths,
    state,
    created: date(device.createdAtMs),
    expires: date(device.expiresAtMs),
    lastContact: date(device.lastContactMs),
    pairs: pairs.map(pairJson),
    ...(device.version && { version: device.version, outdated: device.isOutdated }),
  }
}

function rowsOf(device: Device): string[][] {
  const { id, name, user, readOnly, state, pairs, lastContactMs, expiresAtMs } = device
  const contact = lastContactMs === 0 ? 'none yet' : localMinute(lastContactMs)
  return [
    [
      name || '-',
      id,
      user || 'owner',
      device.isOutdated ? `${state}, outdated (${shown(device.version)})` : state,
      state === 'invited' ? `code expires ${localMinute(expiresAtMs)}` : contact,
      `${foldersOf(device)}${readOnly ? ' (read-only)' : ''}`,
    ],
    ...pairs.map((pair) => ['', '', '', '', '', pairLine(pair)]),
  ]
}
