import type { Replica } from './replica.js'

/**
 * The replica that this node has open at the moment. The cluster's membership replaces it when this node
 * joins or leaves a cluster, and after damage. Other parts only read it.
 */
export class CurrentReplica {
  replica: Replica | undefined
}
