/**
 * Logging, metrics and request IDs for a node.
 *
 * Goals: all log lines use the same fields, so that they can be searched by peer or request; and
 * metrics belong to a node rather than the process, so that two nodes in one process stay separate.
 *
 * Non-goals: deciding what is logged, and shipping logs anywhere (they go to stderr).
 *
 * @example
 * const log = await createLog({ level: 'info', format: 'json', bindings: { node_id, instance_id } })
 * const scope = log.child({ component: 'exchange' })
 * scope.warn({ peer, request_id }, 'sent bytes that do not match their CID')
 */

export { anonymousBytes } from './anonymous-memory.js'
export { compactHeap } from './compact-heap.js'
export { findExecve } from './libc.js'
export type { WorkerComponents } from './log.js'
export * from './log.js'
export { processMemoryRelease } from './memory-release.js'
export * from './metrics.js'
export * from './request-id.js'
export type * from './spans.js'
export * from './user-delays.js'
export * from './worker-metrics.js'
