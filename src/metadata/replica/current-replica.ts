import type { Replica } from './replica.js'

/**
 * Holds the replica that this node currently has open. The membership code replaces it when the
 * node joins or leaves a cluster, and after corruption. All other components only read it.
 */
export class CurrentReplica {
  replica: Replica | undefined
}
