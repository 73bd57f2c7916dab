/** The users and tokens that this node knows. */

import type { AbortOptions } from '../../base/index.js'
import { type AuditRecord, listAuditRecords } from '../audit/index.js'
import type { ExecuteOptions, Metadata } from '../client/index.js'
import type { CommandOf, ResultOf } from '../commands/index.js'
import { type Credential, PREFIX } from '../machine/index.js'
import { CLUSTER_KEY, readCluster } from '../members/index.js'
import { publicAccessKey, s3BucketName } from '../namespace/index.js'
import type { CurrentReplica } from '../replica/index.js'
import {
  type ACCESS_COMMANDS,
  type AccessToken,
  hasEnded,
  type LOGIN_COMMANDS,
  type LoginRecord,
  listTokens,
  listUsers,
  readLogins,
  readToken,
  readUser,
  type User,
} from '../users/index.js'

export interface AccessDirectoryComponents {
  metadata: Metadata
  current: CurrentReplica
}

const SUBJECTS = [PREFIX.users, PREFIX.tokens, PREFIX.logins, PREFIX.s3Keys, CLUSTER_KEY]

/**
 * The synchronous methods read this node's replica without waiting, because every API call needs them. Changes that
 * other nodes have accepted arrive a moment later. Without a replica, they find no users and no tokens.
 */
export class AccessDirectory {
  readonly #components: AccessDirectoryComponents

  constructor(components: AccessDirectoryComponents) {
    this.#components = components
  }

  user(name: string): User | undefined {
    const { replica } = this.#components.current
    return replica && readUser(replica.machine, name)
  }

  token(id: string): AccessToken | undefined {
    const { replica } = this.#components.current
    return replica && readToken(replica.machine, id)
  }

  /** Whether a user, token or S3 key is gone, or the folder of a link is no longer at its path. */
  hasEnded(credential: Credential): boolean {
    const { replica } = this.#components.current
    return replica === undefined || hasEnded(replica.machine, credential)
  }

  /** The number of nodes that were reported as lost. Undefined while that is not known. */
  lostNodes(): number | undefined {
    const { replica } = this.#components.current
    const cluster = replica && readCluster(replica.machine)
    return cluster && (cluster.lostNodes ?? 0)
  }

  logins(user: string): readonly LoginRecord[] {
    const { replica } = this.#components.current
    return replica === undefined ? [] : readLogins(replica.machine, user)
  }

  /** Whether a bucket or folder with this name has a policy or a public ACL. */
  isPublicBucket(name: string): boolean {
    const { replica } = this.#components.current
    const has = (name: string) => replica?.machine.get(publicAccessKey(name)) !== undefined
    return has(s3BucketName(name)) || has(name)
  }

  async users(options: AbortOptions = {}): Promise<User[]> {
    return listUsers(await this.#components.metadata.read(options), options)
  }

  /** Resolves when this node knows all changes that any member has acknowledged. */
  async catchUp(options: AbortOptions = {}): Promise<void> {
    await this.#components.metadata.read(options)
  }

  async tokens(options: AbortOptions = {}): Promise<AccessToken[]> {
    return listTokens(await this.#components.metadata.read(options), options)
  }

  /** The shared audit log, the newest entry first. Without a quorum, it is what this node has. */
  async auditRecords(options: AbortOptions = {}): Promise<AuditRecord[]> {
    const view = await this.#components.metadata.read({ ...options, onStale: () => {} })
    return listAuditRecords(view, options)
  }

  /** Changes users, tokens or logins. Rejects like {@link MetadataClient.execute}. */
  change<C extends CommandOf<(typeof ACCESS_COMMANDS | typeof LOGIN_COMMANDS)[number]['type']>>(
    command: C,
    options?: ExecuteOptions,
  ): Promise<ResultOf<C['type']>> {
    return this.#components.metadata.execute(command, options)
  }

  /** The listener runs after users, tokens, logins, S3 keys or `lostNodes` may have changed. @returns removes the listener */
  onChange(listener: () => void): () => void {
    return this.#components.metadata.onApplied(listener, SUBJECTS)
  }
}
