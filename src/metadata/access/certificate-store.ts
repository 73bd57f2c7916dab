/**
 * Stores the cluster's certificate authority (CA), which each member uses to sign the TLS
 * certificate of its own API. Like the secrets of S3 keys, the CA's private key is stored encrypted
 * in the replicated state.
 */
import { type AbortOptions, toDpsError } from '../../base/index.js'
import { keyIdOf } from '../../signed-history/index.js'
import type { Metadata } from '../client/index.js'
import type { MemberKeys } from '../history/index.js'
import type { Getter } from '../state-machine/index.js'
import {
  AUTHORITY_KEY,
  type AuthorityName,
  type CertificateAuthority,
  isRetired,
  nameOfAuthority,
  readAuthority,
} from '../users/index.js'

export interface AuthorityStoreComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
}

/**
 * Generates a new certificate authority.
 * @param hosts the host names that the previous CA was allowed to sign for
 */
export type CreateAuthority = (hosts: readonly string[]) => Promise<CertificateAuthority>

/**
 * Reads, creates and replaces the cluster's certificate authority, and handles the encryption of
 * its private key.
 */
export class AuthorityStore {
  readonly #components: AuthorityStoreComponents

  constructor(components: AuthorityStoreComponents) {
    this.#components = components
  }

  /**
   * Returns the cluster's certificate authority, creating one if the cluster has none yet or the
   * previous one was retired.
   *
   * @throws UNAVAILABLE if a CA must be created but there is no quorum, or if no member can supply
   *   the decryption key
   */
  async open(create: CreateAuthority, options: AbortOptions = {}): Promise<CertificateAuthority> {
    const { metadata } = this.#components
    const found =
      (await this.#read(await metadata.read({ ...options, stale: true }), options)) ??
      (await this.#read(await metadata.read(options), options))
    if (found !== undefined) return found
    try {
      return await this.#create('setAuthority', create, options)
    } catch (error) {
      // Another member won the race to create it.
      if (toDpsError(error).code !== 'ALREADY_EXISTS') throw error
      return this.open(create, options)
    }
  }

  /**
   * Replaces the certificate authority with a new one. This works even if the old CA's key is
   * unavailable.
   */
  async replace(create: CreateAuthority, options: AbortOptions = {}): Promise<void> {
    await this.#create('replaceAuthority', create, options)
  }

  /**
   * Returns the names of the current and former certificate authorities. `current` is undefined if
   * the cluster has no active CA. `former` is ordered from oldest to newest.
   */
  async names(
    options: AbortOptions = {},
  ): Promise<{ current?: AuthorityName; former: AuthorityName[] }> {
    const record = readAuthority(await this.#components.metadata.read(options))
    if (record === undefined) return { former: [] }
    const former = [...(record.former ?? [])]
    const own = nameOfAuthority(record)
    return isRetired(record) ? { former: [...former, own] } : { current: own, former }
  }

  /**
   * Registers a listener that is called whenever the certificate authority may have changed.
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void {
    return this.#components.metadata.onApplied(listener, [AUTHORITY_KEY])
  }

  async #create(
    type: 'setAuthority' | 'replaceAuthority',
    create: CreateAuthority,
    options: AbortOptions,
  ): Promise<CertificateAuthority> {
    const { metadata, memberKeys } = this.#components
    const { key, ...created } = await create(
      readAuthority(await metadata.read(options))?.hosts ?? [],
    )
    // Always use a new encryption key, because a lost machine still has the earlier ones.
    const sealedKey = (await memberKeys.createSecret()).encrypt(key)
    await metadata.execute({ type, ...created, sealedKey }, options)
    return { ...created, key }
  }

  async #read(state: Getter, options: AbortOptions): Promise<CertificateAuthority | undefined> {
    const record = readAuthority(state)
    if (record === undefined || isRetired(record)) return undefined
    const { name, certificate, hosts, sealedKey } = record
    const key = await this.#components.memberKeys.find(keyIdOf(sealedKey) ?? '', options)
    return { name, certificate, hosts, key: key.decrypt(sealedKey) }
  }
}
