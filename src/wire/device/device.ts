import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface DeviceRequest {
  token: string
  clusterId: string
  join?: DeviceJoin
  leave: boolean
}

export namespace DeviceRequest {
  let _codec: Codec<DeviceRequest>

  export const codec = (): Codec<DeviceRequest> => {
    if (_codec == null) {
      _codec = message<DeviceRequest>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.token != null && obj.token !== '')) {
          w.uint32(10)
          w.string(obj.token)
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(18)
          w.string(obj.clusterId)
        }

        if (obj.join != null) {
          w.uint32(26)
          DeviceJoin.codec().encode(obj.join, w)
        }

        if ((obj.leave != null && obj.leave !== false)) {
          w.uint32(32)
          w.bool(obj.leave)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          token: '',
          clusterId: '',
          leave: false
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.token = reader.string()
              break
            }
            case 2: {
              obj.clusterId = reader.string()
              break
            }
            case 3: {
              obj.join = DeviceJoin.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.join
              })
              break
            }
            case 4: {
              obj.leave = reader.bool()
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
                field: `${prefix}.token`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.clusterId`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield * DeviceJoin.codec().stream(reader, reader.uint32(), `${prefix}.join`, {
                limits: opts.limits?.join
              })

              break
            }
            case 4: {
              yield {
                field: `${prefix}.leave`,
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

  export interface DeviceRequestTokenFieldEvent {
    field: '$.token'
    value: string
  }

  export interface DeviceRequestClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface DeviceRequestJoinSecretHashFieldEvent {
    field: '$.join.secretHash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface DeviceRequestJoinNameFieldEvent {
    field: '$.join.name'
    value: string
  }

  export interface DeviceRequestLeaveFieldEvent {
    field: '$.leave'
    value: boolean
  }

  export function encode (obj: Partial<DeviceRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DeviceRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceRequest>): DeviceRequest {
    return decodeMessage(buf, DeviceRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceRequest>): Generator<DeviceRequestTokenFieldEvent | DeviceRequestClusterIdFieldEvent | DeviceRequestJoinSecretHashFieldEvent | DeviceRequestJoinNameFieldEvent | DeviceRequestLeaveFieldEvent> {
    return streamMessage(buf, DeviceRequest.codec(), opts)
  }
}

export interface DeviceJoin {
  secretHash: Uint8Array<ArrayBuffer>
  name: string
}

export namespace DeviceJoin {
  let _codec: Codec<DeviceJoin>

  export const codec = (): Codec<DeviceJoin> => {
    if (_codec == null) {
      _codec = message<DeviceJoin>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.secretHash != null && obj.secretHash.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.secretHash)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(18)
          w.string(obj.name)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          secretHash: uint8ArrayAlloc(0),
          name: ''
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
                field: `${prefix}.secretHash`,
                value: reader.bytes()
              }
              break
            }
            case 2: {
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

  export interface DeviceJoinSecretHashFieldEvent {
    field: '$.secretHash'
    value: Uint8Array<ArrayBuffer>
  }

  export interface DeviceJoinNameFieldEvent {
    field: '$.name'
    value: string
  }

  export function encode (obj: Partial<DeviceJoin>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DeviceJoin.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceJoin>): DeviceJoin {
    return decodeMessage(buf, DeviceJoin.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceJoin>): Generator<DeviceJoinSecretHashFieldEvent | DeviceJoinNameFieldEvent> {
    return streamMessage(buf, DeviceJoin.codec(), opts)
  }
}

export interface DeviceNotice {
  verdict: number
  message: string
  clusterId: string
  hasQuorum: boolean
  isWitness: boolean
  name: string
  nodes: DeviceNode[]
}

export namespace DeviceNotice {
  let _codec: Codec<DeviceNotice>

  export const codec = (): Codec<DeviceNotice> => {
    if (_codec == null) {
      _codec = message<DeviceNotice>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.verdict != null && obj.verdict !== 0)) {
          w.uint32(8)
          w.uint32(obj.verdict)
        }

        if ((obj.message != null && obj.message !== '')) {
          w.uint32(18)
          w.string(obj.message)
        }

        if ((obj.clusterId != null && obj.clusterId !== '')) {
          w.uint32(26)
          w.string(obj.clusterId)
        }

        if ((obj.hasQuorum != null && obj.hasQuorum !== false)) {
          w.uint32(32)
          w.bool(obj.hasQuorum)
        }

        if ((obj.isWitness != null && obj.isWitness !== false)) {
          w.uint32(40)
          w.bool(obj.isWitness)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(50)
          w.string(obj.name)
        }

        if (obj.nodes != null && obj.nodes.length > 0) {
          for (const value of obj.nodes) {
            w.uint32(58)
            DeviceNode.codec().encode(value, w)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          verdict: 0,
          message: '',
          clusterId: '',
          hasQuorum: false,
          isWitness: false,
          name: '',
          nodes: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.verdict = reader.uint32()
              break
            }
            case 2: {
              obj.message = reader.string()
              break
            }
            case 3: {
              obj.clusterId = reader.string()
              break
            }
            case 4: {
              obj.hasQuorum = reader.bool()
              break
            }
            case 5: {
              obj.isWitness = reader.bool()
              break
            }
            case 6: {
              obj.name = reader.string()
              break
            }
            case 7: {
              if (opts.limits?.nodes != null && obj.nodes.length === opts.limits.nodes) {
                throw new MaxLengthError('Decode error - repeated field "nodes" had too many elements')
              }

              obj.nodes.push(DeviceNode.codec().decode(reader, reader.uint32(), {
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
              yield {
                field: `${prefix}.verdict`,
                value: reader.uint32()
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
                field: `${prefix}.clusterId`,
                value: reader.string()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.hasQuorum`,
                value: reader.bool()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.isWitness`,
                value: reader.bool()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 7: {
              if (opts.limits?.nodes != null && obj.nodes === opts.limits.nodes) {
                throw new MaxLengthError('Streaming decode error - repeated field "nodes" had too many elements')
              }

              for (const evt of DeviceNode.codec().stream(reader, reader.uint32(), `${prefix}.nodes[]`, {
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

  export interface DeviceNoticeVerdictFieldEvent {
    field: '$.verdict'
    value: number
  }

  export interface DeviceNoticeMessageFieldEvent {
    field: '$.message'
    value: string
  }

  export interface DeviceNoticeClusterIdFieldEvent {
    field: '$.clusterId'
    value: string
  }

  export interface DeviceNoticeHasQuorumFieldEvent {
    field: '$.hasQuorum'
    value: boolean
  }

  export interface DeviceNoticeIsWitnessFieldEvent {
    field: '$.isWitness'
    value: boolean
  }

  export interface DeviceNoticeNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface DeviceNoticeNodesPeerIdFieldEvent {
    field: '$.nodes[].peerId'
    value: string
    index: number
  }

  export interface DeviceNoticeNodesNameFieldEvent {
    field: '$.nodes[].name'
    value: string
    index: number
  }

  export interface DeviceNoticeNodesAddrsFieldEvent {
    field: '$.nodes[].addrs[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<DeviceNotice>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DeviceNotice.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceNotice>): DeviceNotice {
    return decodeMessage(buf, DeviceNotice.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceNotice>): Generator<DeviceNoticeVerdictFieldEvent | DeviceNoticeMessageFieldEvent | DeviceNoticeClusterIdFieldEvent | DeviceNoticeHasQuorumFieldEvent | DeviceNoticeIsWitnessFieldEvent | DeviceNoticeNameFieldEvent | DeviceNoticeNodesPeerIdFieldEvent | DeviceNoticeNodesNameFieldEvent | DeviceNoticeNodesAddrsFieldEvent> {
    return streamMessage(buf, DeviceNotice.codec(), opts)
  }
}

export interface DeviceNode {
  peerId: string
  name: string
  addrs: string[]
}

export namespace DeviceNode {
  let _codec: Codec<DeviceNode>

  export const codec = (): Codec<DeviceNode> => {
    if (_codec == null) {
      _codec = message<DeviceNode>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.peerId != null && obj.peerId !== '')) {
          w.uint32(10)
          w.string(obj.peerId)
        }

        if ((obj.name != null && obj.name !== '')) {
          w.uint32(18)
          w.string(obj.name)
        }

        if (obj.addrs != null && obj.addrs.length > 0) {
          for (const value of obj.addrs) {
            w.uint32(26)
            w.string(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          peerId: '',
          name: '',
          addrs: []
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
              obj.name = reader.string()
              break
            }
            case 3: {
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
                field: `${prefix}.peerId`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.name`,
                value: reader.string()
              }
              break
            }
            case 3: {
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

  export interface DeviceNodePeerIdFieldEvent {
    field: '$.peerId'
    value: string
  }

  export interface DeviceNodeNameFieldEvent {
    field: '$.name'
    value: string
  }

  export interface DeviceNodeAddrsFieldEvent {
    field: '$.addrs[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<DeviceNode>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DeviceNode.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceNode>): DeviceNode {
    return decodeMessage(buf, DeviceNode.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceNode>): Generator<DeviceNodePeerIdFieldEvent | DeviceNodeNameFieldEvent | DeviceNodeAddrsFieldEvent> {
    return streamMessage(buf, DeviceNode.codec(), opts)
  }
}

export interface ContactsRequest {
  ids: string[]
}

export namespace ContactsRequest {
  let _codec: Codec<ContactsRequest>

  export const codec = (): Codec<ContactsRequest> => {
    if (_codec == null) {
      _codec = message<ContactsRequest>((obj, w, opts = {}) => {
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

  export interface ContactsRequestIdsFieldEvent {
    field: '$.ids[]'
    index: number
    value: string
  }

  export function encode (obj: Partial<ContactsRequest>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ContactsRequest.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ContactsRequest>): ContactsRequest {
    return decodeMessage(buf, ContactsRequest.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ContactsRequest>): Generator<ContactsRequestIdsFieldEvent> {
    return streamMessage(buf, ContactsRequest.codec(), opts)
  }
}

export interface ContactsReply {
  contacts: DeviceContact[]
  answered: number
}

export namespace ContactsReply {
  let _codec: Codec<ContactsReply>

  export const codec = (): Codec<ContactsReply> => {
    if (_codec == null) {
      _codec = message<ContactsReply>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.contacts != null && obj.contacts.length > 0) {
          for (const value of obj.contacts) {
            w.uint32(10)
            DeviceContact.codec().encode(value, w)
          }
        }

        if ((obj.answered != null && obj.answered !== 0)) {
          w.uint32(16)
          w.uint32(obj.answered)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          contacts: [],
          answered: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.contacts != null && obj.contacts.length === opts.limits.contacts) {
                throw new MaxLengthError('Decode error - repeated field "contacts" had too many elements')
              }

              obj.contacts.push(DeviceContact.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.contacts$
              }))
              break
            }
            case 2: {
              obj.answered = reader.uint32()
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
          contacts: 0
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              if (opts.limits?.contacts != null && obj.contacts === opts.limits.contacts) {
                throw new MaxLengthError('Streaming decode error - repeated field "contacts" had too many elements')
              }

              for (const evt of DeviceContact.codec().stream(reader, reader.uint32(), `${prefix}.contacts[]`, {
                limits: opts.limits?.contacts$
              })) {
                yield {
                  ...evt,
                  index: obj.contacts
                }
              }

              obj.contacts++

              break
            }
            case 2: {
              yield {
                field: `${prefix}.answered`,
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

  export interface ContactsReplyContactsIdFieldEvent {
    field: '$.contacts[].id'
    value: string
    index: number
  }

  export interface ContactsReplyContactsContactAtMsFieldEvent {
    field: '$.contacts[].contactAtMs'
    value: number
    index: number
  }

  export interface ContactsReplyContactsReportAtMsFieldEvent {
    field: '$.contacts[].reportAtMs'
    value: number
    index: number
  }

  export interface ContactsReplyContactsIsOnlineFieldEvent {
    field: '$.contacts[].isOnline'
    value: boolean
    index: number
  }

  export interface ContactsReplyContactsPairsPathFieldEvent {
    field: '$.contacts[].pairs[].path'
    value: string
    index: number
  }

  export interface ContactsReplyContactsPairsStateFieldEvent {
    field: '$.contacts[].pairs[].state'
    value: string
    index: number
  }

  export interface ContactsReplyContactsPairsFilesFieldEvent {
    field: '$.contacts[].pairs[].files'
    value: number
    index: number
  }

  export interface ContactsReplyContactsPairsPendingFieldEvent {
    field: '$.contacts[].pairs[].pending'
    value: number
    index: number
  }

  export interface ContactsReplyContactsPairsConflictsFieldEvent {
    field: '$.contacts[].pairs[].conflicts'
    value: number
    index: number
  }

  export interface ContactsReplyContactsPairsProblemsFieldEvent {
    field: '$.contacts[].pairs[].problems'
    value: number
    index: number
  }

  export interface ContactsReplyContactsPairsMessageFieldEvent {
    field: '$.contacts[].pairs[].message'
    value: string
    index: number
  }

  export interface ContactsReplyAnsweredFieldEvent {
    field: '$.answered'
    value: number
  }

  export function encode (obj: Partial<ContactsReply>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ContactsReply.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ContactsReply>): ContactsReply {
    return decodeMessage(buf, ContactsReply.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ContactsReply>): Generator<ContactsReplyContactsIdFieldEvent | ContactsReplyContactsContactAtMsFieldEvent | ContactsReplyContactsReportAtMsFieldEvent | ContactsReplyContactsIsOnlineFieldEvent | ContactsReplyContactsPairsPathFieldEvent | ContactsReplyContactsPairsStateFieldEvent | ContactsReplyContactsPairsFilesFieldEvent | ContactsReplyContactsPairsPendingFieldEvent | ContactsReplyContactsPairsConflictsFieldEvent | ContactsReplyContactsPairsProblemsFieldEvent | ContactsReplyContactsPairsMessageFieldEvent | ContactsReplyAnsweredFieldEvent> {
    return streamMessage(buf, ContactsReply.codec(), opts)
  }
}

export interface DeviceContact {
  id: string
  contactAtMs: number
  reportAtMs: number
  isOnline: boolean
  pairs: ReportedPair[]
}

export namespace DeviceContact {
  let _codec: Codec<DeviceContact>

  export const codec = (): Codec<DeviceContact> => {
    if (_codec == null) {
      _codec = message<DeviceContact>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id !== '')) {
          w.uint32(10)
          w.string(obj.id)
        }

        if ((obj.contactAtMs != null && obj.contactAtMs !== 0)) {
          w.uint32(16)
          w.uint64Number(obj.contactAtMs)
        }

        if ((obj.reportAtMs != null && obj.reportAtMs !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.reportAtMs)
        }

        if ((obj.isOnline != null && obj.isOnline !== false)) {
          w.uint32(32)
          w.bool(obj.isOnline)
        }

        if (obj.pairs != null && obj.pairs.length > 0) {
          for (const value of obj.pairs) {
            w.uint32(42)
            ReportedPair.codec().encode(value, w)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: '',
          contactAtMs: 0,
          reportAtMs: 0,
          isOnline: false,
          pairs: []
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
              obj.contactAtMs = reader.uint64Number()
              break
            }
            case 3: {
              obj.reportAtMs = reader.uint64Number()
              break
            }
            case 4: {
              obj.isOnline = reader.bool()
              break
            }
            case 5: {
              if (opts.limits?.pairs != null && obj.pairs.length === opts.limits.pairs) {
                throw new MaxLengthError('Decode error - repeated field "pairs" had too many elements')
              }

              obj.pairs.push(ReportedPair.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.pairs$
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
          pairs: 0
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
                field: `${prefix}.contactAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.reportAtMs`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.isOnline`,
                value: reader.bool()
              }
              break
            }
            case 5: {
              if (opts.limits?.pairs != null && obj.pairs === opts.limits.pairs) {
                throw new MaxLengthError('Streaming decode error - repeated field "pairs" had too many elements')
              }

              for (const evt of ReportedPair.codec().stream(reader, reader.uint32(), `${prefix}.pairs[]`, {
                limits: opts.limits?.pairs$
              })) {
                yield {
                  ...evt,
                  index: obj.pairs
                }
              }

              obj.pairs++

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

  export interface DeviceContactIdFieldEvent {
    field: '$.id'
    value: string
  }

  export interface DeviceContactContactAtMsFieldEvent {
    field: '$.contactAtMs'
    value: number
  }

  export interface DeviceContactReportAtMsFieldEvent {
    field: '$.reportAtMs'
    value: number
  }

  export interface DeviceContactIsOnlineFieldEvent {
    field: '$.isOnline'
    value: boolean
  }

  export interface DeviceContactPairsPathFieldEvent {
    field: '$.pairs[].path'
    value: string
    index: number
  }

  export interface DeviceContactPairsStateFieldEvent {
    field: '$.pairs[].state'
    value: string
    index: number
  }

  export interface DeviceContactPairsFilesFieldEvent {
    field: '$.pairs[].files'
    value: number
    index: number
  }

  export interface DeviceContactPairsPendingFieldEvent {
    field: '$.pairs[].pending'
    value: number
    index: number
  }

  export interface DeviceContactPairsConflictsFieldEvent {
    field: '$.pairs[].conflicts'
    value: number
    index: number
  }

  export interface DeviceContactPairsProblemsFieldEvent {
    field: '$.pairs[].problems'
    value: number
    index: number
  }

  export interface DeviceContactPairsMessageFieldEvent {
    field: '$.pairs[].message'
    value: string
    index: number
  }

  export function encode (obj: Partial<DeviceContact>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, DeviceContact.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceContact>): DeviceContact {
    return decodeMessage(buf, DeviceContact.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<DeviceContact>): Generator<DeviceContactIdFieldEvent | DeviceContactContactAtMsFieldEvent | DeviceContactReportAtMsFieldEvent | DeviceContactIsOnlineFieldEvent | DeviceContactPairsPathFieldEvent | DeviceContactPairsStateFieldEvent | DeviceContactPairsFilesFieldEvent | DeviceContactPairsPendingFieldEvent | DeviceContactPairsConflictsFieldEvent | DeviceContactPairsProblemsFieldEvent | DeviceContactPairsMessageFieldEvent> {
    return streamMessage(buf, DeviceContact.codec(), opts)
  }
}

export interface ReportedPair {
  path: string
  state: string
  files: number
  pending: number
  conflicts: number
  problems: number
  message: string
}

export namespace ReportedPair {
  let _codec: Codec<ReportedPair>

  export const codec = (): Codec<ReportedPair> => {
    if (_codec == null) {
      _codec = message<ReportedPair>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.path != null && obj.path !== '')) {
          w.uint32(10)
          w.string(obj.path)
        }

        if ((obj.state != null && obj.state !== '')) {
          w.uint32(18)
          w.string(obj.state)
        }

        if ((obj.files != null && obj.files !== 0)) {
          w.uint32(24)
          w.uint64Number(obj.files)
        }

        if ((obj.pending != null && obj.pending !== 0)) {
          w.uint32(32)
          w.uint64Number(obj.pending)
        }

        if ((obj.conflicts != null && obj.conflicts !== 0)) {
          w.uint32(40)
          w.uint64Number(obj.conflicts)
        }

        if ((obj.problems != null && obj.problems !== 0)) {
          w.uint32(48)
          w.uint64Number(obj.problems)
        }

        if ((obj.message != null && obj.message !== '')) {
          w.uint32(58)
          w.string(obj.message)
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          path: '',
          state: '',
          files: 0,
          pending: 0,
          conflicts: 0,
          problems: 0,
          message: ''
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.path = reader.string()
              break
            }
            case 2: {
              obj.state = reader.string()
              break
            }
            case 3: {
              obj.files = reader.uint64Number()
              break
            }
            case 4: {
              obj.pending = reader.uint64Number()
              break
            }
            case 5: {
              obj.conflicts = reader.uint64Number()
              break
            }
            case 6: {
              obj.problems = reader.uint64Number()
              break
            }
            case 7: {
              obj.message = reader.string()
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
                field: `${prefix}.path`,
                value: reader.string()
              }
              break
            }
            case 2: {
              yield {
                field: `${prefix}.state`,
                value: reader.string()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.files`,
                value: reader.uint64Number()
              }
              break
            }
            case 4: {
              yield {
                field: `${prefix}.pending`,
                value: reader.uint64Number()
              }
              break
            }
            case 5: {
              yield {
                field: `${prefix}.conflicts`,
                value: reader.uint64Number()
              }
              break
            }
            case 6: {
              yield {
                field: `${prefix}.problems`,
                value: reader.uint64Number()
              }
              break
            }
            case 7: {
              yield {
                field: `${prefix}.message`,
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

  export interface ReportedPairPathFieldEvent {
    field: '$.path'
    value: string
  }

  export interface ReportedPairStateFieldEvent {
    field: '$.state'
    value: string
  }

  export interface ReportedPairFilesFieldEvent {
    field: '$.files'
    value: number
  }

  export interface ReportedPairPendingFieldEvent {
    field: '$.pending'
    value: number
  }

  export interface ReportedPairConflictsFieldEvent {
    field: '$.conflicts'
    value: number
  }

  export interface ReportedPairProblemsFieldEvent {
    field: '$.problems'
    value: number
  }

  export interface ReportedPairMessageFieldEvent {
    field: '$.message'
    value: string
  }

  export function encode (obj: Partial<ReportedPair>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, ReportedPair.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReportedPair>): ReportedPair {
    return decodeMessage(buf, ReportedPair.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<ReportedPair>): Generator<ReportedPairPathFieldEvent | ReportedPairStateFieldEvent | ReportedPairFilesFieldEvent | ReportedPairPendingFieldEvent | ReportedPairConflictsFieldEvent | ReportedPairProblemsFieldEvent | ReportedPairMessageFieldEvent> {
    return streamMessage(buf, ReportedPair.codec(), opts)
  }
}
