/**
 * Converts between the records and commands in `protos/dps/metadata/v1/access.proto` and the types of this
 * module.
 */
import { DpsError, decodeMessage, decodeStored, wireBytes } from '../../base/index.js'
import {
  AccessTotals,
  CertificateAuthority,
  CountGuestFile,
  CreateToken,
  CreateTokenResult,
  JoinDevice,
  RemoveTokens,
  RemoveUser,
  ResetUser,
  SetLink,
  SetUser,
  TokenRecord,
  UserRecord,
} from '../../wire/metadata/access.js'
import {
  checkDeviceName,
  checkLabel,
  checkName,
  checkPasskey,
  checkPassword,
  checkPaths,
  checkTokenId,
  PASSKEYS_MAX,
  PATHS_MAX,
  TOKEN_TTL_MS_MAX,
  TOKENS_REMOVED_MAX,
} from './limits.js'
import {
  type AccessToken,
  type AuthorityRecord,
  DEVICE_STAGES,
  type DeviceStage,
  type LinkLimits,
  type Passkey,
  type PasswordHash,
  ROLES,
  SHARE_KINDS,
  type ShareKind,
  type User,
  type UserRole,
} from './types.js'

export type AccessCommand =
  | {
      type: 'setUser'
      name: string
      /** True: the user must not exist. False: the user must exist. */
      isNew: boolean
      /** Undefined fields stay as they are. */
      role?: UserRole | undefined
      paths?: readonly string[] | undefined
      password?: PasswordHash | undefined
      /** Added to those of the user. */
      passkey?: Omit<Passkey, 'createdAtMs'> | undefined
      /** The id of a passkey that is removed. */
      removedPasskey?: Uint8Array | undefined
      /** The id of a login that the new password doesn't end. */
      keptLogin?: string | undefined
    }
  | { type: 'removeUser'; name: string }
  | { type: 'resetUser'; name: string }
  | {
      type: 'createToken'
      id: string
      limitBytes?: number | undefined
      limitFiles?: number | undefined
      secretHash: Uint8Array
      user: string
      label: string
      role: UserRole
      paths: readonly string[]
      /** 0: the token never expires. */
      ttlMs: number
      share?: ShareKind | undefined
      parent: string
      password?: PasswordHash | undefined
      device?: DeviceStage | undefined
    }
  | { type: 'joinDevice'; id: string; codeHash: Uint8Array; secretHash: Uint8Array; name: string }
  | {
      type: 'setLink'
      id: string
      /** Undefined fields stay as they are. */
      ttlMs?: number | undefined
      share?: ShareKind | undefined
      /** `none` removes it. */
      password?: PasswordHash | 'none' | undefined
      limitBytes?: number | undefined
      limitFiles?: number | undefined
    }
  | { type: 'countGuestFile'; id: string; sizeBytes: number; isTakenBack: boolean }
  | { type: 'removeTokens'; ids: readonly string[] }
  | ({ type: 'setAuthority' } & Omit<AuthorityRecord, 'former'>)
  | ({ type: 'replaceAuthority' } & Omit<AuthorityRecord, 'former'>)

export type AccessCommandOf<T extends AccessCommand['type']> = Extract<AccessCommand, { type: T }>

const HASH_BYTES = 32
const AUTHORITY_BYTES_MAX = 16 * 1024

export interface Totals {
  users: number
  tokens: number
  shares: number
}

export function encodeTotals(totals: Totals): Uint8Array {
  return AccessTotals.encode(totals)
}

export function decodeTotals(bytes: Uint8Array): Totals {
  return decodeStored('users and tokens', () => AccessTotals.decode(bytes))
}

export function encodeUser({ role, paths, password, passkeys, ...user }: User): Uint8Array {
  return UserRecord.encode({
    ...user,
    role: roleToWire(role),
    paths: [...paths],
    passkeys: passkeys.map(passkeyToWire),
    issuers: [...(user.issuers ?? [])],
    ...(password && { password: passwordToWire(password) }),
  })
}

export function decodeUser(name: string, bytes: Uint8Array): User {
  return decodeStored(`user ${name}`, () => {
    const { role, ...wire } = UserRecord.decode(bytes, { limits: { passkeys: PASSKEYS_MAX } })
    return { ...wire, name, role: roleFrom(role) }
  })
}

export function encodeToken(given: AccessToken): Uint8Array {
  const { role, paths, secretHash, share, password, device, ...token } = given
  return TokenRecord.encode({
    ...token,
    ...deviceToWire(device),
    ...(password && { password: passwordToWire(password) }),
    role: roleToWire(role),
    paths: [...paths],
    secretHash: wireBytes(secretHash),
    share: shareToWire(share),
  })
}

