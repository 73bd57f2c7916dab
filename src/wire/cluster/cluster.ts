import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface JoinToken {
  clusterId: string
  invitationId: string
  secret: Uint8Array<ArrayBuffer>
  addrs: string[]
  expiresAtMs: number
}

export namespace JoinToken {
  let _codec: Codec<JoinToken>

  export const codec = (): Codec<JoinToken> => {
    if (_codec == null) {
      _codec = message<JoinToken>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.invitationId != null && obj.invitationId !== '')) {
          w.uint32(18)
          w.string(obj.invitationId)
        }

        if ((obj.secret != null && obj.secret.byteLength > 0)) {
          w.uint32(26)
          w.bytes(obj.secret)
        }

        if (obj.addrs != null && obj.addrs.length > 0) {
          for (const value of obj.addrs) {
            w.uint32(34)
            w.string(value)
          }
        }

        if ((obj.expiresAtMs != null && obj.expiresAtMs !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.expiresAtMs)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          invitationId: '',
          secret: uint8ArrayAlloc(0),
          addrs: [],
          expiresAtMs: 0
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
              obj.invitationId = reader.string()
              break
            }
            case 3: {
              obj.secret = reader.bytes()
              break
            }
            case 4: {
              if (opts.limits?.addrs != null && obj.addrs.length === opts.limits.addrs) {
                throw new MaxLengthError('Decode error - repeated field "addrs" had too many elements')
              }

              obj.addrs.push(reader.string())
              break
            }
            case 5: {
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
        const obj = {
          addrs: 0
        }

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
                field: `${prefix}.invitationId`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.secret`,
                value: reader.bytes()
              }
              break
            }
            case 4: {
              if (opts.limits?.addrs != null && obj.addrs === opts.limits.addrs) {
                throw new MaxLengthError('Streaming decode error - repeated field "addrs" had too many elements')
              }

              yield {
                field: `${prefix}.addrs[]`,
                index: obj.addrs,
                value: reader.string()
              }

              obj.addrs++

              break
            }
            case 5: {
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

  export interface JoinTokenClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface JoinTokenInvitationIdFieldEvent {
    field: '$.invitationId'
    value: string
  }

  export interface JoinTokenSecretFieldEvent {
    field: '$.secret'
    value: Uint8Array<ArrayBuffer>
  }

  export interface JoinTokenAddrsFieldEvent {
    field: '$.addrs[]'
    index: number
    value: string
  }

  export interface JoinTokenExpiresAtMsFieldEvent {
    field: '$.expiresAtMs'
    value: number
  }

  export function encode (obj: Partial<JoinToken>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, JoinToken.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinToken>): JoinToken {
    return decodeMessage(buf, JoinToken.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinToken>): Generator<JoinTokenClusterIdFieldEvent | JoinTokenInvitationIdFieldEvent | JoinTokenSecretFieldEvent | JoinTokenAddrsFieldEvent | JoinTokenExpiresAtMsFieldEvent> {
    return streamMessage(buf, JoinToken.codec(), opts)
  }
}

export interface JoinRequest {
  clusterId: string
  invitationId: string
  secret: Uint8Array<ArrayBuffer>
  name: string
  zone: string
  addrs: string[]
  fromClusterId: string
  bound: boolean
  kind: string
  capacityBytes: number
  level: number
}

export namespace JoinRequest {
  let _codec: Codec<JoinRequest>

  export const codec = (): Codec<JoinRequest> => {
    if (_codec == null) {
      _codec = message<JoinRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.invitationId != null && obj.invitationId !== '')) {
          w.uint32(18)
          w.string(obj.invitationId)
        }

        if ((obj.secret != null && obj.secret.byteLength > 0)) {
          w.uint32(26)
          w.bytes(obj.secret)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(34)
          w.string(obj.name)
        }

        if ((obj.zone != null && obj.zone !== '')) {
          w.uint32(42)
          w.string(obj.zone)
        }

        if (obj.addrs != null && obj.addrs.length > 0) {
          for (const value of obj.addrs) {
            w.uint32(50)
            w.string(value)
          }
        }

        if ((obj.fromClusterId != null && obj.fromClusterId !== '')) {
          w.uint32(58)
          w.string(obj.fromClusterId)
        }

        if ((obj.bound != null && obj.bound !== false)) {
          w.uint32(64)
          w.bool(obj.bound)
        }

        if ((obj.kind != null && obj.kind !== '')) {
          w.uint32(74)
          w.string(obj.kind)
        }

        if ((obj.capacityBytes != null && obj.capacityBytes !== 0)) {
          w.uint32(80)
          w.uint64Number(obj.capacityBytes)
        }

        if ((obj.level != null && obj.level !== 0)) {
          w.uint32(96)
          w.uint32(obj.level)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          invitationId: '',
          secret: uint8ArrayAlloc(0),
          name: '',
          zone: '',
          addrs: [],
          fromClusterId: '',
          bound: false,
          kind: '',
          capacityBytes: 0,
          level: 0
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
              obj.invitationId = reader.string()
              break
            }
            case 3: {
              obj.secret = reader.bytes()
              break
            }
            case 4: {
              obj.name = reader.string()
              break
            }
            case 5: {
              obj.zone = reader.string()
              break
            }
            case 6: {
              if (opts.limits?.addrs != null && obj.addrs.length === opts.limits.addrs) {
                throw new MaxLengthError('Decode error - repeated field "addrs" had too many elements')
              }

              obj.addrs.push(reader.string())
              break
            }
            case 7: {
              obj.fromClusterId = reader.string()
              break
            }
            case 8: {
              obj.bound = reader.bool()
              break
            }
            case 9: {
              obj.kind = reader.string()
              break
            }
            case 10: {
              obj.capacityBytes = reader.uint64Number()
              break
            }
            case 12: {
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
          addrs: 0
        }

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
                field: `${prefix}.invitationId`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.secret`,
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
            case 5: {
              yield {
                field: `${prefix}.zone`,
                value: reader.string()
              }
              break
            }
            case 6: {
              if (opts.limits?.addrs != null && obj.addrs === opts.limits.addrs) {
                throw new MaxLengthError('Streaming decode error - repeated field "addrs" had too many elements')
              }

              yield {
                field: `${prefix}.addrs[]`,
                index: obj.addrs,
                value: reader.string()
              }

              obj.addrs++

              break
            }
            case 7: {
              yield {
                field: `${prefix}.fromClusterId`,
                value: reader.string()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.bound`,
                value: reader.bool()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.kind`,
                value: reader.string()
              }
              break
            }
            case 10: {
              yield {
                field: `${prefix}.capacityBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 12: {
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

  export interface JoinRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface JoinRequestInvitationIdFieldEvent {
    field: '$.invitationId'
    value: string
  }

  export interface JoinRequestSecretFieldEvent {
    field: '$.secret'
    value: Uint8Array<ArrayBuffer>
  }

  export interface JoinRequestNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface JoinRequestZoneFieldEvent {
    field: '$.zone'
    value: string
  }

  export interface JoinRequestAddrsFieldEvent {
    field: '$.addrs[]'
    index: number
    value: string
  }

  export interface JoinRequestFromClusterIdFieldEvent {
    field: '$.fromClusterId'
    value: string
  }

  export interface JoinRequestBoundFieldEvent {
    field: '$.bound'
    value: boolean
  }

  export interface JoinRequestKindFieldEvent {
    field: '$.kind'
    value: string
  }

  export interface JoinRequestCapacityBytesFieldEvent {
    field: '$.capacityBytes'
    value: number
  }

  export interface JoinRequestLevelFieldEvent {
    field: '$.level'
    value: number
  }

  export function encode (obj: Partial<JoinRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, JoinRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinRequest>): JoinRequest {
    return decodeMessage(buf, JoinRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinRequest>): Generator<JoinRequestClusterIdFieldEvent | JoinRequestInvitationIdFieldEvent | JoinRequestSecretFieldEvent | JoinRequestNameFieldEvent | JoinRequestZoneFieldEvent | JoinRequestAddrsFieldEvent | JoinRequestFromClusterIdFieldEvent | JoinRequestBoundFieldEvent | JoinRequestKindFieldEvent | JoinRequestCapacityBytesFieldEvent | JoinRequestLevelFieldEvent> {
    return streamMessage(buf, JoinRequest.codec(), opts)
  }
}

export interface JoinReply {
  clusterId: string
  nodeId: string
  bootVoters: string[]
  members: MemberAddress[]
  mode: string
}

export namespace JoinReply {
  let _codec: Codec<JoinReply>

  export const codec = (): Codec<JoinReply> => {
    if (_codec == null) {
      _codec = message<JoinReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.nodeId != null && obj.nodeId !== '')) {
          w.uint32(18)
          w.string(obj.nodeId)
        }

        if (obj.bootVoters != null && obj.bootVoters.length > 0) {
          for (const value of obj.bootVoters) {
            w.uint32(26)
            w.string(value)
          }
        }

        if (obj.members != null && obj.members.length > 0) {
          for (const value of obj.members) {
            w.uint32(34)
            MemberAddress.codec().encode(value, w)
          }
        }

        if ((obj.mode != null && obj.mode !== '')) {
          w.uint32(42)
          w.string(obj.mode)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          nodeId: '',
          bootVoters: [],
          members: [],
          mode: ''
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
              obj.nodeId = reader.string()
              break
            }
            case 3: {
              if (opts.limits?.bootVoters != null && obj.bootVoters.length === opts.limits.bootVoters) {
                throw new MaxLengthError('Decode error - repeated field "bootVoters" had too many elements')
              }

              obj.bootVoters.push(reader.string())
              break
            }
            case 4: {
              if (opts.limits?.members != null && obj.members.length === opts.limits.members) {
                throw new MaxLengthError('Decode error - repeated field "members" had too many elements')
              }

              obj.members.push(MemberAddress.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.members$
              }))
              break
            }
            case 5: {
              obj.mode = reader.string()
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
          bootVoters: 0,
          members: 0
        }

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
                field: `${prefix}.nodeId`,
                value: reader.string()
              }
              break
            }
            case 3: {
              if (opts.limits?.bootVoters != null && obj.bootVoters === opts.limits.bootVoters) {
                throw new MaxLengthError('Streaming decode error - repeated field "bootVoters" had too many elements')
              }

              yield {
                field: `${prefix}.bootVoters[]`,
                index: obj.bootVoters,
                value: reader.string()
              }

              obj.bootVoters++

              break
            }
            case 4: {
              if (opts.limits?.members != null && obj.members === opts.limits.members) {
                throw new MaxLengthError('Streaming decode error - repeated field "members" had too many elements')
              }

              for (const evt of MemberAddress.codec().stream(reader, reader.uint32(), `${prefix}.members[]`, {
                limits: opts.limits?.members$
              })) {
                yield {
                  ...evt,
                  index: obj.members
                }
              }

              obj.members++

              break
            }
            case 5: {
              yield {
                field: `${prefix}.mode`,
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

  export interface JoinReplyClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface JoinReplyNodeIdFieldEvent {
    field: '$.nodeId'
    value: string
  }

  export interface JoinReplyBootVotersFieldEvent {
    field: '$.bootVoters[]'
    index: number
    value: string
  }

  export interface JoinReplyMembersNodeIdFieldEvent {
    field: '$.members[].nodeId'
    value: string
    index: number
  }

  export interface JoinReplyMembersAddrsFieldEvent {
    field: '$.members[].addrs[]'
    index: number
    value: string
  }

  export interface JoinReplyModeFieldEvent {
    field: '$.mode'
    value: string
  }

  export function encode (obj: Partial<JoinReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, JoinReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinReply>): JoinReply {
    return decodeMessage(buf, JoinReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<JoinReply>): Generator<JoinReplyClusterIdFieldEvent | JoinReplyNodeIdFieldEvent | JoinReplyBootVotersFieldEvent | JoinReplyMembersNodeIdFieldEvent | JoinReplyMembersAddrsFieldEvent | JoinReplyModeFieldEvent> {
    return streamMessage(buf, JoinReply.codec(), opts)
  }
}

export interface MemberAddress {
  nodeId: string
  addrs: string[]
}

export namespace MemberAddress {
  let _codec: Codec<MemberAddress>

  export const codec = (): Codec<MemberAddress> => {
    if (_codec == null) {
      _codec = message<MemberAddress>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.nodeId != null && obj.nodeId !== '')) {
          w.uint32(10)
          w.string(obj.nodeId)
        }

        if (obj.addrs != null && obj.addrs.length > 0) {
          for (const value of obj.addrs) {
            w.uint32(18)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          nodeId: '',
          addrs: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.nodeId = reader.string()
              break
            }
            case 2: {
              if (opts.limits?.addrs != null && obj.addrs.length === opts.limits.addrs) {
                throw new MaxLengthError('Decode error - repeated field "addrs" had too many elements')
              }

              obj.addrs.push(reader.string())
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
          addrs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.nodeId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              if (opts.limits?.addrs != null && obj.addrs === opts.limits.addrs) {
                throw new MaxLengthError('Streaming decode error - repeated field "addrs" had too many elements')
              }

              yield {
                field: `${prefix}.addrs[]`,
                index: obj.addrs,
                value: reader.string()
              }

              obj.addrs++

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

  export interface MemberAddressNodeIdFieldEvent {
    field: '$.nodeId'
    value: string
  }

  export interface MemberAddressAddrsFieldEvent {
    field: '$.addrs[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<MemberAddress>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, MemberAddress.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<MemberAddress>): MemberAddress {
    return decodeMessage(buf, MemberAddress.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<MemberAddress>): Generator<MemberAddressNodeIdFieldEvent | MemberAddressAddrsFieldEvent> {
    return streamMessage(buf, MemberAddress.codec(), opts)
  }
}

export interface ProbeRequest {
  clusterId: string
}

export namespace ProbeRequest {
  let _codec: Codec<ProbeRequest>

  export const codec = (): Codec<ProbeRequest> => {
    if (_codec == null) {
      _codec = message<ProbeRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.clusterId = reader.string()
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

  export interface ProbeRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export function encode (obj: Partial<ProbeRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ProbeRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ProbeRequest>): ProbeRequest {
    return decodeMessage(buf, ProbeRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ProbeRequest>): Generator<ProbeRequestClusterIdFieldEvent> {
    return streamMessage(buf, ProbeRequest.codec(), opts)
  }
}

export interface ProbeReply {
  clusterId: string
  nodeId: string
  role: string
  leader: string
  term: number
  lastIndex: number
  lastTerm: number
  commitIndex: number
  appliedIndex: number
  heard: Heard[]
  failed: boolean
  healing: boolean
  level: number
  diverged?: boolean
}

export namespace ProbeReply {
  let _codec: Codec<ProbeReply>

  export const codec = (): Codec<ProbeReply> => {
    if (_codec == null) {
      _codec = message<ProbeReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.nodeId != null && obj.nodeId !== '')) {
          w.uint32(18)
          w.string(obj.nodeId)
        }

        if ((obj.role != null && obj.role !== '')) {
          w.uint32(26)
          w.string(obj.role)
        }

        if ((obj.leader != null && obj.leader !== '')) {
          w.uint32(34)
          w.string(obj.leader)
        }

        if ((obj.term != null && obj.term !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.term)
        }

        if ((obj.lastIndex != null && obj.lastIndex !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.lastIndex)
        }

        if ((obj.lastTerm != null && obj.lastTerm !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.lastTerm)
        }

        if ((obj.commitIndex != null && obj.commitIndex !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.commitIndex)
        }

        if ((obj.appliedIndex != null && obj.appliedIndex !== 0)) {
          w.uint32(72)
          w.uint64Number(obj.appliedIndex)
        }

        if (obj.heard != null && obj.heard.length > 0) {
          for (const value of obj.heard) {
            w.uint32(82)
            Heard.codec().encode(value, w)
          }
        }

        if ((obj.failed != null && obj.failed !== false)) {
          w.uint32(88)
          w.bool(obj.failed)
        }

        if ((obj.healing != null && obj.healing !== false)) {
          w.uint32(96)
          w.bool(obj.healing)
        }

        if ((obj.level != null && obj.level !== 0)) {
          w.uint32(104)
          w.uint32(obj.level)
        }

        if (obj.diverged != null) {
          w.uint32(112)
          w.bool(obj.diverged)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          nodeId: '',
          role: '',
          leader: '',
          term: 0,
          lastIndex: 0,
          lastTerm: 0,
          commitIndex: 0,
          appliedIndex: 0,
          heard: [],
          failed: false,
          healing: false,
          level: 0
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
              obj.nodeId = reader.string()
              break
            }
            case 3: {
              obj.role = reader.string()
              break
            }
            case 4: {
              obj.leader = reader.string()
              break
            }
            case 5: {
              obj.term = reader.uint64Number()
              break
            }
            case 6: {
              obj.lastIndex = reader.uint64Number()
              break
            }
            case 7: {
              obj.lastTerm = reader.uint64Number()
              break
            }
            case 8: {
              obj.commitIndex = reader.uint64Number()
              break
            }
            case 9: {
              obj.appliedIndex = reader.uint64Number()
              break
            }
            case 10: {
              if (opts.limits?.heard != null && obj.heard.length === opts.limits.heard) {
                throw new MaxLengthError('Decode error - repeated field "heard" had too many elements')
              }

              obj.heard.push(Heard.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.heard$
              }))
              break
            }
            case 11: {
              obj.failed = reader.bool()
              break
            }
            case 12: {
              obj.healing = reader.bool()
              break
            }
            case 13: {
              obj.level = reader.uint32()
              break
            }
            case 14: {
              obj.diverged = reader.bool()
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
          heard: 0
        }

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
                field: `${prefix}.nodeId`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.role`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.leader`,
                value: reader.string()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.term`,
                value: reader.uint64Number()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.lastIndex`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.lastTerm`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.commitIndex`,
                value: reader.uint64Number()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.appliedIndex`,
                value: reader.uint64Number()
              }
              break
            }
            case 10: {
              if (opts.limits?.heard != null && obj.heard === opts.limits.heard) {
                throw new MaxLengthError('Streaming decode error - repeated field "heard" had too many elements')
              }

              for (const evt of Heard.codec().stream(reader, reader.uint32(), `${prefix}.heard[]`, {
                limits: opts.limits?.heard$
              })) {
                yield {
                  ...evt,
                  index: obj.heard
                }
              }

              obj.heard++

              break
            }
            case 11: {
              yield {
                field: `${prefix}.failed`,
                value: reader.bool()
              }
              break
            }
            case 12: {
              yield {
                field: `${prefix}.healing`,
                value: reader.bool()
              }
              break
            }
            case 13: {
              yield {
                field: `${prefix}.level`,
                value: reader.uint32()
              }
              break
            }
            case 14: {
              yield {
                field: `${prefix}.diverged`,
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

  export interface ProbeReplyClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface ProbeReplyNodeIdFieldEvent {
    field: '$.nodeId'
    value: string
  }

  export interface ProbeReplyRoleFieldEvent {
    field: '$.role'
    value: string
  }

  export interface ProbeReplyLeaderFieldEvent {
    field: '$.leader'
    value: string
  }

  export interface ProbeReplyTermFieldEvent {
    field: '$.term'
    value: number
  }

  export interface ProbeReplyLastIndexFieldEvent {
    field: '$.lastIndex'
    value: number
  }

  export interface ProbeReplyLastTermFieldEvent {
    field: '$.lastTerm'
    value: number
  }

  export interface ProbeReplyCommitIndexFieldEvent {
    field: '$.commitIndex'
    value: number
  }

  export interface ProbeReplyAppliedIndexFieldEvent {
    field: '$.appliedIndex'
    value: number
  }

  export interface ProbeReplyHeardNodeIdFieldEvent {
    field: '$.heard[].nodeId'
    value: string
    index: number
  }

  export interface ProbeReplyHeardAgoMsFieldEvent {
    field: '$.heard[].agoMs'
    value: number
    index: number
  }

  export interface ProbeReplyHeardMatchIndexFieldEvent {
    field: '$.heard[].matchIndex'
    value: number
    index: number
  }

  export interface ProbeReplyFailedFieldEvent {
    field: '$.failed'
    value: boolean
  }

  export interface ProbeReplyHealingFieldEvent {
    field: '$.healing'
    value: boolean
  }

  export interface ProbeReplyLevelFieldEvent {
    field: '$.level'
    value: number
  }

  export interface ProbeReplyDivergedFieldEvent {
    field: '$.diverged'
    value: boolean
  }

  export function encode (obj: Partial<ProbeReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ProbeReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ProbeReply>): ProbeReply {
    return decodeMessage(buf, ProbeReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ProbeReply>): Generator<ProbeReplyClusterIdFieldEvent | ProbeReplyNodeIdFieldEvent | ProbeReplyRoleFieldEvent | ProbeReplyLeaderFieldEvent | ProbeReplyTermFieldEvent | ProbeReplyLastIndexFieldEvent | ProbeReplyLastTermFieldEvent | ProbeReplyCommitIndexFieldEvent | ProbeReplyAppliedIndexFieldEvent | ProbeReplyHeardNodeIdFieldEvent | ProbeReplyHeardAgoMsFieldEvent | ProbeReplyHeardMatchIndexFieldEvent | ProbeReplyFailedFieldEvent | ProbeReplyHealingFieldEvent | ProbeReplyLevelFieldEvent | ProbeReplyDivergedFieldEvent> {
    return streamMessage(buf, ProbeReply.codec(), opts)
  }
}

export interface Heard {
  nodeId: string
  agoMs: number
  matchIndex: number
}

export namespace Heard {
  let _codec: Codec<Heard>

  export const codec = (): Codec<Heard> => {
    if (_codec == null) {
      _codec = message<Heard>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.nodeId != null && obj.nodeId !== '')) {
          w.uint32(10)
          w.string(obj.nodeId)
        }

        if ((obj.agoMs != null && obj.agoMs !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.agoMs)
        }

        if ((obj.matchIndex != null && obj.matchIndex !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.matchIndex)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          nodeId: '',
          agoMs: 0,
          matchIndex: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.nodeId = reader.string()
              break
            }
            case 2: {
              obj.agoMs = reader.uint64Number()
              break
            }
            case 3: {
              obj.matchIndex = reader.uint64Number()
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
                field: `${prefix}.nodeId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.agoMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.matchIndex`,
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

  export interface HeardNodeIdFieldEvent {
    field: '$.nodeId'
    value: string
  }

  export interface HeardAgoMsFieldEvent {
    field: '$.agoMs'
    value: number
  }

  export interface HeardMatchIndexFieldEvent {
    field: '$.matchIndex'
    value: number
  }

  export function encode (obj: Partial<Heard>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, Heard.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Heard>): Heard {
    return decodeMessage(buf, Heard.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<Heard>): Generator<HeardNodeIdFieldEvent | HeardAgoMsFieldEvent | HeardMatchIndexFieldEvent> {
    return streamMessage(buf, Heard.codec(), opts)
  }
}

export interface StandingRequest {
  clusterId: string
  nodeId: string
}

export namespace StandingRequest {
  let _codec: Codec<StandingRequest>

  export const codec = (): Codec<StandingRequest> => {
    if (_codec == null) {
      _codec = message<StandingRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.nodeId != null && obj.nodeId !== '')) {
          w.uint32(18)
          w.string(obj.nodeId)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          nodeId: ''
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
              obj.nodeId = reader.string()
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
                field: `${prefix}.nodeId`,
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

  export interface StandingRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface StandingRequestNodeIdFieldEvent {
    field: '$.nodeId'
    value: string
  }

  export function encode (obj: Partial<StandingRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, StandingRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StandingRequest>): StandingRequest {
    return decodeMessage(buf, StandingRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StandingRequest>): Generator<StandingRequestClusterIdFieldEvent | StandingRequestNodeIdFieldEvent> {
    return streamMessage(buf, StandingRequest.codec(), opts)
  }
}

export interface StandingReply {
  member: boolean
  members: MemberAddress[]
}

export namespace StandingReply {
  let _codec: Codec<StandingReply>

  export const codec = (): Codec<StandingReply> => {
    if (_codec == null) {
      _codec = message<StandingReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.member != null && obj.member !== false)) {
          w.uint32(8)
          w.bool(obj.member)
        }

        if (obj.members != null && obj.members.length > 0) {
          for (const value of obj.members) {
            w.uint32(18)
            MemberAddress.codec().encode(value, w)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          member: false,
          members: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.member = reader.bool()
              break
            }
            case 2: {
              if (opts.limits?.members != null && obj.members.length === opts.limits.members) {
                throw new MaxLengthError('Decode error - repeated field "members" had too many elements')
              }

              obj.members.push(MemberAddress.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.members$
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
          members: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.member`,
                value: reader.bool()
              }
              break
            }
            case 2: {
              if (opts.limits?.members != null && obj.members === opts.limits.members) {
                throw new MaxLengthError('Streaming decode error - repeated field "members" had too many elements')
              }

              for (const evt of MemberAddress.codec().stream(reader, reader.uint32(), `${prefix}.members[]`, {
                limits: opts.limits?.members$
              })) {
                yield {
                  ...evt,
                  index: obj.members
                }
              }

              obj.members++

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

  export interface StandingReplyMemberFieldEvent {
    field: '$.member'
    value: boolean
  }

  export interface StandingReplyMembersNodeIdFieldEvent {
    field: '$.members[].nodeId'
    value: string
    index: number
  }

  export interface StandingReplyMembersAddrsFieldEvent {
    field: '$.members[].addrs[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<StandingReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, StandingReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StandingReply>): StandingReply {
    return decodeMessage(buf, StandingReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<StandingReply>): Generator<StandingReplyMemberFieldEvent | StandingReplyMembersNodeIdFieldEvent | StandingReplyMembersAddrsFieldEvent> {
    return streamMessage(buf, StandingReply.codec(), opts)
  }
}

export interface ReportRequest {
  clusterId: string
  own?: NodeReport
}

export namespace ReportRequest {
  let _codec: Codec<ReportRequest>

  export const codec = (): Codec<ReportRequest> => {
    if (_codec == null) {
      _codec = message<ReportRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if (obj.own != null) {
          w.uint32(18)
          NodeReport.codec().encode(obj.own, w)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: ''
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
              obj.own = NodeReport.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.own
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
              yield {
                field: `${prefix}.clusterId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield * NodeReport.codec().stream(reader, reader.uint32(), `${prefix}.own`, {
                limits: opts.limits?.own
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

  export interface ReportRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface ReportRequestOwnPeerIdFieldEvent {
    field: '$.own.peerId'
    value: string
  }

  export interface ReportRequestOwnFreeBytesFieldEvent {
    field: '$.own.freeBytes'
    value: number
  }

  export interface ReportRequestOwnUsedBytesFieldEvent {
    field: '$.own.usedBytes'
    value: number
  }

  export interface ReportRequestOwnCapacityBytesFieldEvent {
    field: '$.own.capacityBytes'
    value: number
  }

  export interface ReportRequestOwnCompleteFieldEvent {
    field: '$.own.complete'
    value: boolean
  }

  export interface ReportRequestOwnAgeMsFieldEvent {
    field: '$.own.ageMs'
    value: number
  }

  export interface ReportRequestOwnServedBytesFieldEvent {
    field: '$.own.servedBytes'
    value: number
  }

  export interface ReportRequestOwnProvenRangesFieldEvent {
    field: '$.own.provenRanges'
    value: number
  }

  export interface ReportRequestOwnMachineVersionFieldEvent {
    field: '$.own.machine.version'
    value: string
  }

  export interface ReportRequestOwnMachineUptimeMsFieldEvent {
    field: '$.own.machine.uptimeMs'
    value: number
  }

  export interface ReportRequestOwnMachineDisksIdFieldEvent {
    field: '$.own.machine.disks[].id'
    value: string
    index: number
  }

  export interface ReportRequestOwnMachineDisksPathFieldEvent {
    field: '$.own.machine.disks[].path'
    value: string
    index: number
  }

  export interface ReportRequestOwnMachineDisksStateFieldEvent {
    field: '$.own.machine.disks[].state'
    value: string
    index: number
  }

  export interface ReportRequestOwnMachineDisksUsedBytesFieldEvent {
    field: '$.own.machine.disks[].usedBytes'
    value: number
    index: number
  }

  export interface ReportRequestOwnMachineDisksLeftBytesFieldEvent {
    field: '$.own.machine.disks[].leftBytes'
    value: number
    index: number
  }

  export interface ReportRequestOwnMachineDisksCapacityBytesFieldEvent {
    field: '$.own.machine.disks[].capacityBytes'
    value: number
    index: number
  }

  export interface ReportRequestOwnMachineDisksCelsiusFieldEvent {
    field: '$.own.machine.disks[].celsius'
    value: number
    index: number
  }

  export interface ReportRequestOwnMachineDisksHoursOnFieldEvent {
    field: '$.own.machine.disks[].hoursOn'
    value: number
    index: number
  }

  export interface ReportRequestOwnMachineLinksPeerIdFieldEvent {
    field: '$.own.machine.links[].peerId'
    value: string
    index: number
  }

  export interface ReportRequestOwnMachineLinksLatencyUsFieldEvent {
    field: '$.own.machine.links[].latencyUs'
    value: number
    index: number
  }

  export interface ReportRequestOwnMachineApiPortFieldEvent {
    field: '$.own.machine.apiPort'
    value: number
  }

  export interface ReportRequestOwnMachineClientInRateFieldEvent {
    field: '$.own.machine.clientInRate'
    value: number
  }

  export interface ReportRequestOwnMachineClientOutRateFieldEvent {
    field: '$.own.machine.clientOutRate'
    value: number
  }

  export interface ReportRequestOwnMachinePeerRateFieldEvent {
    field: '$.own.machine.peerRate'
    value: number
  }

  export interface ReportRequestOwnMachineWriteUsFieldEvent {
    field: '$.own.machine.writeUs'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceFilesBytesFieldEvent {
    field: '$.own.machine.space.filesBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceVersionsBytesFieldEvent {
    field: '$.own.machine.space.versionsBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceHistoryBytesFieldEvent {
    field: '$.own.machine.space.historyBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceUploadsBytesFieldEvent {
    field: '$.own.machine.space.uploadsBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceCacheBytesFieldEvent {
    field: '$.own.machine.space.cacheBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceGarbageBytesFieldEvent {
    field: '$.own.machine.space.garbageBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceMetadataBytesFieldEvent {
    field: '$.own.machine.space.metadataBytes'
    value: number
  }

  export interface ReportRequestOwnMachineSpaceBallastBytesFieldEvent {
    field: '$.own.machine.space.ballastBytes'
    value: number
  }

  export interface ReportRequestOwnDiskTroubleMsFieldEvent {
    field: '$.own.diskTroubleMs'
    value: number
  }

  export interface ReportRequestOwnLostCountFieldEvent {
    field: '$.own.lostCount'
    value: number
  }

  export interface ReportRequestOwnLostFieldEvent {
    field: '$.own.lost[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export interface ReportRequestOwnLacksRoomToRestoreFieldEvent {
    field: '$.own.lacksRoomToRestore'
    value: boolean
  }

  export interface ReportRequestOwnIsRestoringFieldEvent {
    field: '$.own.isRestoring'
    value: boolean
  }

  export function encode (obj: Partial<ReportRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ReportRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReportRequest>): ReportRequest {
    return decodeMessage(buf, ReportRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReportRequest>): Generator<ReportRequestClusterIdFieldEvent | ReportRequestOwnPeerIdFieldEvent | ReportRequestOwnFreeBytesFieldEvent | ReportRequestOwnUsedBytesFieldEvent | ReportRequestOwnCapacityBytesFieldEvent | ReportRequestOwnCompleteFieldEvent | ReportRequestOwnAgeMsFieldEvent | ReportRequestOwnServedBytesFieldEvent | ReportRequestOwnProvenRangesFieldEvent | ReportRequestOwnMachineVersionFieldEvent | ReportRequestOwnMachineUptimeMsFieldEvent | ReportRequestOwnMachineDisksIdFieldEvent | ReportRequestOwnMachineDisksPathFieldEvent | ReportRequestOwnMachineDisksStateFieldEvent | ReportRequestOwnMachineDisksUsedBytesFieldEvent | ReportRequestOwnMachineDisksLeftBytesFieldEvent | ReportRequestOwnMachineDisksCapacityBytesFieldEvent | ReportRequestOwnMachineDisksCelsiusFieldEvent | ReportRequestOwnMachineDisksHoursOnFieldEvent | ReportRequestOwnMachineLinksPeerIdFieldEvent | ReportRequestOwnMachineLinksLatencyUsFieldEvent | ReportRequestOwnMachineApiPortFieldEvent | ReportRequestOwnMachineClientInRateFieldEvent | ReportRequestOwnMachineClientOutRateFieldEvent | ReportRequestOwnMachinePeerRateFieldEvent | ReportRequestOwnMachineWriteUsFieldEvent | ReportRequestOwnMachineSpaceFilesBytesFieldEvent | ReportRequestOwnMachineSpaceVersionsBytesFieldEvent | ReportRequestOwnMachineSpaceHistoryBytesFieldEvent | ReportRequestOwnMachineSpaceUploadsBytesFieldEvent | ReportRequestOwnMachineSpaceCacheBytesFieldEvent | ReportRequestOwnMachineSpaceGarbageBytesFieldEvent | ReportRequestOwnMachineSpaceMetadataBytesFieldEvent | ReportRequestOwnMachineSpaceBallastBytesFieldEvent | ReportRequestOwnDiskTroubleMsFieldEvent | ReportRequestOwnLostCountFieldEvent | ReportRequestOwnLostFieldEvent | ReportRequestOwnLacksRoomToRestoreFieldEvent | ReportRequestOwnIsRestoringFieldEvent> {
    return streamMessage(buf, ReportRequest.codec(), opts)
  }
}

export interface ReportReply {
  nodes: NodeReport[]
}

export namespace ReportReply {
  let _codec: Codec<ReportReply>

  export const codec = (): Codec<ReportReply> => {
    if (_codec == null) {
      _codec = message<ReportReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.nodes != null && obj.nodes.length > 0) {
          for (const value of obj.nodes) {
            w.uint32(10)
            NodeReport.codec().encode(value, w)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          nodes: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.nodes != null && obj.nodes.length === opts.limits.nodes) {
                throw new MaxLengthError('Decode error - repeated field "nodes" had too many elements')
              }

              obj.nodes.push(NodeReport.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.nodes$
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
          nodes: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.nodes != null && obj.nodes === opts.limits.nodes) {
                throw new MaxLengthError('Streaming decode error - repeated field "nodes" had too many elements')
              }

              for (const evt of NodeReport.codec().stream(reader, reader.uint32(), `${prefix}.nodes[]`, {
                limits: opts.limits?.nodes$
              })) {
                yield {
                  ...evt,
                  index: obj.nodes
                }
              }

              obj.nodes++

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

  export interface ReportReplyNodesPeerIdFieldEvent {
    field: '$.nodes[].peerId'
    value: string
    index: number
  }

  export interface ReportReplyNodesFreeBytesFieldEvent {
    field: '$.nodes[].freeBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesUsedBytesFieldEvent {
    field: '$.nodes[].usedBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesCapacityBytesFieldEvent {
    field: '$.nodes[].capacityBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesCompleteFieldEvent {
    field: '$.nodes[].complete'
    value: boolean
    index: number
  }

  export interface ReportReplyNodesAgeMsFieldEvent {
    field: '$.nodes[].ageMs'
    value: number
    index: number
  }

  export interface ReportReplyNodesServedBytesFieldEvent {
    field: '$.nodes[].servedBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesProvenRangesFieldEvent {
    field: '$.nodes[].provenRanges'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineVersionFieldEvent {
    field: '$.nodes[].machine.version'
    value: string
    index: number
  }

  export interface ReportReplyNodesMachineUptimeMsFieldEvent {
    field: '$.nodes[].machine.uptimeMs'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineDisksIdFieldEvent {
    field: '$.nodes[].machine.disks[].id'
    value: string
    index: number
  }

  export interface ReportReplyNodesMachineDisksPathFieldEvent {
    field: '$.nodes[].machine.disks[].path'
    value: string
    index: number
  }

  export interface ReportReplyNodesMachineDisksStateFieldEvent {
    field: '$.nodes[].machine.disks[].state'
    value: string
    index: number
  }

  export interface ReportReplyNodesMachineDisksUsedBytesFieldEvent {
    field: '$.nodes[].machine.disks[].usedBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineDisksLeftBytesFieldEvent {
    field: '$.nodes[].machine.disks[].leftBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineDisksCapacityBytesFieldEvent {
    field: '$.nodes[].machine.disks[].capacityBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineDisksCelsiusFieldEvent {
    field: '$.nodes[].machine.disks[].celsius'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineDisksHoursOnFieldEvent {
    field: '$.nodes[].machine.disks[].hoursOn'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineLinksPeerIdFieldEvent {
    field: '$.nodes[].machine.links[].peerId'
    value: string
    index: number
  }

  export interface ReportReplyNodesMachineLinksLatencyUsFieldEvent {
    field: '$.nodes[].machine.links[].latencyUs'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineApiPortFieldEvent {
    field: '$.nodes[].machine.apiPort'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineClientInRateFieldEvent {
    field: '$.nodes[].machine.clientInRate'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineClientOutRateFieldEvent {
    field: '$.nodes[].machine.clientOutRate'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachinePeerRateFieldEvent {
    field: '$.nodes[].machine.peerRate'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineWriteUsFieldEvent {
    field: '$.nodes[].machine.writeUs'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceFilesBytesFieldEvent {
    field: '$.nodes[].machine.space.filesBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceVersionsBytesFieldEvent {
    field: '$.nodes[].machine.space.versionsBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceHistoryBytesFieldEvent {
    field: '$.nodes[].machine.space.historyBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceUploadsBytesFieldEvent {
    field: '$.nodes[].machine.space.uploadsBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceCacheBytesFieldEvent {
    field: '$.nodes[].machine.space.cacheBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceGarbageBytesFieldEvent {
    field: '$.nodes[].machine.space.garbageBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceMetadataBytesFieldEvent {
    field: '$.nodes[].machine.space.metadataBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesMachineSpaceBallastBytesFieldEvent {
    field: '$.nodes[].machine.space.ballastBytes'
    value: number
    index: number
  }

  export interface ReportReplyNodesDiskTroubleMsFieldEvent {
    field: '$.nodes[].diskTroubleMs'
    value: number
    index: number
  }

  export interface ReportReplyNodesLostCountFieldEvent {
    field: '$.nodes[].lostCount'
    value: number
    index: number
  }

  export interface ReportReplyNodesLostFieldEvent {
    field: '$.nodes[].lost[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export interface ReportReplyNodesLacksRoomToRestoreFieldEvent {
    field: '$.nodes[].lacksRoomToRestore'
    value: boolean
    index: number
  }

  export interface ReportReplyNodesIsRestoringFieldEvent {
    field: '$.nodes[].isRestoring'
    value: boolean
    index: number
  }

  export function encode (obj: Partial<ReportReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ReportReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReportReply>): ReportReply {
    return decodeMessage(buf, ReportReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReportReply>): Generator<ReportReplyNodesPeerIdFieldEvent | ReportReplyNodesFreeBytesFieldEvent | ReportReplyNodesUsedBytesFieldEvent | ReportReplyNodesCapacityBytesFieldEvent | ReportReplyNodesCompleteFieldEvent | ReportReplyNodesAgeMsFieldEvent | ReportReplyNodesServedBytesFieldEvent | ReportReplyNodesProvenRangesFieldEvent | ReportReplyNodesMachineVersionFieldEvent | ReportReplyNodesMachineUptimeMsFieldEvent | ReportReplyNodesMachineDisksIdFieldEvent | ReportReplyNodesMachineDisksPathFieldEvent | ReportReplyNodesMachineDisksStateFieldEvent | ReportReplyNodesMachineDisksUsedBytesFieldEvent | ReportReplyNodesMachineDisksLeftBytesFieldEvent | ReportReplyNodesMachineDisksCapacityBytesFieldEvent | ReportReplyNodesMachineDisksCelsiusFieldEvent | ReportReplyNodesMachineDisksHoursOnFieldEvent | ReportReplyNodesMachineLinksPeerIdFieldEvent | ReportReplyNodesMachineLinksLatencyUsFieldEvent | ReportReplyNodesMachineApiPortFieldEvent | ReportReplyNodesMachineClientInRateFieldEvent | ReportReplyNodesMachineClientOutRateFieldEvent | ReportReplyNodesMachinePeerRateFieldEvent | ReportReplyNodesMachineWriteUsFieldEvent | ReportReplyNodesMachineSpaceFilesBytesFieldEvent | ReportReplyNodesMachineSpaceVersionsBytesFieldEvent | ReportReplyNodesMachineSpaceHistoryBytesFieldEvent | ReportReplyNodesMachineSpaceUploadsBytesFieldEvent | ReportReplyNodesMachineSpaceCacheBytesFieldEvent | ReportReplyNodesMachineSpaceGarbageBytesFieldEvent | ReportReplyNodesMachineSpaceMetadataBytesFieldEvent | ReportReplyNodesMachineSpaceBallastBytesFieldEvent | ReportReplyNodesDiskTroubleMsFieldEvent | ReportReplyNodesLostCountFieldEvent | ReportReplyNodesLostFieldEvent | ReportReplyNodesLacksRoomToRestoreFieldEvent | ReportReplyNodesIsRestoringFieldEvent> {
    return streamMessage(buf, ReportReply.codec(), opts)
  }
}

export interface NodeReport {
  peerId: string
  freeBytes: number
  usedBytes: number
  capacityBytes: number
  complete: boolean
  ageMs: number
  servedBytes: number
  provenRanges: number
  machine?: MachineReport
  diskTroubleMs?: number
  lostCount?: number
  lost: Uint8Array<ArrayBuffer>[]
  lacksRoomToRestore?: boolean
  isRestoring?: boolean
}

export namespace NodeReport {
  let _codec: Codec<NodeReport>

  export const codec = (): Codec<NodeReport> => {
    if (_codec == null) {
      _codec = message<NodeReport>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.peerId != null && obj.peerId !== '')) {
          w.uint32(10)
          w.string(obj.peerId)
        }

        if ((obj.freeBytes != null && obj.freeBytes !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.freeBytes)
        }

        if ((obj.usedBytes != null && obj.usedBytes !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.usedBytes)
        }

        if ((obj.capacityBytes != null && obj.capacityBytes !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.capacityBytes)
        }

        if ((obj.complete != null && obj.complete !== false)) {
          w.uint32(40)
          w.bool(obj.complete)
        }

        if ((obj.ageMs != null && obj.ageMs !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.ageMs)
        }

        if ((obj.servedBytes != null && obj.servedBytes !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.servedBytes)
        }

        if ((obj.provenRanges != null && obj.provenRanges !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.provenRanges)
        }

        if (obj.machine != null) {
          w.uint32(74)
          MachineReport.codec().encode(obj.machine, w)
        }

        if (obj.diskTroubleMs != null) {
          w.uint32(96)
          w.uint64Number(obj.diskTroubleMs)
        }

        if (obj.lostCount != null) {
          w.uint32(104)
          w.uint64Number(obj.lostCount)
        }

        if (obj.lost != null && obj.lost.length > 0) {
          for (const value of obj.lost) {
            w.uint32(114)
            w.bytes(value)
          }
        }

        if (obj.lacksRoomToRestore != null) {
          w.uint32(120)
          w.bool(obj.lacksRoomToRestore)
        }

        if (obj.isRestoring != null) {
          w.uint32(128)
          w.bool(obj.isRestoring)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          peerId: '',
          freeBytes: 0,
          usedBytes: 0,
          capacityBytes: 0,
          complete: false,
          ageMs: 0,
          servedBytes: 0,
          provenRanges: 0,
          lost: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.peerId = reader.string()
              break
            }
            case 2: {
              obj.freeBytes = reader.uint64Number()
              break
            }
            case 3: {
              obj.usedBytes = reader.uint64Number()
              break
            }
            case 4: {
              obj.capacityBytes = reader.uint64Number()
              break
            }
            case 5: {
              obj.complete = reader.bool()
              break
            }
            case 6: {
              obj.ageMs = reader.uint64Number()
              break
            }
            case 7: {
              obj.servedBytes = reader.uint64Number()
              break
            }
            case 8: {
              obj.provenRanges = reader.uint64Number()
              break
            }
            case 9: {
              obj.machine = MachineReport.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.machine
              })
              break
            }
            case 12: {
              obj.diskTroubleMs = reader.uint64Number()
              break
            }
            case 13: {
              obj.lostCount = reader.uint64Number()
              break
            }
            case 14: {
              if (opts.limits?.lost != null && obj.lost.length === opts.limits.lost) {
                throw new MaxLengthError('Decode error - repeated field "lost" had too many elements')
              }

              obj.lost.push(reader.bytes())
              break
            }
            case 15: {
              obj.lacksRoomToRestore = reader.bool()
              break
            }
            case 16: {
              obj.isRestoring = reader.bool()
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
          lost: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.peerId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.freeBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.usedBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.capacityBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.complete`,
                value: reader.bool()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.ageMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.servedBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.provenRanges`,
                value: reader.uint64Number()
              }
              break
            }
            case 9: {
              yield * MachineReport.codec().stream(reader, reader.uint32(), `${prefix}.machine`, {
                limits: opts.limits?.machine
              })

              break
            }
            case 12: {
              yield {
                field: `${prefix}.diskTroubleMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 13: {
              yield {
                field: `${prefix}.lostCount`,
                value: reader.uint64Number()
              }
              break
            }
            case 14: {
              if (opts.limits?.lost != null && obj.lost === opts.limits.lost) {
                throw new MaxLengthError('Streaming decode error - repeated field "lost" had too many elements')
              }

              yield {
                field: `${prefix}.lost[]`,
                index: obj.lost,
                value: reader.bytes()
              }

              obj.lost++

              break
            }
            case 15: {
              yield {
                field: `${prefix}.lacksRoomToRestore`,
                value: reader.bool()
              }
              break
            }
            case 16: {
              yield {
                field: `${prefix}.isRestoring`,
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

  export interface NodeReportPeerIdFieldEvent {
    field: '$.peerId'
    value: string
  }

  export interface NodeReportFreeBytesFieldEvent {
    field: '$.freeBytes'
    value: number
  }

  export interface NodeReportUsedBytesFieldEvent {
    field: '$.usedBytes'
    value: number
  }

  export interface NodeReportCapacityBytesFieldEvent {
    field: '$.capacityBytes'
    value: number
  }

  export interface NodeReportCompleteFieldEvent {
    field: '$.complete'
    value: boolean
  }

  export interface NodeReportAgeMsFieldEvent {
    field: '$.ageMs'
    value: number
  }

  export interface NodeReportServedBytesFieldEvent {
    field: '$.servedBytes'
    value: number
  }

  export interface NodeReportProvenRangesFieldEvent {
    field: '$.provenRanges'
    value: number
  }

  export interface NodeReportMachineVersionFieldEvent {
    field: '$.machine.version'
    value: string
  }

  export interface NodeReportMachineUptimeMsFieldEvent {
    field: '$.machine.uptimeMs'
    value: number
  }

  export interface NodeReportMachineDisksIdFieldEvent {
    field: '$.machine.disks[].id'
    value: string
    index: number
  }

  export interface NodeReportMachineDisksPathFieldEvent {
    field: '$.machine.disks[].path'
    value: string
    index: number
  }

  export interface NodeReportMachineDisksStateFieldEvent {
    field: '$.machine.disks[].state'
    value: string
    index: number
  }

  export interface NodeReportMachineDisksUsedBytesFieldEvent {
    field: '$.machine.disks[].usedBytes'
    value: number
    index: number
  }

  export interface NodeReportMachineDisksLeftBytesFieldEvent {
    field: '$.machine.disks[].leftBytes'
    value: number
    index: number
  }

  export interface NodeReportMachineDisksCapacityBytesFieldEvent {
    field: '$.machine.disks[].capacityBytes'
    value: number
    index: number
  }

  export interface NodeReportMachineDisksCelsiusFieldEvent {
    field: '$.machine.disks[].celsius'
    value: number
    index: number
  }

  export interface NodeReportMachineDisksHoursOnFieldEvent {
    field: '$.machine.disks[].hoursOn'
    value: number
    index: number
  }

  export interface NodeReportMachineLinksPeerIdFieldEvent {
    field: '$.machine.links[].peerId'
    value: string
    index: number
  }

  export interface NodeReportMachineLinksLatencyUsFieldEvent {
    field: '$.machine.links[].latencyUs'
    value: number
    index: number
  }

  export interface NodeReportMachineApiPortFieldEvent {
    field: '$.machine.apiPort'
    value: number
  }

  export interface NodeReportMachineClientInRateFieldEvent {
    field: '$.machine.clientInRate'
    value: number
  }

  export interface NodeReportMachineClientOutRateFieldEvent {
    field: '$.machine.clientOutRate'
    value: number
  }

  export interface NodeReportMachinePeerRateFieldEvent {
    field: '$.machine.peerRate'
    value: number
  }

  export interface NodeReportMachineWriteUsFieldEvent {
    field: '$.machine.writeUs'
    value: number
  }

  export interface NodeReportMachineSpaceFilesBytesFieldEvent {
    field: '$.machine.space.filesBytes'
    value: number
  }

  export interface NodeReportMachineSpaceVersionsBytesFieldEvent {
    field: '$.machine.space.versionsBytes'
    value: number
  }

  export interface NodeReportMachineSpaceHistoryBytesFieldEvent {
    field: '$.machine.space.historyBytes'
    value: number
  }

  export interface NodeReportMachineSpaceUploadsBytesFieldEvent {
    field: '$.machine.space.uploadsBytes'
    value: number
  }

  export interface NodeReportMachineSpaceCacheBytesFieldEvent {
    field: '$.machine.space.cacheBytes'
    value: number
  }

  export interface NodeReportMachineSpaceGarbageBytesFieldEvent {
    field: '$.machine.space.garbageBytes'
    value: number
  }

  export interface NodeReportMachineSpaceMetadataBytesFieldEvent {
    field: '$.machine.space.metadataBytes'
    value: number
  }

  export interface NodeReportMachineSpaceBallastBytesFieldEvent {
    field: '$.machine.space.ballastBytes'
    value: number
  }

  export interface NodeReportDiskTroubleMsFieldEvent {
    field: '$.diskTroubleMs'
    value: number
  }

  export interface NodeReportLostCountFieldEvent {
    field: '$.lostCount'
    value: number
  }

  export interface NodeReportLostFieldEvent {
    field: '$.lost[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export interface NodeReportLacksRoomToRestoreFieldEvent {
    field: '$.lacksRoomToRestore'
    value: boolean
  }

  export interface NodeReportIsRestoringFieldEvent {
    field: '$.isRestoring'
    value: boolean
  }

  export function encode (obj: Partial<NodeReport>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, NodeReport.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NodeReport>): NodeReport {
    return decodeMessage(buf, NodeReport.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<NodeReport>): Generator<NodeReportPeerIdFieldEvent | NodeReportFreeBytesFieldEvent | NodeReportUsedBytesFieldEvent | NodeReportCapacityBytesFieldEvent | NodeReportCompleteFieldEvent | NodeReportAgeMsFieldEvent | NodeReportServedBytesFieldEvent | NodeReportProvenRangesFieldEvent | NodeReportMachineVersionFieldEvent | NodeReportMachineUptimeMsFieldEvent | NodeReportMachineDisksIdFieldEvent | NodeReportMachineDisksPathFieldEvent | NodeReportMachineDisksStateFieldEvent | NodeReportMachineDisksUsedBytesFieldEvent | NodeReportMachineDisksLeftBytesFieldEvent | NodeReportMachineDisksCapacityBytesFieldEvent | NodeReportMachineDisksCelsiusFieldEvent | NodeReportMachineDisksHoursOnFieldEvent | NodeReportMachineLinksPeerIdFieldEvent | NodeReportMachineLinksLatencyUsFieldEvent | NodeReportMachineApiPortFieldEvent | NodeReportMachineClientInRateFieldEvent | NodeReportMachineClientOutRateFieldEvent | NodeReportMachinePeerRateFieldEvent | NodeReportMachineWriteUsFieldEvent | NodeReportMachineSpaceFilesBytesFieldEvent | NodeReportMachineSpaceVersionsBytesFieldEvent | NodeReportMachineSpaceHistoryBytesFieldEvent | NodeReportMachineSpaceUploadsBytesFieldEvent | NodeReportMachineSpaceCacheBytesFieldEvent | NodeReportMachineSpaceGarbageBytesFieldEvent | NodeReportMachineSpaceMetadataBytesFieldEvent | NodeReportMachineSpaceBallastBytesFieldEvent | NodeReportDiskTroubleMsFieldEvent | NodeReportLostCountFieldEvent | NodeReportLostFieldEvent | NodeReportLacksRoomToRestoreFieldEvent | NodeReportIsRestoringFieldEvent> {
    return streamMessage(buf, NodeReport.codec(), opts)
  }
}

export interface MachineReport {
  version: string
  uptimeMs: number
  disks: DiskReport[]
  links: LinkReport[]
  apiPort: number
  clientInRate: number
  clientOutRate: number
  peerRate: number
  writeUs: number
  space?: SpaceReport
}

export namespace MachineReport {
  let _codec: Codec<MachineReport>

  export const codec = (): Codec<MachineReport> => {
    if (_codec == null) {
      _codec = message<MachineReport>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.version != null && obj.version !== '')) {
          w.uint32(10)
          w.string(obj.version)
        }

        if ((obj.uptimeMs != null && obj.uptimeMs !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.uptimeMs)
        }

        if (obj.disks != null && obj.disks.length > 0) {
          for (const value of obj.disks) {
            w.uint32(26)
            DiskReport.codec().encode(value, w)
          }
        }

        if (obj.links != null && obj.links.length > 0) {
          for (const value of obj.links) {
            w.uint32(34)
            LinkReport.codec().encode(value, w)
          }
        }

        if ((obj.apiPort != null && obj.apiPort !== 0)) {
          w.uint32(40)
          w.uint32(obj.apiPort)
        }

        if ((obj.clientInRate != null && obj.clientInRate !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.clientInRate)
        }

        if ((obj.clientOutRate != null && obj.clientOutRate !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.clientOutRate)
        }

        if ((obj.peerRate != null && obj.peerRate !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.peerRate)
        }

        if ((obj.writeUs != null && obj.writeUs !== 0)) {
          w.uint32(72)
          w.uint64Number(obj.writeUs)
        }

        if (obj.space != null) {
          w.uint32(122)
          SpaceReport.codec().encode(obj.space, w)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          version: '',
          uptimeMs: 0,
          disks: [],
          links: [],
          apiPort: 0,
          clientInRate: 0,
          clientOutRate: 0,
          peerRate: 0,
          writeUs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.version = reader.string()
              break
            }
            case 2: {
              obj.uptimeMs = reader.uint64Number()
              break
            }
            case 3: {
              if (opts.limits?.disks != null && obj.disks.length === opts.limits.disks) {
                throw new MaxLengthError('Decode error - repeated field "disks" had too many elements')
              }

              obj.disks.push(DiskReport.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.disks$
              }))
              break
            }
            case 4: {
              if (opts.limits?.links != null && obj.links.length === opts.limits.links) {
                throw new MaxLengthError('Decode error - repeated field "links" had too many elements')
              }

              obj.links.push(LinkReport.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.links$
              }))
              break
            }
            case 5: {
              obj.apiPort = reader.uint32()
              break
            }
            case 6: {
              obj.clientInRate = reader.uint64Number()
              break
            }
            case 7: {
              obj.clientOutRate = reader.uint64Number()
              break
            }
            case 8: {
              obj.peerRate = reader.uint64Number()
              break
            }
            case 9: {
              obj.writeUs = reader.uint64Number()
              break
            }
            case 15: {
              obj.space = SpaceReport.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.space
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
        const obj = {
          disks: 0,
          links: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              yield {
                field: `${prefix}.version`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.uptimeMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              if (opts.limits?.disks != null && obj.disks === opts.limits.disks) {
                throw new MaxLengthError('Streaming decode error - repeated field "disks" had too many elements')
              }

              for (const evt of DiskReport.codec().stream(reader, reader.uint32(), `${prefix}.disks[]`, {
                limits: opts.limits?.disks$
              })) {
                yield {
                  ...evt,
                  index: obj.disks
                }
              }

              obj.disks++

              break
            }
            case 4: {
              if (opts.limits?.links != null && obj.links === opts.limits.links) {
                throw new MaxLengthError('Streaming decode error - repeated field "links" had too many elements')
              }

              for (const evt of LinkReport.codec().stream(reader, reader.uint32(), `${prefix}.links[]`, {
                limits: opts.limits?.links$
              })) {
                yield {
                  ...evt,
                  index: obj.links
                }
              }

              obj.links++

              break
            }
            case 5: {
              yield {
                field: `${prefix}.apiPort`,
                value: reader.uint32()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.clientInRate`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.clientOutRate`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.peerRate`,
                value: reader.uint64Number()
              }
              break
            }
            case 9: {
              yield {
                field: `${prefix}.writeUs`,
                value: reader.uint64Number()
              }
              break
            }
            case 15: {
              yield * SpaceReport.codec().stream(reader, reader.uint32(), `${prefix}.space`, {
                limits: opts.limits?.space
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

  export interface MachineReportVersionFieldEvent {
    field: '$.version'
    value: string
  }

  export interface MachineReportUptimeMsFieldEvent {
    field: '$.uptimeMs'
    value: number
  }

  export interface MachineReportDisksIdFieldEvent {
    field: '$.disks[].id'
    value: string
    index: number
  }

  export interface MachineReportDisksPathFieldEvent {
    field: '$.disks[].path'
    value: string
    index: number
  }

  export interface MachineReportDisksStateFieldEvent {
    field: '$.disks[].state'
    value: string
    index: number
  }

  export interface MachineReportDisksUsedBytesFieldEvent {
    field: '$.disks[].usedBytes'
    value: number
    index: number
  }

  export interface MachineReportDisksLeftBytesFieldEvent {
    field: '$.disks[].leftBytes'
    value: number
    index: number
  }

  export interface MachineReportDisksCapacityBytesFieldEvent {
    field: '$.disks[].capacityBytes'
    value: number
    index: number
  }

  export interface MachineReportDisksCelsiusFieldEvent {
    field: '$.disks[].celsius'
    value: number
    index: number
  }

  export interface MachineReportDisksHoursOnFieldEvent {
    field: '$.disks[].hoursOn'
    value: number
    index: number
  }

  export interface MachineReportLinksPeerIdFieldEvent {
    field: '$.links[].peerId'
    value: string
    index: number
  }

  export interface MachineReportLinksLatencyUsFieldEvent {
    field: '$.links[].latencyUs'
    value: number
    index: number
  }

  export interface MachineReportApiPortFieldEvent {
    field: '$.apiPort'
    value: number
  }

  export interface MachineReportClientInRateFieldEvent {
    field: '$.clientInRate'
    value: number
  }

  export interface MachineReportClientOutRateFieldEvent {
    field: '$.clientOutRate'
    value: number
  }

  export interface MachineReportPeerRateFieldEvent {
    field: '$.peerRate'
    value: number
  }

  export interface MachineReportWriteUsFieldEvent {
    field: '$.writeUs'
    value: number
  }

  export interface MachineReportSpaceFilesBytesFieldEvent {
    field: '$.space.filesBytes'
    value: number
  }

  export interface MachineReportSpaceVersionsBytesFieldEvent {
    field: '$.space.versionsBytes'
    value: number
  }

  export interface MachineReportSpaceHistoryBytesFieldEvent {
    field: '$.space.historyBytes'
    value: number
  }

  export interface MachineReportSpaceUploadsBytesFieldEvent {
    field: '$.space.uploadsBytes'
    value: number
  }

  export interface MachineReportSpaceCacheBytesFieldEvent {
    field: '$.space.cacheBytes'
    value: number
  }

  export interface MachineReportSpaceGarbageBytesFieldEvent {
    field: '$.space.garbageBytes'
    value: number
  }

  export interface MachineReportSpaceMetadataBytesFieldEvent {
    field: '$.space.metadataBytes'
    value: number
  }

  export interface MachineReportSpaceBallastBytesFieldEvent {
    field: '$.space.ballastBytes'
    value: number
  }

  export function encode (obj: Partial<MachineReport>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, MachineReport.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<MachineReport>): MachineReport {
    return decodeMessage(buf, MachineReport.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<MachineReport>): Generator<MachineReportVersionFieldEvent | MachineReportUptimeMsFieldEvent | MachineReportDisksIdFieldEvent | MachineReportDisksPathFieldEvent | MachineReportDisksStateFieldEvent | MachineReportDisksUsedBytesFieldEvent | MachineReportDisksLeftBytesFieldEvent | MachineReportDisksCapacityBytesFieldEvent | MachineReportDisksCelsiusFieldEvent | MachineReportDisksHoursOnFieldEvent | MachineReportLinksPeerIdFieldEvent | MachineReportLinksLatencyUsFieldEvent | MachineReportApiPortFieldEvent | MachineReportClientInRateFieldEvent | MachineReportClientOutRateFieldEvent | MachineReportPeerRateFieldEvent | MachineReportWriteUsFieldEvent | MachineReportSpaceFilesBytesFieldEvent | MachineReportSpaceVersionsBytesFieldEvent | MachineReportSpaceHistoryBytesFieldEvent | MachineReportSpaceUploadsBytesFieldEvent | MachineReportSpaceCacheBytesFieldEvent | MachineReportSpaceGarbageBytesFieldEvent | MachineReportSpaceMetadataBytesFieldEvent | MachineReportSpaceBallastBytesFieldEvent> {
    return streamMessage(buf, MachineReport.codec(), opts)
  }
}

export interface SpaceReport {
  filesBytes: number
  versionsBytes: number
  historyBytes: number
  uploadsBytes: number
  cacheBytes: number
  garbageBytes: number
  metadataBytes: number
  ballastBytes: number
}

export namespace SpaceReport {
  let _codec: Codec<SpaceReport>

  export const codec = (): Codec<SpaceReport> => {
    if (_codec == null) {
      _codec = message<SpaceReport>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.filesBytes != null && obj.filesBytes !== 0)) {
          w.uint32(8)
          w.uint64Number(obj.filesBytes)
        }

        if ((obj.versionsBytes != null && obj.versionsBytes !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.versionsBytes)
        }

        if ((obj.historyBytes != null && obj.historyBytes !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.historyBytes)
        }

        if ((obj.uploadsBytes != null && obj.uploadsBytes !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.uploadsBytes)
        }

        if ((obj.cacheBytes != null && obj.cacheBytes !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.cacheBytes)
        }

        if ((obj.garbageBytes != null && obj.garbageBytes !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.garbageBytes)
        }

        if ((obj.metadataBytes != null && obj.metadataBytes !== 0)) {
          w.uint32(56)
          w.uint64Number(obj.metadataBytes)
        }

        if ((obj.ballastBytes != null && obj.ballastBytes !== 0)) {
          w.uint32(64)
          w.uint64Number(obj.ballastBytes)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          filesBytes: 0,
          versionsBytes: 0,
          historyBytes: 0,
          uploadsBytes: 0,
          cacheBytes: 0,
          garbageBytes: 0,
          metadataBytes: 0,
          ballastBytes: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.filesBytes = reader.uint64Number()
              break
            }
            case 2: {
              obj.versionsBytes = reader.uint64Number()
              break
            }
            case 3: {
              obj.historyBytes = reader.uint64Number()
              break
            }
            case 4: {
              obj.uploadsBytes = reader.uint64Number()
              break
            }
            case 5: {
              obj.cacheBytes = reader.uint64Number()
              break
            }
            case 6: {
              obj.garbageBytes = reader.uint64Number()
              break
            }
            case 7: {
              obj.metadataBytes = reader.uint64Number()
              break
            }
            case 8: {
              obj.ballastBytes = reader.uint64Number()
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
                field: `${prefix}.filesBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.versionsBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.historyBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.uploadsBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.cacheBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.garbageBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.metadataBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.ballastBytes`,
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

  export interface SpaceReportFilesBytesFieldEvent {
    field: '$.filesBytes'
    value: number
  }

  export interface SpaceReportVersionsBytesFieldEvent {
    field: '$.versionsBytes'
    value: number
  }

  export interface SpaceReportHistoryBytesFieldEvent {
    field: '$.historyBytes'
    value: number
  }

  export interface SpaceReportUploadsBytesFieldEvent {
    field: '$.uploadsBytes'
    value: number
  }

  export interface SpaceReportCacheBytesFieldEvent {
    field: '$.cacheBytes'
    value: number
  }

  export interface SpaceReportGarbageBytesFieldEvent {
    field: '$.garbageBytes'
    value: number
  }

  export interface SpaceReportMetadataBytesFieldEvent {
    field: '$.metadataBytes'
    value: number
  }

  export interface SpaceReportBallastBytesFieldEvent {
    field: '$.ballastBytes'
    value: number
  }

  export function encode (obj: Partial<SpaceReport>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, SpaceReport.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SpaceReport>): SpaceReport {
    return decodeMessage(buf, SpaceReport.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<SpaceReport>): Generator<SpaceReportFilesBytesFieldEvent | SpaceReportVersionsBytesFieldEvent | SpaceReportHistoryBytesFieldEvent | SpaceReportUploadsBytesFieldEvent | SpaceReportCacheBytesFieldEvent | SpaceReportGarbageBytesFieldEvent | SpaceReportMetadataBytesFieldEvent | SpaceReportBallastBytesFieldEvent> {
    return streamMessage(buf, SpaceReport.codec(), opts)
  }
}

export interface DiskReport {
  id: string
  path: string
  state: string
  usedBytes: number
  leftBytes: number
  capacityBytes: number
  celsius: number
  hoursOn: number
}

export namespace DiskReport {
  let _codec: Codec<DiskReport>

  export const codec = (): Codec<DiskReport> => {
    if (_codec == null) {
      _codec = message<DiskReport>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.path != null && obj.path !== '')) {
          w.uint32(18)
          w.string(obj.path)
        }

        if ((obj.state != null && obj.state !== '')) {
          w.uint32(26)
          w.string(obj.state)
        }

        if ((obj.usedBytes != null && obj.usedBytes !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.usedBytes)
        }

        if ((obj.leftBytes != null && obj.leftBytes !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.leftBytes)
        }

        if ((obj.capacityBytes != null && obj.capacityBytes !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.capacityBytes)
        }

        if ((obj.celsius != null && obj.celsius !== 0)) {
          w.uint32(56)
          w.uint32(obj.celsius)
        }

        if ((obj.hoursOn != null && obj.hoursOn !== 0)) {
          w.uint32(64)
          w.uint32(obj.hoursOn)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          path: '',
          state: '',
          usedBytes: 0,
          leftBytes: 0,
          capacityBytes: 0,
          celsius: 0,
          hoursOn: 0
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
              obj.path = reader.string()
              break
            }
            case 3: {
              obj.state = reader.string()
              break
            }
            case 4: {
              obj.usedBytes = reader.uint64Number()
              break
            }
            case 5: {
              obj.leftBytes = reader.uint64Number()
              break
            }
            case 6: {
              obj.capacityBytes = reader.uint64Number()
              break
            }
            case 7: {
              obj.celsius = reader.uint32()
              break
            }
            case 8: {
              obj.hoursOn = reader.uint32()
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
                field: `${prefix}.path`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.state`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.usedBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.leftBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.capacityBytes`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.celsius`,
                value: reader.uint32()
              }
              break
            }
            case 8: {
              yield {
                field: `${prefix}.hoursOn`,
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

  export interface DiskReportIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface DiskReportPathFieldEvent {
    field: '$.path'
    value: string
  }

  export interface DiskReportStateFieldEvent {
    field: '$.state'
    value: string
  }

  export interface DiskReportUsedBytesFieldEvent {
    field: '$.usedBytes'
    value: number
  }

  export interface DiskReportLeftBytesFieldEvent {
    field: '$.leftBytes'
    value: number
  }

  export interface DiskReportCapacityBytesFieldEvent {
    field: '$.capacityBytes'
    value: number
  }

  export interface DiskReportCelsiusFieldEvent {
    field: '$.celsius'
    value: number
  }

  export interface DiskReportHoursOnFieldEvent {
    field: '$.hoursOn'
    value: number
  }

  export function encode (obj: Partial<DiskReport>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DiskReport.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DiskReport>): DiskReport {
    return decodeMessage(buf, DiskReport.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DiskReport>): Generator<DiskReportIdFieldEvent | DiskReportPathFieldEvent | DiskReportStateFieldEvent | DiskReportUsedBytesFieldEvent | DiskReportLeftBytesFieldEvent | DiskReportCapacityBytesFieldEvent | DiskReportCelsiusFieldEvent | DiskReportHoursOnFieldEvent> {
    return streamMessage(buf, DiskReport.codec(), opts)
  }
}

export interface LinkReport {
  peerId: string
  latencyUs: number
}

export namespace LinkReport {
  let _codec: Codec<LinkReport>

  export const codec = (): Codec<LinkReport> => {
    if (_codec == null) {
      _codec = message<LinkReport>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.peerId != null && obj.peerId !== '')) {
          w.uint32(10)
          w.string(obj.peerId)
        }

        if ((obj.latencyUs != null && obj.latencyUs !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.latencyUs)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          peerId: '',
          latencyUs: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.peerId = reader.string()
              break
            }
            case 2: {
              obj.latencyUs = reader.uint64Number()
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
                field: `${prefix}.peerId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.latencyUs`,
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

  export interface LinkReportPeerIdFieldEvent {
    field: '$.peerId'
    value: string
  }

  export interface LinkReportLatencyUsFieldEvent {
    field: '$.latencyUs'
    value: number
  }

  export function encode (obj: Partial<LinkReport>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, LinkReport.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<LinkReport>): LinkReport {
    return decodeMessage(buf, LinkReport.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<LinkReport>): Generator<LinkReportPeerIdFieldEvent | LinkReportLatencyUsFieldEvent> {
    return streamMessage(buf, LinkReport.codec(), opts)
  }
}

export interface DrillRequest {
  clusterId: string
  durationMs: number
}

export namespace DrillRequest {
  let _codec: Codec<DrillRequest>

  export const codec = (): Codec<DrillRequest> => {
    if (_codec == null) {
      _codec = message<DrillRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if ((obj.durationMs != null && obj.durationMs !== 0)) {
          w.uint32(16)
          w.uint32(obj.durationMs)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          durationMs: 0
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
              obj.durationMs = reader.uint32()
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
                field: `${prefix}.durationMs`,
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

  export interface DrillRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface DrillRequestDurationMsFieldEvent {
    field: '$.durationMs'
    value: number
  }

  export function encode (obj: Partial<DrillRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DrillRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DrillRequest>): DrillRequest {
    return decodeMessage(buf, DrillRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DrillRequest>): Generator<DrillRequestClusterIdFieldEvent | DrillRequestDurationMsFieldEvent> {
    return streamMessage(buf, DrillRequest.codec(), opts)
  }
}

export interface PagesRequest {
  clusterId: string
  names: Uint8Array<ArrayBuffer>[]
}

export namespace PagesRequest {
  let _codec: Codec<PagesRequest>

  export const codec = (): Codec<PagesRequest> => {
    if (_codec == null) {
      _codec = message<PagesRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(10)
          w.string(obj.clusterId)
        }

        if (obj.names != null && obj.names.length > 0) {
          for (const value of obj.names) {
            w.uint32(18)
            w.bytes(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          clusterId: '',
          names: []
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
              if (opts.limits?.names != null && obj.names.length === opts.limits.names) {
                throw new MaxLengthError('Decode error - repeated field "names" had too many elements')
              }

              obj.names.push(reader.bytes())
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
          names: 0
        }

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
              if (opts.limits?.names != null && obj.names === opts.limits.names) {
                throw new MaxLengthError('Streaming decode error - repeated field "names" had too many elements')
              }

              yield {
                field: `${prefix}.names[]`,
                index: obj.names,
                value: reader.bytes()
              }

              obj.names++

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

  export interface PagesRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface PagesRequestNamesFieldEvent {
    field: '$.names[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<PagesRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, PagesRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PagesRequest>): PagesRequest {
    return decodeMessage(buf, PagesRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PagesRequest>): Generator<PagesRequestClusterIdFieldEvent | PagesRequestNamesFieldEvent> {
    return streamMessage(buf, PagesRequest.codec(), opts)
  }
}

export interface PagesReply {
  pages: Uint8Array<ArrayBuffer>[]
}

export namespace PagesReply {
  let _codec: Codec<PagesReply>

  export const codec = (): Codec<PagesReply> => {
    if (_codec == null) {
      _codec = message<PagesReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.pages != null && obj.pages.length > 0) {
          for (const value of obj.pages) {
            w.uint32(10)
            w.bytes(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          pages: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.pages != null && obj.pages.length === opts.limits.pages) {
                throw new MaxLengthError('Decode error - repeated field "pages" had too many elements')
              }

              obj.pages.push(reader.bytes())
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
          pages: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.pages != null && obj.pages === opts.limits.pages) {
                throw new MaxLengthError('Streaming decode error - repeated field "pages" had too many elements')
              }

              yield {
                field: `${prefix}.pages[]`,
                index: obj.pages,
                value: reader.bytes()
              }

              obj.pages++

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

  export interface PagesReplyPagesFieldEvent {
    field: '$.pages[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<PagesReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, PagesReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PagesReply>): PagesReply {
    return decodeMessage(buf, PagesReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<PagesReply>): Generator<PagesReplyPagesFieldEvent> {
    return streamMessage(buf, PagesReply.codec(), opts)
  }
}
