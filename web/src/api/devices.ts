/** API calls that manage devices. To remove a device, revoke its token with `removeToken`. */
import type { RequestOf, ResponseOf } from './messages'
import { addressOf } from './people'
import { call } from './rpc'

export type Device = ResponseOf<'DeviceService/ListDevices'>['devices'][number]
export type DeviceInvitation = ResponseOf<'DeviceService/InviteDevice'>

/**
 * Lists devices, including pending invitations. Admins see all devices; other users see only their
 * own.
 */
export async function listDevices(options: { signal: AbortSignal }): Promise<Device[]> {
  return (await call('DeviceService/ListDevices', {}, options)).devices
}

export type AppDevice = Awaited<ReturnType<typeof addAppDevice>>

/** Registers a Nextcloud app as a device, and returns its credentials and login address. */
export async function addAppDevice(wanted: RequestOf<'DeviceService/AddAppDevice'>) {
  const answer = await call('DeviceService/AddAppDevice', wanted)
  return { ...answer, address: addressOf(answer) }
}

/** Fetches the details of the app that is waiting for approval under a login ticket. */
export function showAppLogin(ticket: string, options: { signal: AbortSignal }) {
  return call('DeviceService/ShowAppLogin', { ticket }, options)
}

const TICKET = 'app-login'

/**
 * Returns the login ticket of the app that opened this tab, if any. The ticket is saved in session
 * storage because an OpenID login loses the URL fragment.
 */
export function appTicket(): string | undefined {
  const [, ticket] = /^#app-login=([\w.-]+)/.exec(location.hash) ?? []
  try {
    if (ticket !== undefined) sessionStorage.setItem(TICKET, ticket)
    return sessionStorage.getItem(TICKET) ?? undefined
  } catch {
    // Browsers that block cookies also block session storage, but guest links must still work
    // there.
    return ticket
  }
}

/** Removes the app's login ticket from session storage. */
export function forgetAppTicket(): void {
  sessionStorage.removeItem(TICKET)
}

/** Creates a single-use code that lets a device join the drive. */
export function inviteDevice(wanted: RequestOf<'DeviceService/InviteDevice'>) {
  return call('DeviceService/InviteDevice', wanted)
}

export type SyncQuestion = ResponseOf<'DeviceService/ListQuestions'>['questions'][number]

/** Lists the mass changes that sync is waiting for a user to confirm or reject. */
export async function listQuestions(options: { signal: AbortSignal }): Promise<SyncQuestion[]> {
  return (await call('DeviceService/ListQuestions', {}, options)).questions
}

/** Confirms or rejects a mass change. The decision applies to all of the drive's computers. */
export function answerQuestion(answer: RequestOf<'DeviceService/AnswerQuestion'>) {
  return call('DeviceService/AnswerQuestion', answer)
}
