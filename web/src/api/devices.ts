/** The API calls about devices. `removeToken` removes one. */
import type { Answer, Question } from './messages'
import { addressOf } from './people'
import { call } from './rpc'

export type Device = Answer<'DeviceService/ListDevices'>['devices'][number]
export type DeviceInvitation = Answer<'DeviceService/InviteDevice'>

/** An admin gets the devices of everybody, others their own. Open invitations are among them. */
export async function listDevices(options: { signal: AbortSignal }): Promise<Device[]> {
  return (await call('DeviceService/ListDevices', {}, options)).devices
}

export type AppDevice = Awaited<ReturnType<typeof addAppDevice>>

export async function addAppDevice(wanted: Question<'DeviceService/AddAppDevice'>) {
  const answer = await call('DeviceService/AddAppDevice', wanted)
  return { ...answer, address: addressOf(answer) }
}

export function showAppLogin(ticket: string, options: { signal: AbortSignal }) {
  return call('DeviceService/ShowAppLogin', { ticket }, options)
}

const TICKET = 'app-login'

/** The ticket of the app that has opened this tab. The tab keeps it, because a login by OpenID loses the address. */
export function appTicket(): string | undefined {
  const [, ticket] = /^#app-login=([\w.-]+)/.exec(location.hash) ?? []
  try {
    if (ticket !== undefined) sessionStorage.setItem(TICKET, ticket)
    return sessionStorage.getItem(TICKET) ?? undefined
  } catch {
    // A browser that forbids cookies forbids this too. Its guests can still open links.
    return ticket
  }
}

export function forgetAppTicket(): void {
  sessionStorage.removeItem(TICKET)
}

export function inviteDevice(wanted: Question<'DeviceService/InviteDevice'>) {
  return call('DeviceService/InviteDevice', wanted)
}

export type SyncQuestion = Answer<'DeviceService/ListQuestions'>['questions'][number]

export async function listQuestions(options: { signal: AbortSignal }): Promise<SyncQuestion[]> {
  return (await call('DeviceService/ListQuestions', {}, options)).questions
}

export function answerQuestion(answer: Question<'DeviceService/AnswerQuestion'>) {
  return call('DeviceService/AnswerQuestion', answer)
}