export function decodeToken(id: string, bytes: Uint8Array): AccessToken {
  return decodeStored(`token ${id}`, () => {
    const { role, share, device, ...wire } = TokenRecord.decode(bytes)
    return { ...wire, ...deviceFrom(device), id, role: roleFrom(role), share: shareFrom(share) }
  })
}

export function encodeAuthority({
  certificate,
  sealedKey,
  name,
  hosts,
  former = [],
}: AuthorityRecord) {
  return CertificateAuthority.encode({
    name,
    hosts: [...hosts],
    former: [...former],
    certificate: wireBytes(certificate),
    sealedKey: wireBytes(sealedKey),
  })
}

export function decodeAuthority(bytes: Uint8Array): AuthorityRecord {
  return decodeStored('the certificate authority', () => CertificateAuthority.decode(bytes))
}

type Codec<T extends AccessCommand['type']> = {
  encode(command: AccessCommandOf<T>): Uint8Array
  decode(bytes: Uint8Array): AccessCommandOf<T>
}

/** Decoding checks every field, because the bytes may come from any member. */
export const ACCESS_CODECS: { [T in AccessCommand['type']]: Codec<T> } = {
  setUser: {
    encode: ({
      name,
      isNew,
      role,
      paths = [],
      password,
      passkey,
      removedPasskey,
      keptLogin = '',
    }) =>
      SetUser.encode({
        keptLogin,
        ...(removedPasskey && { removedPasskey: wireBytes(removedPasskey) }),
        name,
        isNew,
        role: role === undefined ? 0 : roleToWire(role),
        paths: [...paths],
        ...(password && { password: passwordToWire(password) }),
        ...(passkey && { passkey: passkeyToWire({ ...passkey, createdAtMs: 0 }) }),
      }),
    decode: (bytes) => {
      const wire = decodeMessage('access command', () =>
        SetUser.decode(bytes, { limits: { paths: PATHS_MAX } }),
      )
      const { name, isNew, role, paths, password, passkey, removedPasskey, keptLogin } = wire
      checkName(name)
      if (paths.length > 0) checkPaths(paths)
      if (password !== undefined) checkPassword(password)
      if (passkey !== undefined) checkPasskey(passkey)
      return {
        type: 'setUser',
        name,
        isNew,
        ...(role !== 0 && { role: roleFrom(role) }),
        ...(paths.length > 0 && { paths }),
        ...(password && { password }),
        ...(passkey && { passkey }),
        ...(removedPasskey.byteLength > 0 && { removedPasskey }),
        ...(keptLogin !== '' && { keptLogin }),
      }
    },
  },
  removeUser: {
    encode: (command) => RemoveUser.encode(command),
    decode: (bytes) => ({
      type: 'removeUser',
      name: decodeMessage('access command', () => RemoveUser.decode(bytes)).name,
    }),
  },
  resetUser: {
    encode: (command) => ResetUser.encode(command),
    decode: (bytes) => ({
      type: 'resetUser',
      name: decodeMessage('access command', () => ResetUser.decode(bytes)).name,
    }),
  },
  createToken: {
    encode: ({ role, paths, secretHash, share, password, device, ...command }) =>
      CreateToken.encode({
        ...command,
        ...deviceToWire(device),
        ...(password && { password: passwordToWire(password) }),
        share: shareToWire(share),
        role: roleToWire(role),
        paths: [...paths],
        secretHash: wireBytes(secretHash),
      }),
    decode: (bytes) => {
      const wire = decodeMessage('access command', () =>
        CreateToken.decode(bytes, { limits: { paths: PATHS_MAX } }),
      )
      const { id, secretHash, user, label, role, paths, ttlMs, parent, password } = wire
      checkTokenId(id)
      if (parent !== '') checkTokenId(parent)
      if (password !== undefined) checkPassword(password)
      checkLabel(label)
      checkPaths(paths)
      if (user !== '') checkName(user)
      if (secretHash.byteLength !== HASH_BYTES) throw bad('the hash of a token has 32 bytes')
      checkLifetime(ttlMs)
      return {
        type: 'createToken',
        id,
        secretHash,
        user,
        label,
        paths,
        ttlMs,
        parent,
        role: roleFrom(role),
        share: shareFrom(wire.share),
        ...(password && { password }),
        ...limitsFrom(wire),
        ...deviceFrom(wire.device),
      }
    },
  },
  joinDevice: {
    encode: ({ codeHash, secretHash, ...command }) =>
      JoinDevice.encode({
        ...command,
        codeHash: wireBytes(codeHash),
        secretHash: wireBytes(secretHash),
      }),
    decode: (bytes) => {
      const wire = decodeMessage('access command', () => JoinDevice.decode(bytes))
      checkTokenId(wire.id)
      checkDeviceName(wire.name)
      if (wire.secretHash.byteLength !== HASH_BYTES) throw bad('the hash of a token has 32 bytes')
      return { type: 'joinDevice', ...wire }
    },
  },
  setLink: {
    encode: ({ id, ttlMs, share, password, limitBytes, limitFiles }) =>
      SetLink.encode({
        id,
        limitBytes,
        limitFiles,
        ttlMs,
        share: shareToWire(share),
        withoutPassword: password === 'none',
        ...(typeof password === 'object' && { password: passwordToWire(password) }),
      }),
    decode: (bytes) => {
      const { id, ttlMs, password, ...wire } = decodeMessage('access command', () =>
        SetLink.decode(bytes),
      )
      checkTokenId(id)
      if (ttlMs !== undefined) checkLifetime(ttlMs)
      if (password !== undefined) checkPassword(password)
      return {
        type: 'setLink',
        id,
        ttlMs,
        share: shareFrom(wire.share),
        password: wire.withoutPassword ? 'none' : password,
        ...limitsFrom(wire),
      }
    },
  },
  countGuestFile: {
    encode: (command) => CountGuestFile.encode(command),
    decode: (bytes) => {
      const wire = decodeMessage('access command', () => CountGuestFile.decode(bytes))
      checkTokenId(wire.id)
      return { type: 'countGuestFile', ...wire }
    },
  },
  removeTokens: {
    encode: ({ ids }) => RemoveTokens.encode({ ids: [...ids] }),
    decode: (bytes) => {
      const { ids } = decodeMessage('access command', () =>
        RemoveTokens.decode(bytes, { limits: { ids: TOKENS_REMOVED_MAX } }),
      )
      return { type: 'removeTokens', ids }
    },
  },
  setAuthority: {
    encode: encodeAuthority,
    decode: (bytes) => ({ type: 'setAuthority', ...newAuthorityFrom(bytes) }),
  },
  replaceAuthority: {
    encode: encodeAuthority,
    decode: (bytes) => ({ type: 'replaceAuthority', ...newAuthorityFrom(bytes) }),
  },
}

