/**
 * The composition root: creates the services of a node, and starts and stops them layer by layer.
 *
 * Goal: all dependencies between services are decided in one place.
 *
 * Non-goal: any other logic, which belongs in the services themselves.
 *
 * @example
 * const node = await createNode(settings)
 * await node.start()
 */

export type { KeptScratch } from '../localfs/index.js'
export type { PinProcessSettings } from '../store/index.js'
export { createNode } from './create.js'
export type { DpsNode, SwarmState } from './node.js'
export {
  hostNameAsName,
  isHost,
  isHttpUrl,
  isMailAddress,
  isMailServer,
  type Mode,
  type NodeSettings,
  splitHostPort,
} from './settings.js'
