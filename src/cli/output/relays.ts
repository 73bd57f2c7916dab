/** Formats the state of a node's connection to a relay, and of the drive's web address. */
import type { Relay, WebAddress } from '../../api-protocol/index.js'
import { localTime, shown } from './format.js'

/** Converts it to the object printed with `--json`. */
export function relayJson({ name, peerId, isConnected, problem }: Relay) {
  return { name, peerId, connected: isConnected, problem: problem || null }
}

/** Describes it for people. */
export function relayState({ isConnected, problem }: Relay): string {
  if (isConnected) return 'connected'
  return problem === '' ? 'connecting' : `not connected: ${shown(problem)}`
}

/** Converts a web address to the object printed with `--json`. */
export function webJson(web: WebAddress) {
  const { url, allowsLogin: login, otherMember, isServing, expiresAtMs, problem } = web
  if (otherMember !== '') return { url, login, assignedTo: otherMember }
  const expires = expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
  return {
    url,
    login,
    serving: isServing,
    relays: web.relays,
    certificateExpires: expires,
    problem: problem || null,
  }
}

/** Describes what a web address serves, and whether it works, for people. */
export function webState(web: WebAddress): string {
  const { allowsLogin, otherMember, isServing, expiresAtMs, problem } = web
  const what = allowsLogin ? 'share links and login' : 'share links only'
  if (otherMember !== '') return `${what}, assigned to ${shown(otherMember)}`
  if (isServing)
    return `${what}, through ${shown(web.relays.join(' and '))}, certificate valid until ${localTime(expiresAtMs)}`
  const waiting = expiresAtMs > Date.now() ? 'a relay' : 'a relay and a certificate'
  return `${what}, not working: ${shown(problem) || `waiting for ${waiting}`}`
}