function newAuthorityFrom(bytes: Uint8Array): Omit<AuthorityRecord, 'former'> {
  if (bytes.byteLength > AUTHORITY_BYTES_MAX) throw bad('a certificate authority is too large')
  const { former: _, ...authority } = decodeMessage('access command', () =>
    CertificateAuthority.decode(bytes),
  )
  return authority
}

export type TokenTimes = Pick<AccessToken, 'createdAtMs' | 'expiresAtMs'>

export function encodeTokenResult(result: TokenTimes): Uint8Array {
  return CreateTokenResult.encode(result)
}

export function decodeTokenResult(bytes: Uint8Array): TokenTimes {
  return decodeMessage('access command', () => CreateTokenResult.decode(bytes))
}

function limitsFrom({ limitBytes, limitFiles }: LinkLimits): LinkLimits {
  return {
    ...(limitBytes !== undefined && { limitBytes }),
    ...(limitFiles !== undefined && { limitFiles }),
  }
}

function checkLifetime(ttlMs: number): void {
  if (ttlMs > TOKEN_TTL_MS_MAX) throw bad('a token is valid for at most 100 years')
}

function passwordToWire({ salt, hash, ...rest }: PasswordHash) {
  return { ...rest, salt: wireBytes(salt), hash: wireBytes(hash) }
}

function passkeyToWire({ id, publicKey, ...rest }: Passkey) {
  return { ...rest, id: wireBytes(id), publicKey: wireBytes(publicKey) }
}

function shareToWire(share: ShareKind | undefined): number {
  return share === undefined ? 0 : SHARE_KINDS.indexOf(share) + 1
}

function shareFrom(wire: number): ShareKind | undefined {
  const share = SHARE_KINDS[wire - 1]
  if (share === undefined && wire !== 0) throw bad(`unknown kind of link ${wire}`)
  return share
}

function deviceToWire(device: DeviceStage | undefined): { device?: number } {
  return device === undefined ? {} : { device: DEVICE_STAGES.indexOf(device) + 1 }
}

function deviceFrom(wire: number | undefined): { device?: DeviceStage } {
  if (wire === undefined) return {}
  const device = DEVICE_STAGES[wire - 1]
  if (device === undefined) throw bad(`unknown stage of a device ${wire}`)
  return { device }
}

function roleToWire(role: UserRole): number {
  return ROLES.indexOf(role) + 1
}

function roleFrom(wire: number): UserRole {
  const role = ROLES[wire - 1]
  if (role === undefined) throw bad(`unknown role ${wire}`)
  return role
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}
