/** People, tokens and their rights, as the members of the cluster agree on them. */

/** Each role may do everything that the roles before it may do. */
export const ROLES = ['reader', 'writer', 'admin'] as const

export interface CertificateAuthority {
  name: string
  /** DER. */
  certificate: Uint8Array
  /** PKCS #8 in DER. Must not be logged. */
  key: Uint8Array
  /** Names for which it may sign, besides those that only exist in local networks. */
  hosts: readonly string[]
}
