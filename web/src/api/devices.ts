/** The API calls about devices. `removeToken` removes one. */
import type { Answer, Question } from './messages'
import { call } from './rpc'

export type Device = Answer<'DeviceService/ListDevices'>['devices'][number]
export type DeviceInvitation = Answer<'DeviceService/InviteDevice'>

/** An admin gets the devices of everybody, others their own. Open invitations are among them. */
export async function listDevices(options: { signal: AbortSignal }): Promise<Device[]> {
  return (await call('DeviceService/ListDevices', {}, options)).devices
}

export function inviteDevice(wanted: Question<'DeviceService/InviteDevice'>) {
  return call('DeviceService/InviteDevice', wanted)
}
