/** Formats the state of a node's connection to a relay. */
import type { Relay } from '../../api-protocol/index.js'
import { shown } from './format.js'

/** Converts it to the object printed with `--json`. */
export function relayJson({ name, peerId, isConnected, problem }: Relay) {
  return { name, peerId, connected: isConnected, problem: problem || null }
}

/** Describes it for people. */
export function relayState({ isConnected, problem }: Relay): string {
  if (isConnected) return 'connected'
  return problem === '' ? 'connecting' : `not connected: ${shown(problem)}`
}
