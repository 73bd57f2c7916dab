/* eslint-disable require-yield */

import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface Refusal {
  code: string
  message: string
  hint: string
  reason: string
}

export namespace Refusal {
  let _codec: Codec<Refusal>

  export const codec = (): Codec<Refusal> => {
    if (_codec == null) {
      _codec = message<Refusal>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.code != null && obj.code !== '')) {
          w.uint32(10)
          w.string(obj.code)
        }

        if ((obj.message != null && obj.message !== '')) {
          w.uint32(18)
          w.string(obj.message)
        }

        if ((obj.hint != null && obj.hint !== '')) {
          w.uint32(26)
          w.string(obj.hint)
        }

        if ((obj.reason != null && obj.reason !== '')) {
          w.uint32(34)
          w.string(obj.reason)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          code: '',
          message: '',
          hint: '',
          reason: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.code = reader.string()
              break
            }
            case 2: {
              obj.message = reader.string()
              break
            }
            case 3: {
              obj.hint = reader.string()
              break
            }
            case 4: {
              obj.reason = reader.string()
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
                field: `${prefix}.code`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.message`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.hint`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.reason`,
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

  export interface RefusalCodeFieldEvent {
    field: '$.code'
    value: string
  }

  export interface RefusalMessageFieldEvent {
    field: '$.message'
    value: string
  }

  export interface RefusalHintFieldEvent {
    field: '$.hint'
    value: string
  }

  export interface RefusalReasonFieldEvent {
    field: '$.reason'
    value: string
  }

  export function encode (obj: Partial<Refusal>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, Refusal.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Refusal>): Refusal {
    return decodeMessage(buf, Refusal.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Refusal>): Generator<RefusalCodeFieldEvent | RefusalMessageFieldEvent | RefusalHintFieldEvent | RefusalReasonFieldEvent> {
    return streamMessage(buf, Refusal.codec(), opts)
  }
}

export interface OpenSession {}

export namespace OpenSession {
  let _codec: Codec<OpenSession>

  export const codec = (): Codec<OpenSession> => {
    if (_codec == null) {
      _codec = message<OpenSession>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {}

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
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

  export function encode (obj: Partial<OpenSession>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, OpenSession.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<OpenSession>): OpenSession {
    return decodeMessage(buf, OpenSession.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<OpenSession>): Generator<{}> {
    return streamMessage(buf, OpenSession.codec(), opts)
  }
}

export interface OpenedSession {
  session: number
}

export namespace OpenedSession {
  let _codec: Codec<OpenedSession>

  export const codec = (): Codec<OpenedSession> => {
    if (_codec == null) {
      _codec = message<OpenedSession>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.session != null && obj.session !== 0)) {
          w.uint32(8)
          w.uint64Number(obj.session)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          session: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.session = reader.uint64Number()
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
                field: `${prefix}.session`,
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

  export interface OpenedSessionSessionFieldEvent {
    field: '$.session'
    value: number
  }

  export function encode (obj: Partial<OpenedSession>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, OpenedSession.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<OpenedSession>): OpenedSession {
    return decodeMessage(buf, OpenedSession.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<OpenedSession>): Generator<OpenedSessionSessionFieldEvent> {
    return streamMessage(buf, OpenedSession.codec(), opts)
  }
}

export interface ExpireSessions {
  sessions: number[]
}

export namespace ExpireSessions {
  let _codec: Codec<ExpireSessions>

  export const codec = (): Codec<ExpireSessions> => {
    if (_codec == null) {
      _codec = message<ExpireSessions>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.sessions != null && obj.sessions.length > 0) {
          for (const value of obj.sessions) {
            w.uint32(8)
            w.uint64Number(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          sessions: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.sessions != null && obj.sessions.length === opts.limits.sessions) {
                throw new MaxLengthError('Decode error - repeated field "sessions" had too many elements')
              }

              obj.sessions.push(reader.uint64Number())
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
          sessions: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.sessions != null && obj.sessions === opts.limits.sessions) {
                throw new MaxLengthError('Streaming decode error - repeated field "sessions" had too many elements')
              }

              yield {
                field: `${prefix}.sessions[]`,
                index: obj.sessions,
                value: reader.uint64Number()
              }

              obj.sessions++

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

  export interface ExpireSessionsSessionsFieldEvent {
    field: '$.sessions[]'
    index: number
    value: number
  }

  export function encode (obj: Partial<ExpireSessions>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ExpireSessions.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ExpireSessions>): ExpireSessions {
    return decodeMessage(buf, ExpireSessions.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ExpireSessions>): Generator<ExpireSessionsSessionsFieldEvent> {
    return streamMessage(buf, ExpireSessions.codec(), opts)
  }
}

export interface Expired {
  count: number
}

export namespace Expired {
  let _codec: Codec<Expired>

  export const codec = (): Codec<Expired> => {
    if (_codec == null) {
      _codec = message<Expired>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.count != null && obj.count !== 0)) {
          w.uint32(8)
          w.uint32(obj.count)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          count: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.count = reader.uint32()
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
                field: `${prefix}.count`,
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

  export interface ExpiredCountFieldEvent {
    field: '$.count'
    value: number
  }

  export function encode (obj: Partial<Expired>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, Expired.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Expired>): Expired {
    return decodeMessage(buf, Expired.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Expired>): Generator<ExpiredCountFieldEvent> {
    return streamMessage(buf, Expired.codec(), opts)
  }
}

export interface FeatureLevel {
  level: number
}

export namespace FeatureLevel {
  let _codec: Codec<FeatureLevel>

  export const codec = (): Codec<FeatureLevel> => {
    if (_codec == null) {
      _codec = message<FeatureLevel>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.level != null && obj.level !== 0)) {
          w.uint32(8)
          w.uint32(obj.level)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          level: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.level = reader.uint32()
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
                field: `${prefix}.level`,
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

  export interface FeatureLevelLevelFieldEvent {
    field: '$.level'
    value: number
  }

  export function encode (obj: Partial<FeatureLevel>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, FeatureLevel.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<FeatureLevel>): FeatureLevel {
    return decodeMessage(buf, FeatureLevel.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<FeatureLevel>): Generator<FeatureLevelLevelFieldEvent> {
    return streamMessage(buf, FeatureLevel.codec(), opts)
  }
}

export interface StateMark {
  index: number
  term: number
  timeMs: number
  voters: string[]
  learners: string[]
  unconfirmedMs: number
  level: number
}

export namespace StateMark {
  let _codec: Codec<StateMark>

  export const codec = (): Codec<StateMark> => {
    if (_codec == null) {
      _codec = message<StateMark>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.index != null && obj.index !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.index)
        }

        if ((obj.term != null && obj.term !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.term)
        }

        if ((obj.timeMs != null && obj.timeMs !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.timeMs)
        }

        if (obj.voters != null && obj.voters.length > 0) {
          for (const value of obj.voters) {
            w.uint32(42)
            w.string(value)
          }
        }

        if (obj.learners != null && obj.learners.length > 0) {
          for (const value of obj.learners) {
            w.uint32(50)
            w.string(value)
          }
        }

        if ((obj.unconfirmedMs != null && obj.unconfirmedMs !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.unconfirmedMs)
        }

        if ((obj.level != null && obj.level !== 0)) {
          w.uint32(64)
          w.uint32(obj.level)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          index: 0,
          term: 0,
          timeMs: 0,
          voters: [],
          learners: [],
          unconfirmedMs: 0,
          level: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 2: {
              obj.index = reader.uint64Number()
              break
            }
            case 3: {
              obj.term = reader.uint64Number()
              break
            }
            case 4: {
              obj.timeMs = reader.uint64Number()
              break
            }
            case 5: {
              if (opts.limits?.voters != null && obj.voters.length === opts.limits.voters) {
                throw new MaxLengthError('Decode error - repeated field "voters" had too many elements')
              }

              obj.voters.push(reader.string())
              break
            }
            case 6: {
              if (opts.limits?.learners != null && obj.learners.length === opts.limits.learners) {
                throw new MaxLengthError('Decode error - repeated field "learners" had too many elements')
              }

              obj.learners.push(reader.string())
              break
            }
            case 7: {
              obj.unconfirmedMs = reader.uint64Number()
              break
            }
            case 8: {
              obj.level = reader.uint32()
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
          voters: 0,
          learners: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 2: {
              yield {
                field: `${prefix}.index`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.term`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.timeMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              if (opts.limits?.voters != null && obj.voters === opts.limits.voters) {
                throw new MaxLengthError('Streaming decode error - repeated field "voters" had too many elements')
              }

              yield {
                field: `${prefix}.voters[]`,
                index: obj.voters,
                value: reader.string()
              }

              obj.voters++

              break
            }
            case 6: {
              if (opts.limits?.learners != null && obj.learners === opts.limits.learners) {
                throw new MaxLengthError('Streaming decode error - repeated field "learners" had too many elements')
              }

              yield {
                field: `${prefix}.learners[]`,
                index: obj.learners,
                value: reader.string()
              }

              obj.learners++

              break
            }
            case 7: {
              yield {
                field: `${prefix}.unconfirmedMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.level`,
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

  export interface StateMarkIndexFieldEvent {
    field: '$.index'
    value: number
  }

  export interface StateMarkTermFieldEvent {
    field: '$.term'
    value: number
  }

  export interface StateMarkTimeMsFieldEvent {
    field: '$.timeMs'
    value: number
  }

  export interface StateMarkVotersFieldEvent {
    field: '$.voters[]'
    index: number
    value: string
  }

  export interface StateMarkLearnersFieldEvent {
    field: '$.learners[]'
    index: number
    value: string
  }

  export interface StateMarkUnconfirmedMsFieldEvent {
    field: '$.unconfirmedMs'
    value: number
  }

  export interface StateMarkLevelFieldEvent {
    field: '$.level'
    value: number
  }

  export function encode (obj: Partial<StateMark>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, StateMark.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StateMark>): StateMark {
    return decodeMessage(buf, StateMark.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StateMark>): Generator<StateMarkIndexFieldEvent | StateMarkTermFieldEvent | StateMarkTimeMsFieldEvent | StateMarkVotersFieldEvent | StateMarkLearnersFieldEvent | StateMarkUnconfirmedMsFieldEvent | StateMarkLevelFieldEvent> {
    return streamMessage(buf, StateMark.codec(), opts)
  }
}

export interface SnapshotHead {
  mark?: StateMark
}

export namespace SnapshotHead {
  let _codec: Codec<SnapshotHead>

  export const codec = (): Codec<SnapshotHead> => {
    if (_codec == null) {
      _codec = message<SnapshotHead>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.mark != null) {
          w.uint32(10)
          StateMark.codec().encode(obj.mark, w)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {}

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.mark = StateMark.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.mark
              })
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
              yield * StateMark.codec().stream(reader, reader.uint32(), `${prefix}.mark`, {
                limits: opts.limits?.mark
              })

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

  export interface SnapshotHeadMarkIndexFieldEvent {
    field: '$.mark.index'
    value: number
  }

  export interface SnapshotHeadMarkTermFieldEvent {
    field: '$.mark.term'
    value: number
  }

  export interface SnapshotHeadMarkTimeMsFieldEvent {
    field: '$.mark.timeMs'
    value: number
  }

  export interface SnapshotHeadMarkVotersFieldEvent {
    field: '$.mark.voters[]'
    index: number
    value: string
  }

  export interface SnapshotHeadMarkLearnersFieldEvent {
    field: '$.mark.learners[]'
    index: number
    value: string
  }

  export interface SnapshotHeadMarkUnconfirmedMsFieldEvent {
    field: '$.mark.unconfirmedMs'
    value: number
  }

  export interface SnapshotHeadMarkLevelFieldEvent {
    field: '$.mark.level'
    value: number
  }

  export function encode (obj: Partial<SnapshotHead>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SnapshotHead.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SnapshotHead>): SnapshotHead {
    return decodeMessage(buf, SnapshotHead.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SnapshotHead>): Generator<SnapshotHeadMarkIndexFieldEvent | SnapshotHeadMarkTermFieldEvent | SnapshotHeadMarkTimeMsFieldEvent | SnapshotHeadMarkVotersFieldEvent | SnapshotHeadMarkLearnersFieldEvent | SnapshotHeadMarkUnconfirmedMsFieldEvent | SnapshotHeadMarkLevelFieldEvent> {
    return streamMessage(buf, SnapshotHead.codec(), opts)
  }
}

export interface SnapshotTail {
  records: number
  digest: Uint8Array<ArrayBuffer>
}

export namespace SnapshotTail {
  let _codec: Codec<SnapshotTail>

  export const codec = (): Codec<SnapshotTail> => {
    if (_codec == null) {
      _codec = message<SnapshotTail>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.records != null && obj.records !== 0)) {
          w.uint32(8)
          w.uint64Number(obj.records)
        }

        if ((obj.digest != null && obj.digest.byteLength > 0)) {
          w.uint32(18)
          w.bytes(obj.digest)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          records: 0,
          digest: uint8ArrayAlloc(0)
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.records = reader.uint64Number()
              break
            }
            case 2: {
              obj.digest = reader.bytes()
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
                field: `${prefix}.records`,
                value: reader.uint64Number()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.digest`,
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

  export interface SnapshotTailRecordsFieldEvent {
    field: '$.records'
    value: number
  }

  export interface SnapshotTailDigestFieldEvent {
    field: '$.digest'
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<SnapshotTail>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SnapshotTail.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SnapshotTail>): SnapshotTail {
    return decodeMessage(buf, SnapshotTail.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SnapshotTail>): Generator<SnapshotTailRecordsFieldEvent | SnapshotTailDigestFieldEvent> {
    return streamMessage(buf, SnapshotTail.codec(), opts)
  }
}

export interface ProposeRequest {
  clusterId: string
  to: string
  waiting: string
}

export namespace ProposeRequest {
  let _codec: Codec<ProposeRequest>

  export const codec = (): Codec<ProposeRequest> => {
    if (_codec == null) {
      _codec = message<ProposeRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.to != null && obj.to !== '')) {
          w.uint32(18)
          w.string(obj.to)
        }

        if ((obj.waiting != null && obj.waiting !== '')) {
          w.uint32(26)
          w.string(obj.waiting)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          to: '',
          waiting: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.clusterId = reader.string()
              break
            }
            case 2: {
              obj.to = reader.string()
              break
            }
            case 3: {
              obj.waiting = reader.string()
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
                field: `${prefix}.clusterId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.to`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.waiting`,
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

  export interface ProposeRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface ProposeRequestToFieldEvent {
    field: '$.to'
    value: string
  }

  export interface ProposeRequestWaitingFieldEvent {
    field: '$.waiting'
    value: string
  }

  export function encode (obj: Partial<ProposeRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ProposeRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ProposeRequest>): ProposeRequest {
    return decodeMessage(buf, ProposeRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ProposeRequest>): Generator<ProposeRequestClusterIdFieldEvent | ProposeRequestToFieldEvent | ProposeRequestWaitingFieldEvent> {
    return streamMessage(buf, ProposeRequest.codec(), opts)
  }
}
