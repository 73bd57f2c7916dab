/** The metadata client, which lets any member execute commands and read the replicated state. */
export { closeTransactions } from './close-transactions.js'
export { lostLogError } from './lost-log.js'
export * from './member-calls.js'
export {
  type ClientReplica,
  type ExecuteOptions,
  isLeading,
  MetadataClient,
  type MetadataClientInit,
  type ReadOptions,
  type StateClient,
  type StateReader,
} from './metadata-client.js'
export { explainNoQuorum, type QuorumLoss, RECOVER_HINT, SUPERSEDED_HINT } from './no-quorum.js'
export { type Metadata, MetadataOnDemand } from './on-demand.js'
export { ClusterClient, ClusterServer, type Peers } from './peers.js'
export { clusterChangedError } from './pending-command.js'
export { QuorumContact } from './quorum-contact.js'
export { revokeTokens } from './revoke-tokens.js'
