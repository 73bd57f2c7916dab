import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface UserRecord {
  role: number
  paths: string[]
  password?: PasswordHash
  createdAtMs: number
  id: number
  passwordIndex: number
  passkeys: Passkey[]
  issuers: string[]
}

export namespace UserRecord {
  let _codec: Codec<UserRecord>

  export const codec = (): Codec<UserRecord> => {
    if (_codec == null) {
      _codec = message<UserRecord>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.role != null && obj.role !== 0)) {
          w.uint32(8)
          w.uint32(obj.role)
        }

        if (obj.paths != null && obj.paths.length > 0) {
          for (const value of obj.paths) {
            w.uint32(18)
            w.string(value)
          }
        }

        if (obj.password != null) {
          w.uint32(26)
          PasswordHash.codec().encode(obj.password, w)
        }

        if ((obj.createdAtMs != null && obj.createdAtMs !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.createdAtMs)
        }

        if ((obj.id != null && obj.id !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.id)
        }

        if ((obj.passwordIndex != null && obj.passwordIndex !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.passwordIndex)
        }

        if (obj.passkeys != null && obj.passkeys.length > 0) {
          for (const value of obj.passkeys) {
            w.uint32(58)
            Passkey.codec().encode(value, w)
          }
        }

        if (obj.issuers != null && obj.issuers.length > 0) {
          for (const value of obj.issuers) {
            w.uint32(98)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          role: 0,
          paths: [],
          createdAtMs: 0,
          id: 0,
          passwordIndex: 0,
          passkeys: [],
          issuers: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.role = reader.uint32()
              break
            }
            case 2: {
              if (opts.limits?.paths != null && obj.paths.length === opts.limits.paths) {
                throw new MaxLengthError('Decode error - repeated field "paths" had too many elements')
              }

              obj.paths.push(reader.string())
              break
            }
            case 3: {
              obj.password = PasswordHash.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.password
              })
              break
            }
            case 4: {
              obj.createdAtMs = reader.uint64Number()
              break
            }
            case 5: {
              obj.id = reader.uint64Number()
              break
            }
            case 6: {
              obj.passwordIndex = reader.uint64Number()
              break
            }
            case 7: {
              if (opts.limits?.passkeys != null && obj.passkeys.length === opts.limits.passkeys) {
                throw new MaxLengthError('Decode error - repeated field "passkeys" had too many elements')
              }

              obj.passkeys.push(Passkey.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.passkeys$
              }))
              break
            }
            case 12: {
              if (opts.limits?.issuers != null && obj.issuers.length === opts.limits.issuers) {
                throw new MaxLengthError('Decode error - repeated field "issuers" had too many elements')
              }

              obj.issuers.push(reader.string())
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          paths: 0,
          passkeys: 0,
          issuers: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.role`,
                value: reader.uint32()
              }
              break
            }
            case 2: {
              if (opts.limits?.paths != null && obj.paths === opts.limits.paths) {
                throw new MaxLengthError('Streaming decode error - repeated field "paths" had too many elements')
              }

              yield {
                field: `${prefix}.paths[]`,
                index: obj.paths,
                value: reader.string()
              }

              obj.paths++

              break
            }
            case 3: {
              yield * PasswordHash.codec().stream(reader, reader.uint32(), `${prefix}.password`, {
                limits: opts.limits?.password
              })

              break
            }
            case 4: {
              yield {
                field: `${prefix}.createdAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.id`,
                value: reader.uint64Number()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.passwordIndex`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              if (opts.limits?.passkeys != null && obj.passkeys === opts.limits.passkeys) {
                throw new MaxLengthError('Streaming decode error - repeated field "passkeys" had too many elements')
              }

              for (const evt of Passkey.codec().stream(reader, reader.uint32(), `${prefix}.passkeys[]`, {
                limits: opts.limits?.passkeys$
              })) {
                yield {
                  ...evt,
                  index: obj.passkeys
                }
              }

              obj.passkeys++

              break
            }
            case 12: {
              if (opts.limits?.issuers != null && obj.issuers === opts.limits.issuers) {
                throw new MaxLengthError('Streaming decode error - repeated field "issuers" had too many elements')
              }

              yield {
                field: `${prefix}.issuers[]`,
                index: obj.issuers,
                value: reader.string()
              }

              obj.issuers++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface UserRecordRoleFieldEvent {
    field: '$.role'
    value: number
  }

  export interface UserRecordPathsFieldEvent {
    field: '$.paths[]'
    index: number
    value: string
  }

  export interface UserRecordPasswordSaltFieldEvent {
    field: '$.password.salt'
    value: Uint8Array<ArrayBuffer>
  }

  export interface UserRecordPasswordHashFieldEvent {
    field: '$.password.hash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface UserRecordPasswordLog2NFieldEvent {
    field: '$.password.log2N'
    value: number
  }

  export interface UserRecordPasswordRFieldEvent {
    field: '$.password.r'
    value: number
  }

  export interface UserRecordPasswordPFieldEvent {
    field: '$.password.p'
    value: number
  }

  export interface UserRecordCreatedAtMsFieldEvent {
    field: '$.createdAtMs'
    value: number
  }

  export interface UserRecordIdFieldEvent {
    field: '$.id'
    value: number
  }

  export interface UserRecordPasswordIndexFieldEvent {
    field: '$.passwordIndex'
    value: number
  }

  export interface UserRecordPasskeysIdFieldEvent {
    field: '$.passkeys[].id'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface UserRecordPasskeysPublicKeyFieldEvent {
    field: '$.passkeys[].publicKey'
    value: Uint8Array<ArrayBuffer>
    index: number
  }

  export interface UserRecordPasskeysNameFieldEvent {
    field: '$.passkeys[].name'
    value: string
    index: number
  }

  export interface UserRecordPasskeysCreatedAtMsFieldEvent {
    field: '$.passkeys[].createdAtMs'
    value: number
    index: number
  }

  export interface UserRecordIssuersFieldEvent {
    field: '$.issuers[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<UserRecord>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, UserRecord.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<UserRecord>): UserRecord {
    return decodeMessage(buf, UserRecord.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<UserRecord>): Generator<UserRecordRoleFieldEvent | UserRecordPathsFieldEvent | UserRecordPasswordSaltFieldEvent | UserRecordPasswordHashFieldEvent | UserRecordPasswordLog2NFieldEvent | UserRecordPasswordRFieldEvent | UserRecordPasswordPFieldEvent | UserRecordCreatedAtMsFieldEvent | UserRecordIdFieldEvent | UserRecordPasswordIndexFieldEvent | UserRecordPasskeysIdFieldEvent | UserRecordPasskeysPublicKeyFieldEvent | UserRecordPasskeysNameFieldEvent | UserRecordPasskeysCreatedAtMsFieldEvent | UserRecordIssuersFieldEvent> {
    return streamMessage(buf, UserRecord.codec(), opts)
  }
}

export interface Passkey {
  id: Uint8Array<ArrayBuffer>
  publicKey: Uint8Array<ArrayBuffer>
  name: string
  createdAtMs: number
}

export namespace Passkey {
  let _codec: Codec<Passkey>

  export const codec = (): Codec<Passkey> => {
    if (_codec == null) {
      _codec = message<Passkey>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.id)
        }

        if ((obj.publicKey != null && obj.publicKey.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.publicKey)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(26)
          w.string(obj.name)
        }

        if ((obj.createdAtMs != null && obj.createdAtMs !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.createdAtMs)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: uint8ArrayAlloc(0),
          publicKey: uint8ArrayAlloc(0),
          name: '',
          createdAtMs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.bytes()
              break
            }
            case 2: {
              obj.publicKey = reader.bytes()
              break
            }
            case 3: {
              obj.name = reader.string()
              break
            }
            case 4: {
              obj.createdAtMs = reader.uint64Number()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.publicKey`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.createdAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface PasskeyIdFieldEvent {
    field: '$.id'
    value: Uint8Array<ArrayBuffer>
  }

  export interface PasskeyPublicKeyFieldEvent {
    field: '$.publicKey'
    value: Uint8Array<ArrayBuffer>
  }

  export interface PasskeyNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface PasskeyCreatedAtMsFieldEvent {
    field: '$.createdAtMs'
    value: number
  }

  export function encode (obj: Partial<Passkey>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, Passkey.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Passkey>): Passkey {
    return decodeMessage(buf, Passkey.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Passkey>): Generator<PasskeyIdFieldEvent | PasskeyPublicKeyFieldEvent | PasskeyNameFieldEvent | PasskeyCreatedAtMsFieldEvent> {
    return streamMessage(buf, Passkey.codec(), opts)
  }
}

export interface PasswordHash {
  salt: Uint8Array<ArrayBuffer>
  hash: Uint8Array<ArrayBuffer>
  log2N: number
  r: number
  p: number
}

export namespace PasswordHash {
  let _codec: Codec<PasswordHash>

  export const codec = (): Codec<PasswordHash> => {
    if (_codec == null) {
      _codec = message<PasswordHash>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.salt != null && obj.salt.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.salt)
        }

        if ((obj.hash != null && obj.hash.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.hash)
        }

        if ((obj.log2N != null && obj.log2N !== 0)) {
          w.uint32(24)
          w.uint32(obj.log2N)
        }

        if ((obj.r != null && obj.r !== 0)) {
          w.uint32(32)
          w.uint32(obj.r)
        }

        if ((obj.p != null && obj.p !== 0)) {
          w.uint32(40)
          w.uint32(obj.p)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          salt: uint8ArrayAlloc(0),
          hash: uint8ArrayAlloc(0),
          log2N: 0,
          r: 0,
          p: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.salt = reader.bytes()
              break
            }
            case 2: {
              obj.hash = reader.bytes()
              break
            }
            case 3: {
              obj.log2N = reader.uint32()
              break
            }
            case 4: {
              obj.r = reader.uint32()
              break
            }
            case 5: {
              obj.p = reader.uint32()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.salt`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.hash`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.log2N`,
                value: reader.uint32()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.r`,
                value: reader.uint32()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.p`,
                value: reader.uint32()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface PasswordHashSaltFieldEvent {
    field: '$.salt'
    value: Uint8Array<ArrayBuffer>
  }

  export interface PasswordHashHashFieldEvent {
    field: '$.hash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface PasswordHashLog2NFieldEvent {
    field: '$.log2N'
    value: number
  }

  export interface PasswordHashRFieldEvent {
    field: '$.r'
    value: number
  }

  export interface PasswordHashPFieldEvent {
    field: '$.p'
    value: number
  }

  export function encode (obj: Partial<PasswordHash>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, PasswordHash.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PasswordHash>): PasswordHash {
    return decodeMessage(buf, PasswordHash.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PasswordHash>): Generator<PasswordHashSaltFieldEvent | PasswordHashHashFieldEvent | PasswordHashLog2NFieldEvent | PasswordHashRFieldEvent | PasswordHashPFieldEvent> {
    return streamMessage(buf, PasswordHash.codec(), opts)
  }
}

export interface TokenRecord {
  secretHash: Uint8Array<ArrayBuffer>
  user: string
  userId: number
  label: string
  role: number
  paths: string[]
  createdAtMs: number
  expiresAtMs: number
  share: number
  parent: string
  password?: PasswordHash
  issuer: string
  folderId?: number
  limitBytes?: number
  limitFiles?: number
  usedBytes?: number
  usedFiles?: number
  device?: number
}

export namespace TokenRecord {
  let _codec: Codec<TokenRecord>

  export const codec = (): Codec<TokenRecord> => {
    if (_codec == null) {
      _codec = message<TokenRecord>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.secretHash != null && obj.secretHash.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.secretHash)
        }

        if ((obj.user != null && obj.user !== '')) {
          w.uint32(18)
          w.string(obj.user)
        }

        if ((obj.userId != null && obj.userId !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.userId)
        }

        if ((obj.label != null && obj.label !== '')) {
          w.uint32(34)
          w.string(obj.label)
        }

        if ((obj.role != null && obj.role !== 0)) {
          w.uint32(40)
          w.uint32(obj.role)
        }

        if (obj.paths != null && obj.paths.length > 0) {
          for (const value of obj.paths) {
            w.uint32(50)
            w.string(value)
          }
        }

        if ((obj.createdAtMs != null && obj.createdAtMs !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.createdAtMs)
        }

        if ((obj.expiresAtMs != null && obj.expiresAtMs !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.expiresAtMs)
        }

        if ((obj.share != null && obj.share !== 0)) {
          w.uint32(72)
          w.uint32(obj.share)
        }

        if ((obj.parent != null && obj.parent !== '')) {
          w.uint32(82)
          w.string(obj.parent)
        }

        if (obj.password != null) {
          w.uint32(90)
          PasswordHash.codec().encode(obj.password, w)
        }

        if ((obj.issuer != null && obj.issuer !== '')) {
          w.uint32(122)
          w.string(obj.issuer)
        }

        if (obj.folderId != null) {
          w.uint32(152)
          w.uint64Number(obj.folderId)
        }

        if (obj.limitBytes != null) {
          w.uint32(192)
          w.uint64Number(obj.limitBytes)
        }

        if (obj.limitFiles != null) {
          w.uint32(200)
          w.uint64Number(obj.limitFiles)
        }

        if (obj.usedBytes != null) {
          w.uint32(208)
          w.uint64Number(obj.usedBytes)
        }

        if (obj.usedFiles != null) {
          w.uint32(216)
          w.uint64Number(obj.usedFiles)
        }

        if (obj.device != null) {
          w.uint32(224)
          w.uint32(obj.device)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          secretHash: uint8ArrayAlloc(0),
          user: '',
          userId: 0,
          label: '',
          role: 0,
          paths: [],
          createdAtMs: 0,
          expiresAtMs: 0,
          share: 0,
          parent: '',
          issuer: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.secretHash = reader.bytes()
              break
            }
            case 2: {
              obj.user = reader.string()
              break
            }
            case 3: {
              obj.userId = reader.uint64Number()
              break
            }
            case 4: {
              obj.label = reader.string()
              break
            }
            case 5: {
              obj.role = reader.uint32()
              break
            }
            case 6: {
              if (opts.limits?.paths != null && obj.paths.length === opts.limits.paths) {
                throw new MaxLengthError('Decode error - repeated field "paths" had too many elements')
              }

              obj.paths.push(reader.string())
              break
            }
            case 7: {
              obj.createdAtMs = reader.uint64Number()
              break
            }
            case 8: {
              obj.expiresAtMs = reader.uint64Number()
              break
            }
            case 9: {
              obj.share = reader.uint32()
              break
            }
            case 10: {
              obj.parent = reader.string()
              break
            }
            case 11: {
              obj.password = PasswordHash.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.password
              })
              break
            }
            case 15: {
              obj.issuer = reader.string()
              break
            }
            case 19: {
              obj.folderId = reader.uint64Number()
              break
            }
            case 24: {
              obj.limitBytes = reader.uint64Number()
              break
            }
            case 25: {
              obj.limitFiles = reader.uint64Number()
              break
            }
            case 26: {
              obj.usedBytes = reader.uint64Number()
              break
            }
            case 27: {
              obj.usedFiles = reader.uint64Number()
              break
            }
            case 28: {
              obj.device = reader.uint32()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          paths: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.secretHash`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.user`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.userId`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.label`,
                value: reader.string()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.role`,
                value: reader.uint32()
              }
              break
            }
            case 6: {
              if (opts.limits?.paths != null && obj.paths === opts.limits.paths) {
                throw new MaxLengthError('Streaming decode error - repeated field "paths" had too many elements')
              }

              yield {
                field: `${prefix}.paths[]`,
                index: obj.paths,
                value: reader.string()
              }

              obj.paths++

              break
            }
            case 7: {
              yield {
                field: `${prefix}.createdAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.expiresAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.share`,
                value: reader.uint32()
              }
              break
            }
            case 10: {
              yield {
                field: `${prefix}.parent`,
                value: reader.string()
              }
              break
            }
            case 11: {
              yield * PasswordHash.codec().stream(reader, reader.uint32(), `${prefix}.password`, {
                limits: opts.limits?.password
              })

              break
            }
            case 15: {
              yield {
                field: `${prefix}.issuer`,
                value: reader.string()
              }
              break
            }
            case 19: {
              yield {
                field: `${prefix}.folderId`,
                value: reader.uint64Number()
              }
              break
            }
            case 24: {
              yield {
                field: `${prefix}.limitBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 25: {
              yield {
                field: `${prefix}.limitFiles`,
                value: reader.uint64Number()
              }
              break
            }
            case 26: {
              yield {
                field: `${prefix}.usedBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 27: {
              yield {
                field: `${prefix}.usedFiles`,
                value: reader.uint64Number()
              }
              break
            }
            case 28: {
              yield {
                field: `${prefix}.device`,
                value: reader.uint32()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface TokenRecordSecretHashFieldEvent {
    field: '$.secretHash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface TokenRecordUserFieldEvent {
    field: '$.user'
    value: string
  }

  export interface TokenRecordUserIdFieldEvent {
    field: '$.userId'
    value: number
  }

  export interface TokenRecordLabelFieldEvent {
    field: '$.label'
    value: string
  }

  export interface TokenRecordRoleFieldEvent {
    field: '$.role'
    value: number
  }

  export interface TokenRecordPathsFieldEvent {
    field: '$.paths[]'
    index: number
    value: string
  }

  export interface TokenRecordCreatedAtMsFieldEvent {
    field: '$.createdAtMs'
    value: number
  }

  export interface TokenRecordExpiresAtMsFieldEvent {
    field: '$.expiresAtMs'
    value: number
  }

  export interface TokenRecordShareFieldEvent {
    field: '$.share'
    value: number
  }

  export interface TokenRecordParentFieldEvent {
    field: '$.parent'
    value: string
  }

  export interface TokenRecordPasswordSaltFieldEvent {
    field: '$.password.salt'
    value: Uint8Array<ArrayBuffer>
  }

  export interface TokenRecordPasswordHashFieldEvent {
    field: '$.password.hash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface TokenRecordPasswordLog2NFieldEvent {
    field: '$.password.log2N'
    value: number
  }

  export interface TokenRecordPasswordRFieldEvent {
    field: '$.password.r'
    value: number
  }

  export interface TokenRecordPasswordPFieldEvent {
    field: '$.password.p'
    value: number
  }

  export interface TokenRecordIssuerFieldEvent {
    field: '$.issuer'
    value: string
  }

  export interface TokenRecordFolderIdFieldEvent {
    field: '$.folderId'
    value: number
  }

  export interface TokenRecordLimitBytesFieldEvent {
    field: '$.limitBytes'
    value: number
  }

  export interface TokenRecordLimitFilesFieldEvent {
    field: '$.limitFiles'
    value: number
  }

  export interface TokenRecordUsedBytesFieldEvent {
    field: '$.usedBytes'
    value: number
  }

  export interface TokenRecordUsedFilesFieldEvent {
    field: '$.usedFiles'
    value: number
  }

  export interface TokenRecordDeviceFieldEvent {
    field: '$.device'
    value: number
  }

  export function encode (obj: Partial<TokenRecord>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, TokenRecord.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<TokenRecord>): TokenRecord {
    return decodeMessage(buf, TokenRecord.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<TokenRecord>): Generator<TokenRecordSecretHashFieldEvent | TokenRecordUserFieldEvent | TokenRecordUserIdFieldEvent | TokenRecordLabelFieldEvent | TokenRecordRoleFieldEvent | TokenRecordPathsFieldEvent | TokenRecordCreatedAtMsFieldEvent | TokenRecordExpiresAtMsFieldEvent | TokenRecordShareFieldEvent | TokenRecordParentFieldEvent | TokenRecordPasswordSaltFieldEvent | TokenRecordPasswordHashFieldEvent | TokenRecordPasswordLog2NFieldEvent | TokenRecordPasswordRFieldEvent | TokenRecordPasswordPFieldEvent | TokenRecordIssuerFieldEvent | TokenRecordFolderIdFieldEvent | TokenRecordLimitBytesFieldEvent | TokenRecordLimitFilesFieldEvent | TokenRecordUsedBytesFieldEvent | TokenRecordUsedFilesFieldEvent | TokenRecordDeviceFieldEvent> {
    return streamMessage(buf, TokenRecord.codec(), opts)
  }
}

export interface AccessTotals {
  users: number
  tokens: number
  shares: number
}

export namespace AccessTotals {
  let _codec: Codec<AccessTotals>

  export const codec = (): Codec<AccessTotals> => {
    if (_codec == null) {
      _codec = message<AccessTotals>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.users != null && obj.users !== 0)) {
          w.uint32(8)
          w.uint32(obj.users)
        }

        if ((obj.tokens != null && obj.tokens !== 0)) {
          w.uint32(16)
          w.uint32(obj.tokens)
        }

        if ((obj.shares != null && obj.shares !== 0)) {
          w.uint32(24)
          w.uint32(obj.shares)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          users: 0,
          tokens: 0,
          shares: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.users = reader.uint32()
              break
            }
            case 2: {
              obj.tokens = reader.uint32()
              break
            }
            case 3: {
              obj.shares = reader.uint32()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.users`,
                value: reader.uint32()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.tokens`,
                value: reader.uint32()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.shares`,
                value: reader.uint32()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface AccessTotalsUsersFieldEvent {
    field: '$.users'
    value: number
  }

  export interface AccessTotalsTokensFieldEvent {
    field: '$.tokens'
    value: number
  }

  export interface AccessTotalsSharesFieldEvent {
    field: '$.shares'
    value: number
  }

  export function encode (obj: Partial<AccessTotals>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, AccessTotals.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AccessTotals>): AccessTotals {
    return decodeMessage(buf, AccessTotals.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AccessTotals>): Generator<AccessTotalsUsersFieldEvent | AccessTotalsTokensFieldEvent | AccessTotalsSharesFieldEvent> {
    return streamMessage(buf, AccessTotals.codec(), opts)
  }
}

export interface SetUser {
  name: string
  isNew: boolean
  role: number
  paths: string[]
  password?: PasswordHash
  passkey?: Passkey
  keptLogin: string
  removedPasskey: Uint8Array<ArrayBuffer>
}

export namespace SetUser {
  let _codec: Codec<SetUser>

  export const codec = (): Codec<SetUser> => {
    if (_codec == null) {
      _codec = message<SetUser>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if ((obj.isNew != null && obj.isNew !== false)) {
          w.uint32(16)
          w.bool(obj.isNew)
        }

        if ((obj.role != null && obj.role !== 0)) {
          w.uint32(24)
          w.uint32(obj.role)
        }

        if (obj.paths != null && obj.paths.length > 0) {
          for (const value of obj.paths) {
            w.uint32(34)
            w.string(value)
          }
        }

        if (obj.password != null) {
          w.uint32(42)
          PasswordHash.codec().encode(obj.password, w)
        }

        if (obj.passkey != null) {
          w.uint32(50)
          Passkey.codec().encode(obj.passkey, w)
        }

        if ((obj.keptLogin != null && obj.keptLogin !== '')) {
          w.uint32(58)
          w.string(obj.keptLogin)
        }

        if ((obj.removedPasskey != null && obj.removedPasskey.byteLength > 0)) {
          w.uint32(66)
          w.bytes(obj.removedPasskey)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: '',
          isNew: false,
          role: 0,
          paths: [],
          keptLogin: '',
          removedPasskey: uint8ArrayAlloc(0)
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            case 2: {
              obj.isNew = reader.bool()
              break
            }
            case 3: {
              obj.role = reader.uint32()
              break
            }
            case 4: {
              if (opts.limits?.paths != null && obj.paths.length === opts.limits.paths) {
                throw new MaxLengthError('Decode error - repeated field "paths" had too many elements')
              }

              obj.paths.push(reader.string())
              break
            }
            case 5: {
              obj.password = PasswordHash.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.password
              })
              break
            }
            case 6: {
              obj.passkey = Passkey.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.passkey
              })
              break
            }
            case 7: {
              obj.keptLogin = reader.string()
              break
            }
            case 8: {
              obj.removedPasskey = reader.bytes()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          paths: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.isNew`,
                value: reader.bool()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.role`,
                value: reader.uint32()
              }
              break
            }
            case 4: {
              if (opts.limits?.paths != null && obj.paths === opts.limits.paths) {
                throw new MaxLengthError('Streaming decode error - repeated field "paths" had too many elements')
              }

              yield {
                field: `${prefix}.paths[]`,
                index: obj.paths,
                value: reader.string()
              }

              obj.paths++

              break
            }
            case 5: {
              yield * PasswordHash.codec().stream(reader, reader.uint32(), `${prefix}.password`, {
                limits: opts.limits?.password
              })

              break
            }
            case 6: {
              yield * Passkey.codec().stream(reader, reader.uint32(), `${prefix}.passkey`, {
                limits: opts.limits?.passkey
              })

              break
            }
            case 7: {
              yield {
                field: `${prefix}.keptLogin`,
                value: reader.string()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.removedPasskey`,
                value: reader.bytes()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface SetUserNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface SetUserIsNewFieldEvent {
    field: '$.isNew'
    value: boolean
  }

  export interface SetUserRoleFieldEvent {
    field: '$.role'
    value: number
  }

  export interface SetUserPathsFieldEvent {
    field: '$.paths[]'
    index: number
    value: string
  }

  export interface SetUserPasswordSaltFieldEvent {
    field: '$.password.salt'
    value: Uint8Array<ArrayBuffer>
  }

  export interface SetUserPasswordHashFieldEvent {
    field: '$.password.hash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface SetUserPasswordLog2NFieldEvent {
    field: '$.password.log2N'
    value: number
  }

  export interface SetUserPasswordRFieldEvent {
    field: '$.password.r'
    value: number
  }

  export interface SetUserPasswordPFieldEvent {
    field: '$.password.p'
    value: number
  }

  export interface SetUserPasskeyIdFieldEvent {
    field: '$.passkey.id'
    value: Uint8Array<ArrayBuffer>
  }

  export interface SetUserPasskeyPublicKeyFieldEvent {
    field: '$.passkey.publicKey'
    value: Uint8Array<ArrayBuffer>
  }

  export interface SetUserPasskeyNameFieldEvent {
    field: '$.passkey.name'
    value: string
  }

  export interface SetUserPasskeyCreatedAtMsFieldEvent {
    field: '$.passkey.createdAtMs'
    value: number
  }

  export interface SetUserKeptLoginFieldEvent {
    field: '$.keptLogin'
    value: string
  }

  export interface SetUserRemovedPasskeyFieldEvent {
    field: '$.removedPasskey'
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<SetUser>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SetUser.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SetUser>): SetUser {
    return decodeMessage(buf, SetUser.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SetUser>): Generator<SetUserNameFieldEvent | SetUserIsNewFieldEvent | SetUserRoleFieldEvent | SetUserPathsFieldEvent | SetUserPasswordSaltFieldEvent | SetUserPasswordHashFieldEvent | SetUserPasswordLog2NFieldEvent | SetUserPasswordRFieldEvent | SetUserPasswordPFieldEvent | SetUserPasskeyIdFieldEvent | SetUserPasskeyPublicKeyFieldEvent | SetUserPasskeyNameFieldEvent | SetUserPasskeyCreatedAtMsFieldEvent | SetUserKeptLoginFieldEvent | SetUserRemovedPasskeyFieldEvent> {
    return streamMessage(buf, SetUser.codec(), opts)
  }
}

export interface RemoveUser {
  name: string
}

export namespace RemoveUser {
  let _codec: Codec<RemoveUser>

  export const codec = (): Codec<RemoveUser> => {
    if (_codec == null) {
      _codec = message<RemoveUser>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface RemoveUserNameFieldEvent {
    field: '$.name'
    value: string
  }

  export function encode (obj: Partial<RemoveUser>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RemoveUser.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveUser>): RemoveUser {
    return decodeMessage(buf, RemoveUser.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveUser>): Generator<RemoveUserNameFieldEvent> {
    return streamMessage(buf, RemoveUser.codec(), opts)
  }
}

export interface CreateToken {
  id: string
  secretHash: Uint8Array<ArrayBuffer>
  user: string
  label: string
  role: number
  paths: string[]
  ttlMs: number
  share: number
  parent: string
  password?: PasswordHash
  limitBytes?: number
  limitFiles?: number
  device?: number
}

export namespace CreateToken {
  let _codec: Codec<CreateToken>

  export const codec = (): Codec<CreateToken> => {
    if (_codec == null) {
      _codec = message<CreateToken>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.secretHash != null && obj.secretHash.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.secretHash)
        }

        if ((obj.user != null && obj.user !== '')) {
          w.uint32(26)
          w.string(obj.user)
        }

        if ((obj.label != null && obj.label !== '')) {
          w.uint32(34)
          w.string(obj.label)
        }

        if ((obj.role != null && obj.role !== 0)) {
          w.uint32(40)
          w.uint32(obj.role)
        }

        if (obj.paths != null && obj.paths.length > 0) {
          for (const value of obj.paths) {
            w.uint32(50)
            w.string(value)
          }
        }

        if ((obj.ttlMs != null && obj.ttlMs !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.ttlMs)
        }

        if ((obj.share != null && obj.share !== 0)) {
          w.uint32(64)
          w.uint32(obj.share)
        }

        if ((obj.parent != null && obj.parent !== '')) {
          w.uint32(74)
          w.string(obj.parent)
        }

        if (obj.password != null) {
          w.uint32(82)
          PasswordHash.codec().encode(obj.password, w)
        }

        if (obj.limitBytes != null) {
          w.uint32(192)
          w.uint64Number(obj.limitBytes)
        }

        if (obj.limitFiles != null) {
          w.uint32(200)
          w.uint64Number(obj.limitFiles)
        }

        if (obj.device != null) {
          w.uint32(224)
          w.uint32(obj.device)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          secretHash: uint8ArrayAlloc(0),
          user: '',
          label: '',
          role: 0,
          paths: [],
          ttlMs: 0,
          share: 0,
          parent: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.secretHash = reader.bytes()
              break
            }
            case 3: {
              obj.user = reader.string()
              break
            }
            case 4: {
              obj.label = reader.string()
              break
            }
            case 5: {
              obj.role = reader.uint32()
              break
            }
            case 6: {
              if (opts.limits?.paths != null && obj.paths.length === opts.limits.paths) {
                throw new MaxLengthError('Decode error - repeated field "paths" had too many elements')
              }

              obj.paths.push(reader.string())
              break
            }
            case 7: {
              obj.ttlMs = reader.uint64Number()
              break
            }
            case 8: {
              obj.share = reader.uint32()
              break
            }
            case 9: {
              obj.parent = reader.string()
              break
            }
            case 10: {
              obj.password = PasswordHash.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.password
              })
              break
            }
            case 24: {
              obj.limitBytes = reader.uint64Number()
              break
            }
            case 25: {
              obj.limitFiles = reader.uint64Number()
              break
            }
            case 28: {
              obj.device = reader.uint32()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          paths: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.secretHash`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.user`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.label`,
                value: reader.string()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.role`,
                value: reader.uint32()
              }
              break
            }
            case 6: {
              if (opts.limits?.paths != null && obj.paths === opts.limits.paths) {
                throw new MaxLengthError('Streaming decode error - repeated field "paths" had too many elements')
              }

              yield {
                field: `${prefix}.paths[]`,
                index: obj.paths,
                value: reader.string()
              }

              obj.paths++

              break
            }
            case 7: {
              yield {
                field: `${prefix}.ttlMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.share`,
                value: reader.uint32()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.parent`,
                value: reader.string()
              }
              break
            }
            case 10: {
              yield * PasswordHash.codec().stream(reader, reader.uint32(), `${prefix}.password`, {
                limits: opts.limits?.password
              })

              break
            }
            case 24: {
              yield {
                field: `${prefix}.limitBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 25: {
              yield {
                field: `${prefix}.limitFiles`,
                value: reader.uint64Number()
              }
              break
            }
            case 28: {
              yield {
                field: `${prefix}.device`,
                value: reader.uint32()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface CreateTokenIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface CreateTokenSecretHashFieldEvent {
    field: '$.secretHash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface CreateTokenUserFieldEvent {
    field: '$.user'
    value: string
  }

  export interface CreateTokenLabelFieldEvent {
    field: '$.label'
    value: string
  }

  export interface CreateTokenRoleFieldEvent {
    field: '$.role'
    value: number
  }

  export interface CreateTokenPathsFieldEvent {
    field: '$.paths[]'
    index: number
    value: string
  }

  export interface CreateTokenTtlMsFieldEvent {
    field: '$.ttlMs'
    value: number
  }

  export interface CreateTokenShareFieldEvent {
    field: '$.share'
    value: number
  }

  export interface CreateTokenParentFieldEvent {
    field: '$.parent'
    value: string
  }

  export interface CreateTokenPasswordSaltFieldEvent {
    field: '$.password.salt'
    value: Uint8Array<ArrayBuffer>
  }

  export interface CreateTokenPasswordHashFieldEvent {
    field: '$.password.hash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface CreateTokenPasswordLog2NFieldEvent {
    field: '$.password.log2N'
    value: number
  }

  export interface CreateTokenPasswordRFieldEvent {
    field: '$.password.r'
    value: number
  }

  export interface CreateTokenPasswordPFieldEvent {
    field: '$.password.p'
    value: number
  }

  export interface CreateTokenLimitBytesFieldEvent {
    field: '$.limitBytes'
    value: number
  }

  export interface CreateTokenLimitFilesFieldEvent {
    field: '$.limitFiles'
    value: number
  }

  export interface CreateTokenDeviceFieldEvent {
    field: '$.device'
    value: number
  }

  export function encode (obj: Partial<CreateToken>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, CreateToken.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CreateToken>): CreateToken {
    return decodeMessage(buf, CreateToken.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CreateToken>): Generator<CreateTokenIdFieldEvent | CreateTokenSecretHashFieldEvent | CreateTokenUserFieldEvent | CreateTokenLabelFieldEvent | CreateTokenRoleFieldEvent | CreateTokenPathsFieldEvent | CreateTokenTtlMsFieldEvent | CreateTokenShareFieldEvent | CreateTokenParentFieldEvent | CreateTokenPasswordSaltFieldEvent | CreateTokenPasswordHashFieldEvent | CreateTokenPasswordLog2NFieldEvent | CreateTokenPasswordRFieldEvent | CreateTokenPasswordPFieldEvent | CreateTokenLimitBytesFieldEvent | CreateTokenLimitFilesFieldEvent | CreateTokenDeviceFieldEvent> {
    return streamMessage(buf, CreateToken.codec(), opts)
  }
}

export interface CreateTokenResult {
  createdAtMs: number
  expiresAtMs: number
}

export namespace CreateTokenResult {
  let _codec: Codec<CreateTokenResult>

  export const codec = (): Codec<CreateTokenResult> => {
    if (_codec == null) {
      _codec = message<CreateTokenResult>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.createdAtMs != null && obj.createdAtMs !== 0)) {
          w.uint32(8)
          w.uint64Number(obj.createdAtMs)
        }

        if ((obj.expiresAtMs != null && obj.expiresAtMs !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.expiresAtMs)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          createdAtMs: 0,
          expiresAtMs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.createdAtMs = reader.uint64Number()
              break
            }
            case 2: {
              obj.expiresAtMs = reader.uint64Number()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.createdAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.expiresAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface CreateTokenResultCreatedAtMsFieldEvent {
    field: '$.createdAtMs'
    value: number
  }

  export interface CreateTokenResultExpiresAtMsFieldEvent {
    field: '$.expiresAtMs'
    value: number
  }

  export function encode (obj: Partial<CreateTokenResult>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, CreateTokenResult.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CreateTokenResult>): CreateTokenResult {
    return decodeMessage(buf, CreateTokenResult.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CreateTokenResult>): Generator<CreateTokenResultCreatedAtMsFieldEvent | CreateTokenResultExpiresAtMsFieldEvent> {
    return streamMessage(buf, CreateTokenResult.codec(), opts)
  }
}

export interface JoinDevice {
  id: string
  codeHash: Uint8Array<ArrayBuffer>
  secretHash: Uint8Array<ArrayBuffer>
  name: string
}

export namespace JoinDevice {
  let _codec: Codec<JoinDevice>

  export const codec = (): Codec<JoinDevice> => {
    if (_codec == null) {
      _codec = message<JoinDevice>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.codeHash != null && obj.codeHash.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.codeHash)
        }

        if ((obj.secretHash != null && obj.secretHash.byteLength > 0)) {
          w.uint32(26)
          w.bytes(obj.secretHash)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(34)
          w.string(obj.name)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          codeHash: uint8ArrayAlloc(0),
          secretHash: uint8ArrayAlloc(0),
          name: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.codeHash = reader.bytes()
              break
            }
            case 3: {
              obj.secretHash = reader.bytes()
              break
            }
            case 4: {
              obj.name = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.codeHash`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.secretHash`,
                value: reader.bytes()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface JoinDeviceIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface JoinDeviceCodeHashFieldEvent {
    field: '$.codeHash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface JoinDeviceSecretHashFieldEvent {
    field: '$.secretHash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface JoinDeviceNameFieldEvent {
    field: '$.name'
    value: string
  }

  export function encode (obj: Partial<JoinDevice>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, JoinDevice.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinDevice>): JoinDevice {
    return decodeMessage(buf, JoinDevice.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinDevice>): Generator<JoinDeviceIdFieldEvent | JoinDeviceCodeHashFieldEvent | JoinDeviceSecretHashFieldEvent | JoinDeviceNameFieldEvent> {
    return streamMessage(buf, JoinDevice.codec(), opts)
  }
}

export interface RemoveTokens {
  ids: string[]
}

export namespace RemoveTokens {
  let _codec: Codec<RemoveTokens>

  export const codec = (): Codec<RemoveTokens> => {
    if (_codec == null) {
      _codec = message<RemoveTokens>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.ids != null && obj.ids.length > 0) {
          for (const value of obj.ids) {
            w.uint32(10)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          ids: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.ids != null && obj.ids.length === opts.limits.ids) {
                throw new MaxLengthError('Decode error - repeated field "ids" had too many elements')
              }

              obj.ids.push(reader.string())
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          ids: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.ids != null && obj.ids === opts.limits.ids) {
                throw new MaxLengthError('Streaming decode error - repeated field "ids" had too many elements')
              }

              yield {
                field: `${prefix}.ids[]`,
                index: obj.ids,
                value: reader.string()
              }

              obj.ids++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface RemoveTokensIdsFieldEvent {
    field: '$.ids[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<RemoveTokens>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RemoveTokens.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveTokens>): RemoveTokens {
    return decodeMessage(buf, RemoveTokens.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveTokens>): Generator<RemoveTokensIdsFieldEvent> {
    return streamMessage(buf, RemoveTokens.codec(), opts)
  }
}

export interface CertificateAuthority {
  name: string
  certificate: Uint8Array<ArrayBuffer>
  sealedKey: Uint8Array<ArrayBuffer>
  hosts: string[]
  former: FormerAuthority[]
}

export namespace CertificateAuthority {
  let _codec: Codec<CertificateAuthority>

  export const codec = (): Codec<CertificateAuthority> => {
    if (_codec == null) {
      _codec = message<CertificateAuthority>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if ((obj.certificate != null && obj.certificate.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.certificate)
        }

        if ((obj.sealedKey != null && obj.sealedKey.byteLength > 0)) {
          w.uint32(26)
          w.bytes(obj.sealedKey)
        }

        if (obj.hosts != null && obj.hosts.length > 0) {
          for (const value of obj.hosts) {
            w.uint32(34)
            w.string(value)
          }
        }

        if (obj.former != null && obj.former.length > 0) {
          for (const value of obj.former) {
            w.uint32(42)
            FormerAuthority.codec().encode(value, w)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: '',
          certificate: uint8ArrayAlloc(0),
          sealedKey: uint8ArrayAlloc(0),
          hosts: [],
          former: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            case 2: {
              obj.certificate = reader.bytes()
              break
            }
            case 3: {
              obj.sealedKey = reader.bytes()
              break
            }
            case 4: {
              if (opts.limits?.hosts != null && obj.hosts.length === opts.limits.hosts) {
                throw new MaxLengthError('Decode error - repeated field "hosts" had too many elements')
              }

              obj.hosts.push(reader.string())
              break
            }
            case 5: {
              if (opts.limits?.former != null && obj.former.length === opts.limits.former) {
                throw new MaxLengthError('Decode error - repeated field "former" had too many elements')
              }

              obj.former.push(FormerAuthority.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.former$
              }))
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const obj = {
          hosts: 0,
          former: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.certificate`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.sealedKey`,
                value: reader.bytes()
              }
              break
            }
            case 4: {
              if (opts.limits?.hosts != null && obj.hosts === opts.limits.hosts) {
                throw new MaxLengthError('Streaming decode error - repeated field "hosts" had too many elements')
              }

              yield {
                field: `${prefix}.hosts[]`,
                index: obj.hosts,
                value: reader.string()
              }

              obj.hosts++

              break
            }
            case 5: {
              if (opts.limits?.former != null && obj.former === opts.limits.former) {
                throw new MaxLengthError('Streaming decode error - repeated field "former" had too many elements')
              }

              for (const evt of FormerAuthority.codec().stream(reader, reader.uint32(), `${prefix}.former[]`, {
                limits: opts.limits?.former$
              })) {
                yield {
                  ...evt,
                  index: obj.former
                }
              }

              obj.former++

              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface CertificateAuthorityNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface CertificateAuthorityCertificateFieldEvent {
    field: '$.certificate'
    value: Uint8Array<ArrayBuffer>
  }

  export interface CertificateAuthoritySealedKeyFieldEvent {
    field: '$.sealedKey'
    value: Uint8Array<ArrayBuffer>
  }

  export interface CertificateAuthorityHostsFieldEvent {
    field: '$.hosts[]'
    index: number
    value: string
  }

  export interface CertificateAuthorityFormerNameFieldEvent {
    field: '$.former[].name'
    value: string
    index: number
  }

  export interface CertificateAuthorityFormerFingerprintFieldEvent {
    field: '$.former[].fingerprint'
    value: string
    index: number
  }

  export function encode (obj: Partial<CertificateAuthority>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, CertificateAuthority.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CertificateAuthority>): CertificateAuthority {
    return decodeMessage(buf, CertificateAuthority.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CertificateAuthority>): Generator<CertificateAuthorityNameFieldEvent | CertificateAuthorityCertificateFieldEvent | CertificateAuthoritySealedKeyFieldEvent | CertificateAuthorityHostsFieldEvent | CertificateAuthorityFormerNameFieldEvent | CertificateAuthorityFormerFingerprintFieldEvent> {
    return streamMessage(buf, CertificateAuthority.codec(), opts)
  }
}

export interface FormerAuthority {
  name: string
  fingerprint: string
}

export namespace FormerAuthority {
  let _codec: Codec<FormerAuthority>

  export const codec = (): Codec<FormerAuthority> => {
    if (_codec == null) {
      _codec = message<FormerAuthority>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if ((obj.fingerprint != null && obj.fingerprint !== '')) {
          w.uint32(18)
          w.string(obj.fingerprint)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: '',
          fingerprint: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            case 2: {
              obj.fingerprint = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.fingerprint`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface FormerAuthorityNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface FormerAuthorityFingerprintFieldEvent {
    field: '$.fingerprint'
    value: string
  }

  export function encode (obj: Partial<FormerAuthority>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, FormerAuthority.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<FormerAuthority>): FormerAuthority {
    return decodeMessage(buf, FormerAuthority.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<FormerAuthority>): Generator<FormerAuthorityNameFieldEvent | FormerAuthorityFingerprintFieldEvent> {
    return streamMessage(buf, FormerAuthority.codec(), opts)
  }
}

export interface ResetUser {
  name: string
}

export namespace ResetUser {
  let _codec: Codec<ResetUser>

  export const codec = (): Codec<ResetUser> => {
    if (_codec == null) {
      _codec = message<ResetUser>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(10)
          w.string(obj.name)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          name: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.name = reader.string()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface ResetUserNameFieldEvent {
    field: '$.name'
    value: string
  }

  export function encode (obj: Partial<ResetUser>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ResetUser.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ResetUser>): ResetUser {
    return decodeMessage(buf, ResetUser.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ResetUser>): Generator<ResetUserNameFieldEvent> {
    return streamMessage(buf, ResetUser.codec(), opts)
  }
}

export interface SetLink {
  id: string
  ttlMs?: number
  share: number
  password?: PasswordHash
  withoutPassword: boolean
  limitBytes?: number
  limitFiles?: number
}

export namespace SetLink {
  let _codec: Codec<SetLink>

  export const codec = (): Codec<SetLink> => {
    if (_codec == null) {
      _codec = message<SetLink>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if (obj.ttlMs != null) {
          w.uint32(16)
          w.uint64Number(obj.ttlMs)
        }

        if ((obj.share != null && obj.share !== 0)) {
          w.uint32(24)
          w.uint32(obj.share)
        }

        if (obj.password != null) {
          w.uint32(34)
          PasswordHash.codec().encode(obj.password, w)
        }

        if ((obj.withoutPassword != null && obj.withoutPassword !== false)) {
          w.uint32(40)
          w.bool(obj.withoutPassword)
        }

        if (obj.limitBytes != null) {
          w.uint32(192)
          w.uint64Number(obj.limitBytes)
        }

        if (obj.limitFiles != null) {
          w.uint32(200)
          w.uint64Number(obj.limitFiles)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          share: 0,
          withoutPassword: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.ttlMs = reader.uint64Number()
              break
            }
            case 3: {
              obj.share = reader.uint32()
              break
            }
            case 4: {
              obj.password = PasswordHash.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.password
              })
              break
            }
            case 5: {
              obj.withoutPassword = reader.bool()
              break
            }
            case 24: {
              obj.limitBytes = reader.uint64Number()
              break
            }
            case 25: {
              obj.limitFiles = reader.uint64Number()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.ttlMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.share`,
                value: reader.uint32()
              }
              break
            }
            case 4: {
              yield * PasswordHash.codec().stream(reader, reader.uint32(), `${prefix}.password`, {
                limits: opts.limits?.password
              })

              break
            }
            case 5: {
              yield {
                field: `${prefix}.withoutPassword`,
                value: reader.bool()
              }
              break
            }
            case 24: {
              yield {
                field: `${prefix}.limitBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 25: {
              yield {
                field: `${prefix}.limitFiles`,
                value: reader.uint64Number()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface SetLinkIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface SetLinkTtlMsFieldEvent {
    field: '$.ttlMs'
    value: number
  }

  export interface SetLinkShareFieldEvent {
    field: '$.share'
    value: number
  }

  export interface SetLinkPasswordSaltFieldEvent {
    field: '$.password.salt'
    value: Uint8Array<ArrayBuffer>
  }

  export interface SetLinkPasswordHashFieldEvent {
    field: '$.password.hash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface SetLinkPasswordLog2NFieldEvent {
    field: '$.password.log2N'
    value: number
  }

  export interface SetLinkPasswordRFieldEvent {
    field: '$.password.r'
    value: number
  }

  export interface SetLinkPasswordPFieldEvent {
    field: '$.password.p'
    value: number
  }

  export interface SetLinkWithoutPasswordFieldEvent {
    field: '$.withoutPassword'
    value: boolean
  }

  export interface SetLinkLimitBytesFieldEvent {
    field: '$.limitBytes'
    value: number
  }

  export interface SetLinkLimitFilesFieldEvent {
    field: '$.limitFiles'
    value: number
  }

  export function encode (obj: Partial<SetLink>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SetLink.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SetLink>): SetLink {
    return decodeMessage(buf, SetLink.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SetLink>): Generator<SetLinkIdFieldEvent | SetLinkTtlMsFieldEvent | SetLinkShareFieldEvent | SetLinkPasswordSaltFieldEvent | SetLinkPasswordHashFieldEvent | SetLinkPasswordLog2NFieldEvent | SetLinkPasswordRFieldEvent | SetLinkPasswordPFieldEvent | SetLinkWithoutPasswordFieldEvent | SetLinkLimitBytesFieldEvent | SetLinkLimitFilesFieldEvent> {
    return streamMessage(buf, SetLink.codec(), opts)
  }
}

export interface CountGuestFile {
  id: string
  sizeBytes: number
  isTakenBack: boolean
}

export namespace CountGuestFile {
  let _codec: Codec<CountGuestFile>

  export const codec = (): Codec<CountGuestFile> => {
    if (_codec == null) {
      _codec = message<CountGuestFile>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.sizeBytes != null && obj.sizeBytes !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.sizeBytes)
        }

        if ((obj.isTakenBack != null && obj.isTakenBack !== false)) {
          w.uint32(24)
          w.bool(obj.isTakenBack)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          sizeBytes: 0,
          isTakenBack: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
              break
            }
            case 2: {
              obj.sizeBytes = reader.uint64Number()
              break
            }
            case 3: {
              obj.isTakenBack = reader.bool()
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }

        return obj
      }, function * (reader, length, prefix, opts = {}) {
        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.id`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.sizeBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.isTakenBack`,
                value: reader.bool()
              }
              break
            }
            default: {
              reader.skipType(tag & 7)
              break
            }
          }
        }
      })
    }

    return _codec
  }

  export interface CountGuestFileIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface CountGuestFileSizeBytesFieldEvent {
    field: '$.sizeBytes'
    value: number
  }

  export interface CountGuestFileIsTakenBackFieldEvent {
    field: '$.isTakenBack'
    value: boolean
  }

  export function encode (obj: Partial<CountGuestFile>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, CountGuestFile.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CountGuestFile>): CountGuestFile {
    return decodeMessage(buf, CountGuestFile.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CountGuestFile>): Generator<CountGuestFileIdFieldEvent | CountGuestFileSizeBytesFieldEvent | CountGuestFileIsTakenBackFieldEvent> {
    return streamMessage(buf, CountGuestFile.codec(), opts)
  }
}
