/**
 * The certificate authority of the cluster, with which each member signs the certificate of its own API. The state has
 * its key encrypted, as the secrets of S3 keys.
 */
import { type AbortOptions, toDpsError } from '../../base/index.js'
import { keyIdOf } from '../../chain/index.js'
import type { Metadata } from '../client/index.js'
import type { MemberKeys } from '../history/index.js'
import type { Getter } from '../machine/index.js'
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

/** @param hosts the names for which the former authority could sign */
export type CreateAuthority = (hosts: readonly string[]) => Promise<CertificateAuthority>

export class AuthorityStore {
  readonly #components: AuthorityStoreComponents

  constructor(components: AuthorityStoreComponents) {
    this.#components = components
  }

  /**
   * Returns the authority of the cluster. The first call in a cluster creates it, and so does the first one after it
   * was retired.
   *
   * @throws UNAVAILABLE while the cluster has none and no majority answers, or no member can send its key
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
      // Another member was faster.
      if (toDpsError(error).code !== 'ALREADY_EXISTS') throw error
      return this.open(create, options)
    }
  }

  /** Creates a new authority. It needs no key of the former one. */
  async replace(create: CreateAuthority, options: AbortOptions = {}): Promise<void> {
    await this.#create('replaceAuthority', create, options)
  }

  /** The names of the authorities. `current` is undefined if the cluster has none now. `former` has the newest last. */
  async names(
    options: AbortOptions = {},
  ): Promise<{ current?: AuthorityName; former: AuthorityName[] }> {
    const record = readAuthority(await this.#components.metadata.read(options))
    if (record === undefined) return { former: [] }
    const former = [...(record.former ?? [])]
    const own = nameOfAuthority(record)
    return isRetired(record) ? { former: [...former, own] } : { current: own, former }
  }

  /** The listener runs after the authority may have changed. @returns removes the listener */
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
    // Always a new key for the encryption: a lost machine has the earlier ones.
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
