/** Types for users, tokens and their permissions in the replicated state. */

/**
 * The user roles, from least to most privileged. Each role includes the permissions of those before
 * it.
 */
export const ROLES = ['reader', 'writer', 'admin'] as const

export interface CertificateAuthority {
  name: string
  /** The CA certificate, DER-encoded. */
  certificate: Uint8Array
  /** The private key, as DER-encoded PKCS #8. Must not be logged. */
  key: Uint8Array
  /**
   * The host names that the CA may sign for, in addition to names that exist only on local
   * networks.
   */
  hosts: readonly string[]
}
