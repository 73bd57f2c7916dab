import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface HasRequest {
  digests: Uint8Array<ArrayBuffer>
}

export namespace HasRequest {
  let _codec: Codec<HasRequest>

  export const codec = (): Codec<HasRequest> => {
    if (_codec == null) {
      _codec = message<HasRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.digests != null && obj.digests.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.digests)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          digests: uint8ArrayAlloc(0)
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.digests = reader.bytes()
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
                field: `${prefix}.digests`,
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

  export interface HasRequestDigestsFieldEvent {
    field: '$.digests'
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<HasRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, HasRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<HasRequest>): HasRequest {
    return decodeMessage(buf, HasRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<HasRequest>): Generator<HasRequestDigestsFieldEvent> {
    return streamMessage(buf, HasRequest.codec(), opts)
  }
}

export interface HasReply {
  present: Uint8Array<ArrayBuffer>
}

export namespace HasReply {
  let _codec: Codec<HasReply>

  export const codec = (): Codec<HasReply> => {
    if (_codec == null) {
      _codec = message<HasReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.present != null && obj.present.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.present)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          present: uint8ArrayAlloc(0)
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.present = reader.bytes()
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
                field: `${prefix}.present`,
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

  export interface HasReplyPresentFieldEvent {
    field: '$.present'
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<HasReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, HasReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<HasReply>): HasReply {
    return decodeMessage(buf, HasReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<HasReply>): Generator<HasReplyPresentFieldEvent> {
    return streamMessage(buf, HasReply.codec(), opts)
  }
}

export interface RetrieveRequest {
  digest: Uint8Array<ArrayBuffer>
  sizeMaxBytes: number
}

export namespace RetrieveRequest {
  let _codec: Codec<RetrieveRequest>

  export const codec = (): Codec<RetrieveRequest> => {
    if (_codec == null) {
      _codec = message<RetrieveRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.digest != null && obj.digest.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.digest)
        }

        if ((obj.sizeMaxBytes != null && obj.sizeMaxBytes !== 0)) {
          w.uint32(16)
          w.uint32(obj.sizeMaxBytes)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          digest: uint8ArrayAlloc(0),
          sizeMaxBytes: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.digest = reader.bytes()
              break
            }
            case 2: {
              obj.sizeMaxBytes = reader.uint32()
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
                field: `${prefix}.digest`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.sizeMaxBytes`,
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

  export interface RetrieveRequestDigestFieldEvent {
    field: '$.digest'
    value: Uint8Array<ArrayBuffer>
  }

  export interface RetrieveRequestSizeMaxBytesFieldEvent {
    field: '$.sizeMaxBytes'
    value: number
  }

  export function encode (obj: Partial<RetrieveRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RetrieveRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RetrieveRequest>): RetrieveRequest {
    return decodeMessage(buf, RetrieveRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RetrieveRequest>): Generator<RetrieveRequestDigestFieldEvent | RetrieveRequestSizeMaxBytesFieldEvent> {
    return streamMessage(buf, RetrieveRequest.codec(), opts)
  }
}

export interface RetrieveReply {
  usersWait: boolean
}

export namespace RetrieveReply {
  let _codec: Codec<RetrieveReply>

  export const codec = (): Codec<RetrieveReply> => {
    if (_codec == null) {
      _codec = message<RetrieveReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.usersWait != null && obj.usersWait !== false)) {
          w.uint32(8)
          w.bool(obj.usersWait)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          usersWait: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.usersWait = reader.bool()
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
                field: `${prefix}.usersWait`,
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

  export interface RetrieveReplyUsersWaitFieldEvent {
    field: '$.usersWait'
    value: boolean
  }

  export function encode (obj: Partial<RetrieveReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, RetrieveReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RetrieveReply>): RetrieveReply {
    return decodeMessage(buf, RetrieveReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<RetrieveReply>): Generator<RetrieveReplyUsersWaitFieldEvent> {
    return streamMessage(buf, RetrieveReply.codec(), opts)
  }
}

export interface StoreRequest {
  lease: string
  digests: Uint8Array<ArrayBuffer>
  sizesBytes: number[]
  manifests: Uint8Array<ArrayBuffer>
  syncLater: boolean
}

export namespace StoreRequest {
  let _codec: Codec<StoreRequest>

  export const codec = (): Codec<StoreRequest> => {
    if (_codec == null) {
      _codec = message<StoreRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.lease != null && obj.lease !== '')) {
          w.uint32(26)
          w.string(obj.lease)
        }

        if ((obj.digests != null && obj.digests.byteLength > 0)) {
          w.uint32(34)
          w.bytes(obj.digests)
        }

        if (obj.sizesBytes != null && obj.sizesBytes.length > 0) {
          for (const value of obj.sizesBytes) {
            w.uint32(40)
            w.uint32(value)
          }
        }

        if ((obj.manifests != null && obj.manifests.byteLength > 0)) {
          w.uint32(50)
          w.bytes(obj.manifests)
        }

        if ((obj.syncLater != null && obj.syncLater !== false)) {
          w.uint32(56)
          w.bool(obj.syncLater)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          lease: '',
          digests: uint8ArrayAlloc(0),
          sizesBytes: [],
          manifests: uint8ArrayAlloc(0),
          syncLater: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 3: {
              obj.lease = reader.string()
              break
            }
            case 4: {
              obj.digests = reader.bytes()
              break
            }
            case 5: {
              if (opts.limits?.sizesBytes != null && obj.sizesBytes.length === opts.limits.sizesBytes) {
                throw new MaxLengthError('Decode error - repeated field "sizesBytes" had too many elements')
              }

              obj.sizesBytes.push(reader.uint32())
              break
            }
            case 6: {
              obj.manifests = reader.bytes()
              break
            }
            case 7: {
              obj.syncLater = reader.bool()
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
          sizesBytes: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 3: {
              yield {
                field: `${prefix}.lease`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.digests`,
                value: reader.bytes()
              }
              break
            }
            case 5: {
              if (opts.limits?.sizesBytes != null && obj.sizesBytes === opts.limits.sizesBytes) {
                throw new MaxLengthError('Streaming decode error - repeated field "sizesBytes" had too many elements')
              }

              yield {
                field: `${prefix}.sizesBytes[]`,
                index: obj.sizesBytes,
                value: reader.uint32()
              }

              obj.sizesBytes++

              break
            }
            case 6: {
              yield {
                field: `${prefix}.manifests`,
                value: reader.bytes()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.syncLater`,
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

  export interface StoreRequestLeaseFieldEvent {
    field: '$.lease'
    value: string
  }

  export interface StoreRequestDigestsFieldEvent {
    field: '$.digests'
    value: Uint8Array<ArrayBuffer>
  }

  export interface StoreRequestSizesBytesFieldEvent {
    field: '$.sizesBytes[]'
    index: number
    value: number
  }

  export interface StoreRequestManifestsFieldEvent {
    field: '$.manifests'
    value: Uint8Array<ArrayBuffer>
  }

  export interface StoreRequestSyncLaterFieldEvent {
    field: '$.syncLater'
    value: boolean
  }

  export function encode (obj: Partial<StoreRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, StoreRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StoreRequest>): StoreRequest {
    return decodeMessage(buf, StoreRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StoreRequest>): Generator<StoreRequestLeaseFieldEvent | StoreRequestDigestsFieldEvent | StoreRequestSizesBytesFieldEvent | StoreRequestManifestsFieldEvent | StoreRequestSyncLaterFieldEvent> {
    return streamMessage(buf, StoreRequest.codec(), opts)
  }
}

export interface StoreReply {
  stored: Uint8Array<ArrayBuffer>
  runId: string
}

export namespace StoreReply {
  let _codec: Codec<StoreReply>

  export const codec = (): Codec<StoreReply> => {
    if (_codec == null) {
      _codec = message<StoreReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.stored != null && obj.stored.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.stored)
        }

        if ((obj.runId != null && obj.runId !== '')) {
          w.uint32(26)
          w.string(obj.runId)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          stored: uint8ArrayAlloc(0),
          runId: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 2: {
              obj.stored = reader.bytes()
              break
            }
            case 3: {
              obj.runId = reader.string()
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
            case 2: {
              yield {
                field: `${prefix}.stored`,
                value: reader.bytes()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.runId`,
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

  export interface StoreReplyStoredFieldEvent {
    field: '$.stored'
    value: Uint8Array<ArrayBuffer>
  }

  export interface StoreReplyRunIdFieldEvent {
    field: '$.runId'
    value: string
  }

  export function encode (obj: Partial<StoreReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, StoreReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StoreReply>): StoreReply {
    return decodeMessage(buf, StoreReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StoreReply>): Generator<StoreReplyStoredFieldEvent | StoreReplyRunIdFieldEvent> {
    return streamMessage(buf, StoreReply.codec(), opts)
  }
}

export interface SyncReply {
  runId: string
}

export namespace SyncReply {
  let _codec: Codec<SyncReply>

  export const codec = (): Codec<SyncReply> => {
    if (_codec == null) {
      _codec = message<SyncReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.runId != null && obj.runId !== '')) {
          w.uint32(10)
          w.string(obj.runId)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          runId: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.runId = reader.string()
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
                field: `${prefix}.runId`,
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

  export interface SyncReplyRunIdFieldEvent {
    field: '$.runId'
    value: string
  }

  export function encode (obj: Partial<SyncReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SyncReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SyncReply>): SyncReply {
    return decodeMessage(buf, SyncReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SyncReply>): Generator<SyncReplyRunIdFieldEvent> {
    return streamMessage(buf, SyncReply.codec(), opts)
  }
}

export interface ReplicateRequest {
  digest: Uint8Array<ArrayBuffer>
  kind: number
  fromPeerId: string
  fromAddrs: string[]
}

export namespace ReplicateRequest {
  let _codec: Codec<ReplicateRequest>

  export const codec = (): Codec<ReplicateRequest> => {
    if (_codec == null) {
      _codec = message<ReplicateRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.digest != null && obj.digest.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.digest)
        }

        if ((obj.kind != null && obj.kind !== 0)) {
          w.uint32(16)
          w.uint32(obj.kind)
        }

        if ((obj.fromPeerId != null && obj.fromPeerId !== '')) {
          w.uint32(26)
          w.string(obj.fromPeerId)
        }

        if (obj.fromAddrs != null && obj.fromAddrs.length > 0) {
          for (const value of obj.fromAddrs) {
            w.uint32(34)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          digest: uint8ArrayAlloc(0),
          kind: 0,
          fromPeerId: '',
          fromAddrs: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.digest = reader.bytes()
              break
            }
            case 2: {
              obj.kind = reader.uint32()
              break
            }
            case 3: {
              obj.fromPeerId = reader.string()
              break
            }
            case 4: {
              if (opts.limits?.fromAddrs != null && obj.fromAddrs.length === opts.limits.fromAddrs) {
                throw new MaxLengthError('Decode error - repeated field "fromAddrs" had too many elements')
              }

              obj.fromAddrs.push(reader.string())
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
          fromAddrs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.digest`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.kind`,
                value: reader.uint32()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.fromPeerId`,
                value: reader.string()
              }
              break
            }
            case 4: {
              if (opts.limits?.fromAddrs != null && obj.fromAddrs === opts.limits.fromAddrs) {
                throw new MaxLengthError('Streaming decode error - repeated field "fromAddrs" had too many elements')
              }

              yield {
                field: `${prefix}.fromAddrs[]`,
                index: obj.fromAddrs,
                value: reader.string()
              }

              obj.fromAddrs++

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

  export interface ReplicateRequestDigestFieldEvent {
    field: '$.digest'
    value: Uint8Array<ArrayBuffer>
  }

  export interface ReplicateRequestKindFieldEvent {
    field: '$.kind'
    value: number
  }

  export interface ReplicateRequestFromPeerIdFieldEvent {
    field: '$.fromPeerId'
    value: string
  }

  export interface ReplicateRequestFromAddrsFieldEvent {
    field: '$.fromAddrs[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<ReplicateRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ReplicateRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReplicateRequest>): ReplicateRequest {
    return decodeMessage(buf, ReplicateRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReplicateRequest>): Generator<ReplicateRequestDigestFieldEvent | ReplicateRequestKindFieldEvent | ReplicateRequestFromPeerIdFieldEvent | ReplicateRequestFromAddrsFieldEvent> {
    return streamMessage(buf, ReplicateRequest.codec(), opts)
  }
}

export interface ReplicateReply {
  chunks: number
  newBytes: number
}

export namespace ReplicateReply {
  let _codec: Codec<ReplicateReply>

  export const codec = (): Codec<ReplicateReply> => {
    if (_codec == null) {
      _codec = message<ReplicateReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.chunks != null && obj.chunks !== 0)) {
          w.uint32(8)
          w.uint64Number(obj.chunks)
        }

        if ((obj.newBytes != null && obj.newBytes !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.newBytes)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          chunks: 0,
          newBytes: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.chunks = reader.uint64Number()
              break
            }
            case 2: {
              obj.newBytes = reader.uint64Number()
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
                field: `${prefix}.chunks`,
                value: reader.uint64Number()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.newBytes`,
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

  export interface ReplicateReplyChunksFieldEvent {
    field: '$.chunks'
    value: number
  }

  export interface ReplicateReplyNewBytesFieldEvent {
    field: '$.newBytes'
    value: number
  }

  export function encode (obj: Partial<ReplicateReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ReplicateReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReplicateReply>): ReplicateReply {
    return decodeMessage(buf, ReplicateReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReplicateReply>): Generator<ReplicateReplyChunksFieldEvent | ReplicateReplyNewBytesFieldEvent> {
    return streamMessage(buf, ReplicateReply.codec(), opts)
  }
}
