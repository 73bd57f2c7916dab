/**
 * The composition root: creates the parts of a node, and starts and stops them layer by layer.
 *
 * Goals: one place decides which part depends on which.
 * Non-goals: any other logic; it belongs to the parts.
 *
 * @example
 * const node = await createNode(settings)
 * await node.start()
 */
export { createNode } from './create.js'
export type { DpsNode } from './node.js'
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
