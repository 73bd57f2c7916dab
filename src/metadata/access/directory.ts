/** The users and tokens that this node knows. */
import type { AbortOptions } from '../../base/index.js'
import type { ExecuteOptions, Metadata } from '../client/index.js'
import type { ResultOf } from '../commands/index.js'
import { PREFIX } from '../machine/index.js'
import { publicAccessKey, s3BucketName } from '../namespace/index.js'
import type { CurrentReplica } from '../replica/index.js'
import {
  type AccessCommand,
  type AccessToken,
  listTokens,
  listUsers,
  readToken,
  readUser,
  type User,
} from '../users/index.js'

export interface AccessDirectoryComponents {
  metadata: Metadata
  current: CurrentReplica
}

const SUBJECTS = [PREFIX.users, PREFIX.tokens]

/**
 * Reads from this node's replica without waiting, because every call needs it. Changes that other nodes have
 * accepted arrive a moment later. Without a replica, nobody is known.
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

  /** Whether a bucket or folder with this name has a policy or a public ACL. */
  isPublicBucket(name: string): boolean {
    const { replica } = this.#components.current
    const has = (name: string) => replica?.machine.get(publicAccessKey(name)) !== undefined
    return has(s3BucketName(name)) || has(name)
  }

  async users(options: AbortOptions = {}): Promise<User[]> {
    return listUsers(await this.#components.metadata.read(options), options)
  }

  async tokens(options: AbortOptions = {}): Promise<AccessToken[]> {
    return listTokens(await this.#components.metadata.read(options), options)
  }

  /** Changes users or tokens. Rejects like {@link MetadataClient.execute}. */
  change<C extends AccessCommand>(
    command: C,
    options?: ExecuteOptions,
  ): Promise<ResultOf<C['type']>> {
    return this.#components.metadata.execute(command, options)
  }

  /** The listener runs after users or tokens may have changed. @returns removes the listener */
  onChange(listener: () => void): () => void {
    return this.#components.metadata.onApplied((keys) => {
      const isChange = (key: string) => SUBJECTS.some((prefix) => key.startsWith(prefix))
      if (keys === 'all' || keys.some(isChange)) listener()
    })
  }
}
