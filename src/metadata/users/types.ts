/** People, tokens and their rights, as the members of the cluster agree on them. */

/** `reader` reads files, `writer` also changes them, `admin` also manages people and the cluster. */
export type UserRole = (typeof ROLES)[number]

/** Each role may do everything that the roles before it may do. */
export const ROLES = ['reader', 'writer', 'admin'] as const

/** A password as scrypt (RFC 7914) has hashed it, with cost 2^log2N. */
export interface PasswordHash {
  readonly salt: Uint8Array
  readonly hash: Uint8Array
  readonly log2N: number
  readonly r: number
  readonly p: number
}

/** The public part of a passkey (WebAuthn), with which a device logs in without a password. */
export interface Passkey {
  readonly id: Uint8Array
  /** SubjectPublicKeyInfo in DER. */
  readonly publicKey: Uint8Array
}

export interface User {
  readonly name: string
  /** Unique, also among users who were removed. */
  readonly id: number
  readonly role: UserRole
  /** The folders that the user may use. `/` means everything. */
  readonly paths: readonly string[]
  /** Undefined: the user can't log in with a password. */
  readonly password?: PasswordHash | undefined
  /** Changes with the password. Sessions from before have ended. */
  readonly passwordIndex: number
  /** A new password removes them, because somebody else may have added one. */
  readonly passkeys: readonly Passkey[]
  readonly createdAtMs: number
}

/** `view`: guests with the link read files. `drop`: they add files, and see none. */
export type ShareKind = (typeof SHARE_KINDS)[number]

export const SHARE_KINDS = ['view', 'drop'] as const

export interface AccessToken {
  readonly id: string
  /** SHA-256 of its secret. The secret itself is not part of the state. */
  readonly secretHash: Uint8Array
  /** The token has at most the rights of this user. Empty: it belongs to no user. */
  readonly user: string
  readonly userId: number
  /** What the token is for. May be empty. */
  readonly label: string
  readonly role: UserRole
  readonly paths: readonly string[]
  readonly createdAtMs: number
  /** 0: never. */
  readonly expiresAtMs: number
  /** Set for a link for guests. Undefined for a token of the API. */
  readonly share?: ShareKind | undefined
  /** The id of the token that has created this one, and with which it ends. Empty: a person has created it. */
  readonly parent: string
  /** Only for links: guests must know it. */
  readonly password?: PasswordHash | undefined
}

export interface CertificateAuthority {
  name: string
  /** DER. */
  certificate: Uint8Array
  /** PKCS #8 in DER. Must not be logged. */
  key: Uint8Array
  /** Names for which it may sign, besides those that only exist in local networks. */
  hosts: readonly string[]
}

/** As the state has it. */
export interface AuthorityRecord extends Omit<CertificateAuthority, 'key'> {
  /** Encrypted with a key that is in no record. */
  sealedKey: Uint8Array
}
