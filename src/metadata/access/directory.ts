/** Looks up users and tokens in this node's replica. */

import type { AbortOptions } from '../../base/index.js'
import { type AuditRecord, listAuditRecords } from '../audit/index.js'
import type { ExecuteOptions, Metadata } from '../client/index.js'
import { revokeTokens } from '../client/index.js'
import type { CommandOf, ResultOf } from '../commands/index.js'
import { CLUSTER_KEY, readCluster } from '../members/index.js'
import { publicAccessKey, s3BucketName } from '../namespace/index.js'
import type { CurrentReplica } from '../replica/index.js'
import { type Credential, PREFIX } from '../state-machine/index.js'
import {
  type ACCESS_COMMANDS,
  type AccessToken,
  credentialKey,
  type Grant,
  grantsOrPaths,
  isMissing,
  isRevoked,
  type LOGIN_COMMANDS,
  type LoginRecord,
  listTokens,
  listUsers,
  pathsWithPast,
  readGrants,
  readLogins,
  readToken,
  readUser,
  suspendedGrants,
  type User,
} from '../users/index.js'
import { revokeLostLinks } from '../workers/index.js'

export interface AccessDirectoryComponents {
  metadata: Metadata
  current: CurrentReplica
}

const SUBJECTS = [PREFIX.users, PREFIX.tokens, PREFIX.logins, PREFIX.s3Keys, CLUSTER_KEY]

/**
 * Provides access to the cluster's users, tokens and logins.
 *
 * The synchronous methods read the local replica without waiting, because every API call depends on
 * them. They may therefore briefly miss changes made through other nodes. If the node has no
 * replica, they find no users or tokens.
 */
export class AccessDirectory {
  readonly #components: AccessDirectoryComponents

  constructor(components: AccessDirectoryComponents) {
    this.#components = components
  }

  /** Looks up a user by name in the local replica. */
  user(name: string): User | undefined {
    const { replica } = this.#components.current
    return replica && readUser(replica.machine, name)
  }

  /** Looks up a token by id in the local replica. The result may be an expired token. */
  token(id: string): AccessToken | undefined {
    const { replica } = this.#components.current
    return replica && readToken(replica.machine, id)
  }

  /**
   * Checks whether a credential has been revoked: its user, token or S3 key was removed, or a
   * link's folder is no longer at the shared path. Returns true if the node has no replica.
   */
  isRevoked(credential: Credential): boolean {
    const { replica } = this.#components.current
    return replica === undefined || isRevoked(replica.machine, credential)
  }

  /**
   * Returns the grants of a user or token that have no effect, because another folder or file has
   * taken their path.
   */
  suspendedGrants(holder: Pick<Credential, 'kind' | 'id'>): Grant[] {
    const { replica } = this.#components.current
    return replica === undefined ? [] : suspendedGrants(replica.machine, credentialKey(holder))
  }

  /** Returns the folders in which a user also sees the past from before they had access. */
  pastPaths({ name, paths }: User): readonly string[] {
    const { replica } = this.#components.current
    const key = credentialKey({ kind: 'user', id: name })
    const grants = replica && grantsOrPaths(replica.machine, key)
    return grants ? pathsWithPast(grants) : paths
  }

  /** Returns the earlier paths of the folder or file that a token has at `path`, oldest first. */
  formerPaths(id: string, path: string): string[] {
    const { replica } = this.#components.current
    const grants = replica && readGrants(replica.machine, credentialKey({ kind: 'token', id }))
    return grants?.find((grant) => grant.path === path)?.formerPaths.map(({ path }) => path) ?? []
  }

  /** Checks whether no folder, file or bucket exists at a granted path in the local replica. */
  isMissing(path: string): boolean {
    const { replica } = this.#components.current
    return replica === undefined || isMissing(replica.machine, path)
  }

  /**
   * Returns the number of nodes that have been reported as lost, or undefined if the cluster record
   * is not available yet.
   */
  lostNodes(): number | undefined {
    const { replica } = this.#components.current
    const cluster = replica && readCluster(replica.machine)
    return cluster && (cluster.lostNodes ?? 0)
  }

  /** Returns a user's browser logins from the local replica, oldest first. */
  logins(user: string): readonly LoginRecord[] {
    const { replica } = this.#components.current
    return replica === undefined ? [] : readLogins(replica.machine, user)
  }

  /**
   * Checks whether the bucket or top-level folder with this name has a bucket policy or a public
   * ACL.
   */
  isPublicBucket(name: string): boolean {
    const { replica } = this.#components.current
    const has = (name: string) => replica?.machine.get(publicAccessKey(name)) !== undefined
    return has(s3BucketName(name)) || has(name)
  }

  /** Returns all users, sorted by name. The read is linearizable by default. */
  async users(options: AbortOptions = {}): Promise<User[]> {
    return listUsers(await this.#components.metadata.read(options), options)
  }

  /** Waits until the local replica contains every change that any member has acknowledged. */
  async catchUp(options: AbortOptions = {}): Promise<void> {
    await this.#components.metadata.read(options)
  }

  /** Returns all tokens, sorted by id. The read is linearizable by default. */
  async tokens(options: AbortOptions = {}): Promise<AccessToken[]> {
    return listTokens(await this.#components.metadata.read(options), options)
  }

  /**
   * Returns the cluster's audit log, newest entry first. Without a quorum, it falls back to the
   * local replica.
   */
  async auditRecords(options: AbortOptions = {}): Promise<AuditRecord[]> {
    const view = await this.#components.metadata.read({ ...options, onStale: () => {} })
    return listAuditRecords(view, options)
  }

  /**
   * Executes a command that changes users, tokens or logins. Fails with the same errors as
   * {@link MetadataClient.execute}.
   */
  async change<
    C extends CommandOf<(typeof ACCESS_COMMANDS | typeof LOGIN_COMMANDS)[number]['type']>,
  >(command: C, options?: ExecuteOptions): Promise<ResultOf<C['type']>> {
    const { metadata } = this.#components
    if (command.type === 'setUser') {
      // The leader may not have revoked them yet, and this change could make them work again.
      const abort = { signal: options?.signal }
      await revokeLostLinks(metadata, await metadata.read(abort), abort)
    }
    return await metadata.execute(command, options)
  }

  /** Revokes any number of tokens, links and devices. See {@link revokeTokens}. */
  revoke(ids: readonly string[], options: ExecuteOptions): Promise<void> {
    return revokeTokens(this.#components.metadata, ids, options)
  }

  /**
   * Registers a listener that is called whenever users, tokens, logins, S3 keys or `lostNodes` may
   * have changed.
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void {
    return this.#components.metadata.onApplied(listener, SUBJECTS)
  }
}
