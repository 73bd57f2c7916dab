import { decodeMessage, encodeMessage, MaxLengthError, MaxSizeError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface S3KeyRecord {
  sealed: Uint8Array<ArrayBuffer>
  path: string
  readOnly: boolean
  createdAtMs: number
  issuer: string
}

export namespace S3KeyRecord {
  let _codec: Codec<S3KeyRecord>

  export const codec = (): Codec<S3KeyRecord> => {
    if (_codec == null) {
      _codec = message<S3KeyRecord>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.sealed != null && obj.sealed.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.sealed)
        }

        if ((obj.path != null && obj.path !== '')) {
          w.uint32(18)
          w.string(obj.path)
        }

        if ((obj.readOnly != null && obj.readOnly !== false)) {
          w.uint32(24)
          w.bool(obj.readOnly)
        }

        if ((obj.createdAtMs != null && obj.createdAtMs !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.createdAtMs)
        }

        if ((obj.issuer != null && obj.issuer !== '')) {
          w.uint32(42)
          w.string(obj.issuer)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          sealed: uint8ArrayAlloc(0),
          path: '',
          readOnly: false,
          createdAtMs: 0,
          issuer: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.sealed = reader.bytes()
              break
            }
            case 2: {
              obj.path = reader.string()
              break
            }
            case 3: {
              obj.readOnly = reader.bool()
              break
            }
            case 4: {
              obj.createdAtMs = reader.uint64Number()
              break
            }
            case 5: {
              obj.issuer = reader.string()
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
                field: `${prefix}.sealed`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.path`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.readOnly`,
                value: reader.bool()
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
            case 5: {
              yield {
                field: `${prefix}.issuer`,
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

  export interface S3KeyRecordSealedFieldEvent {
    field: '$.sealed'
    value: Uint8Array<ArrayBuffer>
  }

  export interface S3KeyRecordPathFieldEvent {
    field: '$.path'
    value: string
  }

  export interface S3KeyRecordReadOnlyFieldEvent {
    field: '$.readOnly'
    value: boolean
  }

  export interface S3KeyRecordCreatedAtMsFieldEvent {
    field: '$.createdAtMs'
    value: number
  }

  export interface S3KeyRecordIssuerFieldEvent {
    field: '$.issuer'
    value: string
  }

  export function encode (obj: Partial<S3KeyRecord>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, S3KeyRecord.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<S3KeyRecord>): S3KeyRecord {
    return decodeMessage(buf, S3KeyRecord.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<S3KeyRecord>): Generator<S3KeyRecordSealedFieldEvent | S3KeyRecordPathFieldEvent | S3KeyRecordReadOnlyFieldEvent | S3KeyRecordCreatedAtMsFieldEvent | S3KeyRecordIssuerFieldEvent> {
    return streamMessage(buf, S3KeyRecord.codec(), opts)
  }
}

export interface CreateS3Key {
  id: string
  sealed: Uint8Array<ArrayBuffer>
  path: string
  readOnly: boolean
}

export namespace CreateS3Key {
  let _codec: Codec<CreateS3Key>

  export const codec = (): Codec<CreateS3Key> => {
    if (_codec == null) {
      _codec = message<CreateS3Key>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.sealed != null && obj.sealed.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.sealed)
        }

        if ((obj.path != null && obj.path !== '')) {
          w.uint32(26)
          w.string(obj.path)
        }

        if ((obj.readOnly != null && obj.readOnly !== false)) {
          w.uint32(32)
          w.bool(obj.readOnly)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          sealed: uint8ArrayAlloc(0),
          path: '',
          readOnly: false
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
              obj.sealed = reader.bytes()
              break
            }
            case 3: {
              obj.path = reader.string()
              break
            }
            case 4: {
              obj.readOnly = reader.bool()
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
                field: `${prefix}.sealed`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.path`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.readOnly`,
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

  export interface CreateS3KeyIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface CreateS3KeySealedFieldEvent {
    field: '$.sealed'
    value: Uint8Array<ArrayBuffer>
  }

  export interface CreateS3KeyPathFieldEvent {
    field: '$.path'
    value: string
  }

  export interface CreateS3KeyReadOnlyFieldEvent {
    field: '$.readOnly'
    value: boolean
  }

  export function encode (obj: Partial<CreateS3Key>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, CreateS3Key.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CreateS3Key>): CreateS3Key {
    return decodeMessage(buf, CreateS3Key.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<CreateS3Key>): Generator<CreateS3KeyIdFieldEvent | CreateS3KeySealedFieldEvent | CreateS3KeyPathFieldEvent | CreateS3KeyReadOnlyFieldEvent> {
    return streamMessage(buf, CreateS3Key.codec(), opts)
  }
}

export interface RemoveS3Key {
  id: string
}

export namespace RemoveS3Key {
  let _codec: Codec<RemoveS3Key>

  export const codec = (): Codec<RemoveS3Key> => {
    if (_codec == null) {
      _codec = message<RemoveS3Key>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.id = reader.string()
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

  export interface RemoveS3KeyIdFieldEvent {
    field: '$.id'
    value: string
  }

  export function encode (obj: Partial<RemoveS3Key>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RemoveS3Key.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveS3Key>): RemoveS3Key {
    return decodeMessage(buf, RemoveS3Key.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RemoveS3Key>): Generator<RemoveS3KeyIdFieldEvent> {
    return streamMessage(buf, RemoveS3Key.codec(), opts)
  }
}

export interface ObjectDetails {
  etag: string
  headers: Map<string, string>
  metadata: Map<string, string>
  tags: Map<string, string>
  checksumAlgorithm: string
  checksum: string
  partSizes: number[]
  isComposite: boolean
  uploadBucket: string
  uploadKey: string
  uploadId: string
  lockMode: string
  retainUntilMs: number
  retainDays: number
  legalHold?: boolean
  storageClass: string
  partChecksums: Uint8Array<ArrayBuffer>[]
  publicMark: string
}

export namespace ObjectDetails {
  export interface ObjectDetails$headersEntry {
    key: string
    value: string
  }

  export namespace ObjectDetails$headersEntry {
    let _codec: Codec<ObjectDetails$headersEntry>

    export const codec = (): Codec<ObjectDetails$headersEntry> => {
      if (_codec == null) {
        _codec = message<ObjectDetails$headersEntry>((obj, w, opts = {}) => {
          if (opts.lengthDelimited !== false) {
            w.fork()
          }

          if ((obj.key != null && obj.key !== '')) {
            w.uint32(10)
            w.string(obj.key)
          }

          if ((obj.value != null && obj.value !== '')) {
            w.uint32(18)
            w.string(obj.value)
          }

          if (opts.lengthDelimited !== false) {
            w.ldelim()
          }
        }, (reader, length, opts = {}) => {
          const obj: any = {
            key: '',
            value: ''
          }

          const end = length == null ? reader.len : reader.pos + length

          while (reader.pos < end) {
            const tag = reader.uint32()

            switch (tag >>> 3) {
              case 1: {
                obj.key = reader.string()
                break
              }
              case 2: {
                obj.value = reader.string()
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
                  field: `${prefix}.key`,
                  value: reader.string()
                }
                break
              }
              case 2: {
                yield {
                  field: `${prefix}.value`,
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

    export interface ObjectDetails$headersEntryKeyFieldEvent {
      field: '$.key'
      value: string
    }

    export interface ObjectDetails$headersEntryValueFieldEvent {
      field: '$.value'
      value: string
    }

    export function encode (obj: Partial<ObjectDetails$headersEntry>): Uint8Array<ArrayBuffer> {
      return encodeMessage(obj, ObjectDetails$headersEntry.codec())
    }

    export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails$headersEntry>): ObjectDetails$headersEntry {
      return decodeMessage(buf, ObjectDetails$headersEntry.codec(), opts)
    }

    export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails$headersEntry>): Generator<ObjectDetails$headersEntryKeyFieldEvent | ObjectDetails$headersEntryValueFieldEvent> {
      return streamMessage(buf, ObjectDetails$headersEntry.codec(), opts)
    }
  }

  export interface ObjectDetails$metadataEntry {
    key: string
    value: string
  }

  export namespace ObjectDetails$metadataEntry {
    let _codec: Codec<ObjectDetails$metadataEntry>

    export const codec = (): Codec<ObjectDetails$metadataEntry> => {
      if (_codec == null) {
        _codec = message<ObjectDetails$metadataEntry>((obj, w, opts = {}) => {
          if (opts.lengthDelimited !== false) {
            w.fork()
          }

          if ((obj.key != null && obj.key !== '')) {
            w.uint32(10)
            w.string(obj.key)
          }

          if ((obj.value != null && obj.value !== '')) {
            w.uint32(18)
            w.string(obj.value)
          }

          if (opts.lengthDelimited !== false) {
            w.ldelim()
          }
        }, (reader, length, opts = {}) => {
          const obj: any = {
            key: '',
            value: ''
          }

          const end = length == null ? reader.len : reader.pos + length

          while (reader.pos < end) {
            const tag = reader.uint32()

            switch (tag >>> 3) {
              case 1: {
                obj.key = reader.string()
                break
              }
              case 2: {
                obj.value = reader.string()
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
                  field: `${prefix}.key`,
                  value: reader.string()
                }
                break
              }
              case 2: {
                yield {
                  field: `${prefix}.value`,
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

    export interface ObjectDetails$metadataEntryKeyFieldEvent {
      field: '$.key'
      value: string
    }

    export interface ObjectDetails$metadataEntryValueFieldEvent {
      field: '$.value'
      value: string
    }

    export function encode (obj: Partial<ObjectDetails$metadataEntry>): Uint8Array<ArrayBuffer> {
      return encodeMessage(obj, ObjectDetails$metadataEntry.codec())
    }

    export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails$metadataEntry>): ObjectDetails$metadataEntry {
      return decodeMessage(buf, ObjectDetails$metadataEntry.codec(), opts)
    }

    export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails$metadataEntry>): Generator<ObjectDetails$metadataEntryKeyFieldEvent | ObjectDetails$metadataEntryValueFieldEvent> {
      return streamMessage(buf, ObjectDetails$metadataEntry.codec(), opts)
    }
  }

  export interface ObjectDetails$tagsEntry {
    key: string
    value: string
  }

  export namespace ObjectDetails$tagsEntry {
    let _codec: Codec<ObjectDetails$tagsEntry>

    export const codec = (): Codec<ObjectDetails$tagsEntry> => {
      if (_codec == null) {
        _codec = message<ObjectDetails$tagsEntry>((obj, w, opts = {}) => {
          if (opts.lengthDelimited !== false) {
            w.fork()
          }

          if ((obj.key != null && obj.key !== '')) {
            w.uint32(10)
            w.string(obj.key)
          }

          if ((obj.value != null && obj.value !== '')) {
            w.uint32(18)
            w.string(obj.value)
          }

          if (opts.lengthDelimited !== false) {
            w.ldelim()
          }
        }, (reader, length, opts = {}) => {
          const obj: any = {
            key: '',
            value: ''
          }

          const end = length == null ? reader.len : reader.pos + length

          while (reader.pos < end) {
            const tag = reader.uint32()

            switch (tag >>> 3) {
              case 1: {
                obj.key = reader.string()
                break
              }
              case 2: {
                obj.value = reader.string()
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
                  field: `${prefix}.key`,
                  value: reader.string()
                }
                break
              }
              case 2: {
                yield {
                  field: `${prefix}.value`,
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

    export interface ObjectDetails$tagsEntryKeyFieldEvent {
      field: '$.key'
      value: string
    }

    export interface ObjectDetails$tagsEntryValueFieldEvent {
      field: '$.value'
      value: string
    }

    export function encode (obj: Partial<ObjectDetails$tagsEntry>): Uint8Array<ArrayBuffer> {
      return encodeMessage(obj, ObjectDetails$tagsEntry.codec())
    }

    export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails$tagsEntry>): ObjectDetails$tagsEntry {
      return decodeMessage(buf, ObjectDetails$tagsEntry.codec(), opts)
    }

    export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails$tagsEntry>): Generator<ObjectDetails$tagsEntryKeyFieldEvent | ObjectDetails$tagsEntryValueFieldEvent> {
      return streamMessage(buf, ObjectDetails$tagsEntry.codec(), opts)
    }
  }

  let _codec: Codec<ObjectDetails>

  export const codec = (): Codec<ObjectDetails> => {
    if (_codec == null) {
      _codec = message<ObjectDetails>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.etag != null && obj.etag !== '')) {
          w.uint32(10)
          w.string(obj.etag)
        }

        if (obj.headers != null && obj.headers.size > 0) {
          for (const [key, value] of obj.headers.entries()) {
            w.uint32(18)
            ObjectDetails.ObjectDetails$headersEntry.codec().encode({ key, value }, w)
          }
        }

        if (obj.metadata != null && obj.metadata.size > 0) {
          for (const [key, value] of obj.metadata.entries()) {
            w.uint32(26)
            ObjectDetails.ObjectDetails$metadataEntry.codec().encode({ key, value }, w)
          }
        }

        if (obj.tags != null && obj.tags.size > 0) {
          for (const [key, value] of obj.tags.entries()) {
            w.uint32(34)
            ObjectDetails.ObjectDetails$tagsEntry.codec().encode({ key, value }, w)
          }
        }

        if ((obj.checksumAlgorithm != null && obj.checksumAlgorithm !== '')) {
          w.uint32(42)
          w.string(obj.checksumAlgorithm)
        }

        if ((obj.checksum != null && obj.checksum !== '')) {
          w.uint32(50)
          w.string(obj.checksum)
        }

        if (obj.partSizes != null && obj.partSizes.length > 0) {
          for (const value of obj.partSizes) {
            w.uint32(56)
            w.uint64Number(value)
          }
        }

        if ((obj.isComposite != null && obj.isComposite !== false)) {
          w.uint32(64)
          w.bool(obj.isComposite)
        }

        if ((obj.uploadBucket != null && obj.uploadBucket !== '')) {
          w.uint32(74)
          w.string(obj.uploadBucket)
        }

        if ((obj.uploadKey != null && obj.uploadKey !== '')) {
          w.uint32(82)
          w.string(obj.uploadKey)
        }

        if ((obj.uploadId != null && obj.uploadId !== '')) {
          w.uint32(90)
          w.string(obj.uploadId)
        }

        if ((obj.lockMode != null && obj.lockMode !== '')) {
          w.uint32(98)
          w.string(obj.lockMode)
        }

        if ((obj.retainUntilMs != null && obj.retainUntilMs !== 0)) {
          w.uint32(104)
          w.uint64Number(obj.retainUntilMs)
        }

        if ((obj.retainDays != null && obj.retainDays !== 0)) {
          w.uint32(112)
          w.uint32(obj.retainDays)
        }

        if (obj.legalHold != null) {
          w.uint32(120)
          w.bool(obj.legalHold)
        }

        if ((obj.storageClass != null && obj.storageClass !== '')) {
          w.uint32(130)
          w.string(obj.storageClass)
        }

        if (obj.partChecksums != null && obj.partChecksums.length > 0) {
          for (const value of obj.partChecksums) {
            w.uint32(138)
            w.bytes(value)
          }
        }

        if ((obj.publicMark != null && obj.publicMark !== '')) {
          w.uint32(146)
          w.string(obj.publicMark)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          etag: '',
          headers: new Map<string, string>(),
          metadata: new Map<string, string>(),
          tags: new Map<string, string>(),
          checksumAlgorithm: '',
          checksum: '',
          partSizes: [],
          isComposite: false,
          uploadBucket: '',
          uploadKey: '',
          uploadId: '',
          lockMode: '',
          retainUntilMs: 0,
          retainDays: 0,
          storageClass: '',
          partChecksums: [],
          publicMark: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.etag = reader.string()
              break
            }
            case 2: {
              if (opts.limits?.headers != null && obj.headers.size === opts.limits.headers) {
                throw new MaxSizeError('Decode error - map field "headers" had too many elements')
              }

              const entry = ObjectDetails.ObjectDetails$headersEntry.codec().decode(reader, reader.uint32(), {
                limits: {
                  value: opts.limits?.headers$value
                }
              })
              obj.headers.set(entry.key, entry.value)
              break
            }
            case 3: {
              if (opts.limits?.metadata != null && obj.metadata.size === opts.limits.metadata) {
                throw new MaxSizeError('Decode error - map field "metadata" had too many elements')
              }

              const entry = ObjectDetails.ObjectDetails$metadataEntry.codec().decode(reader, reader.uint32(), {
                limits: {
                  value: opts.limits?.metadata$value
                }
              })
              obj.metadata.set(entry.key, entry.value)
              break
            }
            case 4: {
              if (opts.limits?.tags != null && obj.tags.size === opts.limits.tags) {
                throw new MaxSizeError('Decode error - map field "tags" had too many elements')
              }

              const entry = ObjectDetails.ObjectDetails$tagsEntry.codec().decode(reader, reader.uint32(), {
                limits: {
                  value: opts.limits?.tags$value
                }
              })
              obj.tags.set(entry.key, entry.value)
              break
            }
            case 5: {
              obj.checksumAlgorithm = reader.string()
              break
            }
            case 6: {
              obj.checksum = reader.string()
              break
            }
            case 7: {
              if (opts.limits?.partSizes != null && obj.partSizes.length === opts.limits.partSizes) {
                throw new MaxLengthError('Decode error - repeated field "partSizes" had too many elements')
              }

              obj.partSizes.push(reader.uint64Number())
              break
            }
            case 8: {
              obj.isComposite = reader.bool()
              break
            }
            case 9: {
              obj.uploadBucket = reader.string()
              break
            }
            case 10: {
              obj.uploadKey = reader.string()
              break
            }
            case 11: {
              obj.uploadId = reader.string()
              break
            }
            case 12: {
              obj.lockMode = reader.string()
              break
            }
            case 13: {
              obj.retainUntilMs = reader.uint64Number()
              break
            }
            case 14: {
              obj.retainDays = reader.uint32()
              break
            }
            case 15: {
              obj.legalHold = reader.bool()
              break
            }
            case 16: {
              obj.storageClass = reader.string()
              break
            }
            case 17: {
              if (opts.limits?.partChecksums != null && obj.partChecksums.length === opts.limits.partChecksums) {
                throw new MaxLengthError('Decode error - repeated field "partChecksums" had too many elements')
              }

              obj.partChecksums.push(reader.bytes())
              break
            }
            case 18: {
              obj.publicMark = reader.string()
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
          headers: 0,
          metadata: 0,
          tags: 0,
          partSizes: 0,
          partChecksums: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.etag`,
                value: reader.string()
              }
              break
            }
            case 2: {
              if (opts.limits?.headers != null && obj.headers === opts.limits.headers) {
                throw new MaxLengthError('Decode error - map field "headers" had too many elements')
              }

              yield * ObjectDetails.ObjectDetails$headersEntry.codec().stream(reader, reader.uint32(), `${prefix}.headers{}`, {
                limits: {
                  value: opts.limits?.headers$value
                }
              })

              obj.headers++

              break
            }
            case 3: {
              if (opts.limits?.metadata != null && obj.metadata === opts.limits.metadata) {
                throw new MaxLengthError('Decode error - map field "metadata" had too many elements')
              }

              yield * ObjectDetails.ObjectDetails$metadataEntry.codec().stream(reader, reader.uint32(), `${prefix}.metadata{}`, {
                limits: {
                  value: opts.limits?.metadata$value
                }
              })

              obj.metadata++

              break
            }
            case 4: {
              if (opts.limits?.tags != null && obj.tags === opts.limits.tags) {
                throw new MaxLengthError('Decode error - map field "tags" had too many elements')
              }

              yield * ObjectDetails.ObjectDetails$tagsEntry.codec().stream(reader, reader.uint32(), `${prefix}.tags{}`, {
                limits: {
                  value: opts.limits?.tags$value
                }
              })

              obj.tags++

              break
            }
            case 5: {
              yield {
                field: `${prefix}.checksumAlgorithm`,
                value: reader.string()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.checksum`,
                value: reader.string()
              }
              break
            }
            case 7: {
              if (opts.limits?.partSizes != null && obj.partSizes === opts.limits.partSizes) {
                throw new MaxLengthError('Streaming decode error - repeated field "partSizes" had too many elements')
              }

              yield {
                field: `${prefix}.partSizes[]`,
                index: obj.partSizes,
                value: reader.uint64Number()
              }

              obj.partSizes++

              break
            }
            case 8: {
              yield {
                field: `${prefix}.isComposite`,
                value: reader.bool()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.uploadBucket`,
                value: reader.string()
              }
              break
            }
            case 10: {
              yield {
                field: `${prefix}.uploadKey`,
                value: reader.string()
              }
              break
            }
            case 11: {
              yield {
                field: `${prefix}.uploadId`,
                value: reader.string()
              }
              break
            }
            case 12: {
              yield {
                field: `${prefix}.lockMode`,
                value: reader.string()
              }
              break
            }
            case 13: {
              yield {
                field: `${prefix}.retainUntilMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 14: {
              yield {
                field: `${prefix}.retainDays`,
                value: reader.uint32()
              }
              break
            }
            case 15: {
              yield {
                field: `${prefix}.legalHold`,
                value: reader.bool()
              }
              break
            }
            case 16: {
              yield {
                field: `${prefix}.storageClass`,
                value: reader.string()
              }
              break
            }
            case 17: {
              if (opts.limits?.partChecksums != null && obj.partChecksums === opts.limits.partChecksums) {
                throw new MaxLengthError('Streaming decode error - repeated field "partChecksums" had too many elements')
              }

              yield {
                field: `${prefix}.partChecksums[]`,
                index: obj.partChecksums,
                value: reader.bytes()
              }

              obj.partChecksums++

              break
            }
            case 18: {
              yield {
                field: `${prefix}.publicMark`,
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

  export interface ObjectDetailsEtagFieldEvent {
    field: '$.etag'
    value: string
  }

  export interface ObjectDetailsHeadersFieldEvent {
    field: '$.headers{}'
    key: string
    value: string
  }

  export interface ObjectDetailsMetadataFieldEvent {
    field: '$.metadata{}'
    key: string
    value: string
  }

  export interface ObjectDetailsTagsFieldEvent {
    field: '$.tags{}'
    key: string
    value: string
  }

  export interface ObjectDetailsChecksumAlgorithmFieldEvent {
    field: '$.checksumAlgorithm'
    value: string
  }

  export interface ObjectDetailsChecksumFieldEvent {
    field: '$.checksum'
    value: string
  }

  export interface ObjectDetailsPartSizesFieldEvent {
    field: '$.partSizes[]'
    index: number
    value: number
  }

  export interface ObjectDetailsIsCompositeFieldEvent {
    field: '$.isComposite'
    value: boolean
  }

  export interface ObjectDetailsUploadBucketFieldEvent {
    field: '$.uploadBucket'
    value: string
  }

  export interface ObjectDetailsUploadKeyFieldEvent {
    field: '$.uploadKey'
    value: string
  }

  export interface ObjectDetailsUploadIdFieldEvent {
    field: '$.uploadId'
    value: string
  }

  export interface ObjectDetailsLockModeFieldEvent {
    field: '$.lockMode'
    value: string
  }

  export interface ObjectDetailsRetainUntilMsFieldEvent {
    field: '$.retainUntilMs'
    value: number
  }

  export interface ObjectDetailsRetainDaysFieldEvent {
    field: '$.retainDays'
    value: number
  }

  export interface ObjectDetailsLegalHoldFieldEvent {
    field: '$.legalHold'
    value: boolean
  }

  export interface ObjectDetailsStorageClassFieldEvent {
    field: '$.storageClass'
    value: string
  }

  export interface ObjectDetailsPartChecksumsFieldEvent {
    field: '$.partChecksums[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export interface ObjectDetailsPublicMarkFieldEvent {
    field: '$.publicMark'
    value: string
  }

  export function encode (obj: Partial<ObjectDetails>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ObjectDetails.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails>): ObjectDetails {
    return decodeMessage(buf, ObjectDetails.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectDetails>): Generator<ObjectDetailsEtagFieldEvent | ObjectDetailsHeadersFieldEvent | ObjectDetailsMetadataFieldEvent | ObjectDetailsTagsFieldEvent | ObjectDetailsChecksumAlgorithmFieldEvent | ObjectDetailsChecksumFieldEvent | ObjectDetailsPartSizesFieldEvent | ObjectDetailsIsCompositeFieldEvent | ObjectDetailsUploadBucketFieldEvent | ObjectDetailsUploadKeyFieldEvent | ObjectDetailsUploadIdFieldEvent | ObjectDetailsLockModeFieldEvent | ObjectDetailsRetainUntilMsFieldEvent | ObjectDetailsRetainDaysFieldEvent | ObjectDetailsLegalHoldFieldEvent | ObjectDetailsStorageClassFieldEvent | ObjectDetailsPartChecksumsFieldEvent | ObjectDetailsPublicMarkFieldEvent> {
    return streamMessage(buf, ObjectDetails.codec(), opts)
  }
}

export interface ObjectSummary {
  etag: string
  checksumAlgorithm: string
  checksum: string
  isComposite: boolean
  storageClass: string
}

export namespace ObjectSummary {
  let _codec: Codec<ObjectSummary>

  export const codec = (): Codec<ObjectSummary> => {
    if (_codec == null) {
      _codec = message<ObjectSummary>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.etag != null && obj.etag !== '')) {
          w.uint32(10)
          w.string(obj.etag)
        }

        if ((obj.checksumAlgorithm != null && obj.checksumAlgorithm !== '')) {
          w.uint32(42)
          w.string(obj.checksumAlgorithm)
        }

        if ((obj.checksum != null && obj.checksum !== '')) {
          w.uint32(50)
          w.string(obj.checksum)
        }

        if ((obj.isComposite != null && obj.isComposite !== false)) {
          w.uint32(64)
          w.bool(obj.isComposite)
        }

        if ((obj.storageClass != null && obj.storageClass !== '')) {
          w.uint32(130)
          w.string(obj.storageClass)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          etag: '',
          checksumAlgorithm: '',
          checksum: '',
          isComposite: false,
          storageClass: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.etag = reader.string()
              break
            }
            case 5: {
              obj.checksumAlgorithm = reader.string()
              break
            }
            case 6: {
              obj.checksum = reader.string()
              break
            }
            case 8: {
              obj.isComposite = reader.bool()
              break
            }
            case 16: {
              obj.storageClass = reader.string()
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
                field: `${prefix}.etag`,
                value: reader.string()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.checksumAlgorithm`,
                value: reader.string()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.checksum`,
                value: reader.string()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.isComposite`,
                value: reader.bool()
              }
              break
            }
            case 16: {
              yield {
                field: `${prefix}.storageClass`,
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

  export interface ObjectSummaryEtagFieldEvent {
    field: '$.etag'
    value: string
  }

  export interface ObjectSummaryChecksumAlgorithmFieldEvent {
    field: '$.checksumAlgorithm'
    value: string
  }

  export interface ObjectSummaryChecksumFieldEvent {
    field: '$.checksum'
    value: string
  }

  export interface ObjectSummaryIsCompositeFieldEvent {
    field: '$.isComposite'
    value: boolean
  }

  export interface ObjectSummaryStorageClassFieldEvent {
    field: '$.storageClass'
    value: string
  }

  export function encode (obj: Partial<ObjectSummary>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ObjectSummary.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectSummary>): ObjectSummary {
    return decodeMessage(buf, ObjectSummary.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ObjectSummary>): Generator<ObjectSummaryEtagFieldEvent | ObjectSummaryChecksumAlgorithmFieldEvent | ObjectSummaryChecksumFieldEvent | ObjectSummaryIsCompositeFieldEvent | ObjectSummaryStorageClassFieldEvent> {
    return streamMessage(buf, ObjectSummary.codec(), opts)
  }
}
