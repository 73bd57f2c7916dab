/**
 * The certificate authority of the cluster, with which each member signs the certificate of its own API. The state has
 * its key encrypted, as the secrets of S3 keys.
 */
import { type AbortOptions, toDpsError } from '../../base/index.js'
import { keyIdOf } from '../../chain/index.js'
import type { Metadata } from '../client/index.js'
import type { MemberKeys } from '../history/index.js'
import type { Getter } from '../machine/index.js'
import { type CertificateAuthority, readAuthority } from '../users/index.js'

export interface AuthorityStoreComponents {
  metadata: Pick<Metadata, 'execute' | 'read'>
  memberKeys: Pick<MemberKeys, 'find' | 'createSecret'>
}

export class AuthorityStore {
  readonly #components: AuthorityStoreComponents

  constructor(components: AuthorityStoreComponents) {
    this.#components = components
  }

  /**
   * Returns the authority of the cluster. The first call in a cluster creates it.
   *
   * @throws UNAVAILABLE while the cluster has none and no majority answers, or no member can send its key
   */
  async open(
    create: () => CertificateAuthority,
    options: AbortOptions = {},
  ): Promise<CertificateAuthority> {
    const { metadata, memberKeys } = this.#components
    const found =
      (await this.#read(await metadata.read({ ...options, stale: true }), options)) ??
      (await this.#read(await metadata.read(options), options))
    if (found !== undefined) return found
    const { key, ...created } = create()
    const sealedKey = (await memberKeys.createSecret()).encrypt(key)
    try {
      await metadata.execute({ type: 'setAuthority', ...created, sealedKey }, options)
      return { ...created, key }
    } catch (error) {
      // Another member was faster.
      if (toDpsError(error).code !== 'ALREADY_EXISTS') throw error
      return this.open(create, options)
    }
  }

  async #read(state: Getter, options: AbortOptions): Promise<CertificateAuthority | undefined> {
    const record = readAuthority(state)
    if (record === undefined) return undefined
    const { sealedKey, ...rest } = record
    const key = await this.#components.memberKeys.find(keyIdOf(sealedKey) ?? '', options)
    return { ...rest, key: key.decrypt(sealedKey) }
  }
}
