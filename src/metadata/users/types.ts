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
  /** The browser that has added it, for example `Firefox on Linux`. */
  readonly name: string
  readonly createdAtMs: number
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
  /**
   * The peer ids of the nodes through which the user was created, or got a password or a passkey, and of those that
   * had issued the caller's own login or token. A later password removes none of them, because a thief with the earlier one may have chosen it.
   */
  readonly issuers?: readonly string[]
  readonly createdAtMs: number
}

/** `view`: guests with the link read files. `drop`: they add files, and see none. */
export type ShareKind = (typeof SHARE_KINDS)[number]

export const SHARE_KINDS = ['view', 'drop'] as const

/** `invited`: the secret is that of a one-time code, and opens no API. `joined`: the device has replaced it. */
export type DeviceStage = (typeof DEVICE_STAGES)[number]

export const DEVICE_STAGES = ['invited', 'joined'] as const

/** How much guests may add with a link, in all. 0: no limit. Undefined: the default. */
export interface LinkLimits {
  readonly limitBytes?: number | undefined
  readonly limitFiles?: number | undefined
}

export interface AccessToken extends LinkLimits {
  /** What guests have added with this link. Removing the files doesn't lower it. */
  readonly usedBytes?: number | undefined
  readonly usedFiles?: number | undefined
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
  /** Set for a device, whose name is the label. */
  readonly device?: DeviceStage | undefined
  /** The id of the token that has created this one, and with which it ends. Empty: a person has created it. */
  readonly parent: string
  /** The peer id of the node through which it was created. */
  readonly issuer?: string
  /** Only for links: guests must know it. */
  readonly password?: PasswordHash | undefined
  /**
   * Only for links: the id of the shared folder, or of the folder of the shared file. The link works only while this
   * folder is at its path. Creating the link makes an implicit folder explicit. Undefined if there was no such folder.
   */
  readonly folderId?: number | undefined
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
  /** Encrypted with a key that is in no record. Empty: the authority is retired, and waits for its successor. */
  sealedKey: Uint8Array
  /** The authorities that it has replaced, the newest last. */
  former?: readonly AuthorityName[]
}

/** By these, people find an authority among those that a device trusts. */
export interface AuthorityName {
  name: string
  /** SHA-256 of its certificate, in hexadecimal digits. */
  fingerprint: string
}
