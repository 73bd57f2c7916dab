import { decodeMessage, encodeMessage, MaxLengthError, message, streamMessage } from 'protons-runtime'
import { alloc as uint8ArrayAlloc } from 'uint8arrays/alloc'
import type { Codec, DecodeOptions } from 'protons-runtime'
import type { Uint8ArrayList } from 'uint8arraylist'

export interface AutoNatMessage {
  type?: number
  dial?: AutoNatDial
  response?: AutoNatResponse
}

export namespace AutoNatMessage {
  let _codec: Codec<AutoNatMessage>

  export const codec = (): Codec<AutoNatMessage> => {
    if (_codec == null) {
      _codec = message<AutoNatMessage>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.type != null) {
          w.uint32(8)
          w.uint32(obj.type)
        }

        if (obj.dial != null) {
          w.uint32(18)
          AutoNatDial.codec().encode(obj.dial, w)
        }

        if (obj.response != null) {
          w.uint32(26)
          AutoNatResponse.codec().encode(obj.response, w)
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
              obj.type = reader.uint32()
              break
            }
            case 2: {
              obj.dial = AutoNatDial.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.dial
              })
              break
            }
            case 3: {
              obj.response = AutoNatResponse.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.response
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
                field: `${prefix}.type`,
                value: reader.uint32()
              }
              break
            }
            case 2: {
              yield * AutoNatDial.codec().stream(reader, reader.uint32(), `${prefix}.dial`, {
                limits: opts.limits?.dial
              })

              break
            }
            case 3: {
              yield * AutoNatResponse.codec().stream(reader, reader.uint32(), `${prefix}.response`, {
                limits: opts.limits?.response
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

  export interface AutoNatMessageTypeFieldEvent {
    field: '$.type'
    value: number
  }

  export interface AutoNatMessageDialPeerIdFieldEvent {
    field: '$.dial.peer.id'
    value: Uint8Array<ArrayBuffer>
  }

  export interface AutoNatMessageDialPeerAddrsFieldEvent {
    field: '$.dial.peer.addrs[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export interface AutoNatMessageResponseStatusFieldEvent {
    field: '$.response.status'
    value: number
  }

  export interface AutoNatMessageResponseAddrFieldEvent {
    field: '$.response.addr'
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<AutoNatMessage>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, AutoNatMessage.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatMessage>): AutoNatMessage {
    return decodeMessage(buf, AutoNatMessage.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatMessage>): Generator<AutoNatMessageTypeFieldEvent | AutoNatMessageDialPeerIdFieldEvent | AutoNatMessageDialPeerAddrsFieldEvent | AutoNatMessageResponseStatusFieldEvent | AutoNatMessageResponseAddrFieldEvent> {
    return streamMessage(buf, AutoNatMessage.codec(), opts)
  }
}

export interface AutoNatDial {
  peer?: AutoNatPeer
}

export namespace AutoNatDial {
  let _codec: Codec<AutoNatDial>

  export const codec = (): Codec<AutoNatDial> => {
    if (_codec == null) {
      _codec = message<AutoNatDial>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.peer != null) {
          w.uint32(10)
          AutoNatPeer.codec().encode(obj.peer, w)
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
              obj.peer = AutoNatPeer.codec().decode(reader, reader.uint32(), {
                limits: opts.limits?.peer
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
              yield * AutoNatPeer.codec().stream(reader, reader.uint32(), `${prefix}.peer`, {
                limits: opts.limits?.peer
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

  export interface AutoNatDialPeerIdFieldEvent {
    field: '$.peer.id'
    value: Uint8Array<ArrayBuffer>
  }

  export interface AutoNatDialPeerAddrsFieldEvent {
    field: '$.peer.addrs[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<AutoNatDial>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, AutoNatDial.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatDial>): AutoNatDial {
    return decodeMessage(buf, AutoNatDial.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatDial>): Generator<AutoNatDialPeerIdFieldEvent | AutoNatDialPeerAddrsFieldEvent> {
    return streamMessage(buf, AutoNatDial.codec(), opts)
  }
}

export interface AutoNatPeer {
  id: Uint8Array<ArrayBuffer>
  addrs: Uint8Array<ArrayBuffer>[]
}

export namespace AutoNatPeer {
  let _codec: Codec<AutoNatPeer>

  export const codec = (): Codec<AutoNatPeer> => {
    if (_codec == null) {
      _codec = message<AutoNatPeer>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if ((obj.id != null && obj.id.byteLength > 0)) {
          w.uint32(10)
          w.bytes(obj.id)
        }

        if (obj.addrs != null && obj.addrs.length > 0) {
          for (const value of obj.addrs) {
            w.uint32(18)
            w.bytes(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          id: uint8ArrayAlloc(0),
          addrs: []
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
              if (opts.limits?.addrs != null && obj.addrs.length === opts.limits.addrs) {
                throw new MaxLengthError('Decode error - repeated field "addrs" had too many elements')
              }

              obj.addrs.push(reader.bytes())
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
                field: `${prefix}.id`,
                value: reader.bytes()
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
                value: reader.bytes()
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

  export interface AutoNatPeerIdFieldEvent {
    field: '$.id'
    value: Uint8Array<ArrayBuffer>
  }

  export interface AutoNatPeerAddrsFieldEvent {
    field: '$.addrs[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<AutoNatPeer>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, AutoNatPeer.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatPeer>): AutoNatPeer {
    return decodeMessage(buf, AutoNatPeer.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatPeer>): Generator<AutoNatPeerIdFieldEvent | AutoNatPeerAddrsFieldEvent> {
    return streamMessage(buf, AutoNatPeer.codec(), opts)
  }
}

export interface AutoNatResponse {
  status?: number
  addr?: Uint8Array<ArrayBuffer>
}

export namespace AutoNatResponse {
  let _codec: Codec<AutoNatResponse>

  export const codec = (): Codec<AutoNatResponse> => {
    if (_codec == null) {
      _codec = message<AutoNatResponse>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.status != null) {
          w.uint32(8)
          w.uint32(obj.status)
        }

        if (obj.addr != null) {
          w.uint32(26)
          w.bytes(obj.addr)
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
              obj.status = reader.uint32()
              break
            }
            case 3: {
              obj.addr = reader.bytes()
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
                field: `${prefix}.status`,
                value: reader.uint32()
              }
              break
            }
            case 3: {
              yield {
                field: `${prefix}.addr`,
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

  export interface AutoNatResponseStatusFieldEvent {
    field: '$.status'
    value: number
  }

  export interface AutoNatResponseAddrFieldEvent {
    field: '$.addr'
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<AutoNatResponse>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, AutoNatResponse.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatResponse>): AutoNatResponse {
    return decodeMessage(buf, AutoNatResponse.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<AutoNatResponse>): Generator<AutoNatResponseStatusFieldEvent | AutoNatResponseAddrFieldEvent> {
    return streamMessage(buf, AutoNatResponse.codec(), opts)
  }
}

export interface HolePunchMessage {
  type?: number
  addrs: Uint8Array<ArrayBuffer>[]
}

export namespace HolePunchMessage {
  let _codec: Codec<HolePunchMessage>

  export const codec = (): Codec<HolePunchMessage> => {
    if (_codec == null) {
      _codec = message<HolePunchMessage>((obj, w, opts = {}) => {
        if (opts.lengthDelimited !== false) {
          w.fork()
        }

        if (obj.type != null) {
          w.uint32(8)
          w.uint32(obj.type)
        }

        if (obj.addrs != null && obj.addrs.length > 0) {
          for (const value of obj.addrs) {
            w.uint32(18)
            w.bytes(value)
          }
        }

        if (opts.lengthDelimited !== false) {
          w.ldelim()
        }
      }, (reader, length, opts = {}) => {
        const obj: any = {
          addrs: []
        }

        const end = length == null ? reader.len : reader.pos + length

        while (reader.pos < end) {
          const tag = reader.uint32()

          switch (tag >>> 3) {
            case 1: {
              obj.type = reader.uint32()
              break
            }
            case 2: {
              if (opts.limits?.addrs != null && obj.addrs.length === opts.limits.addrs) {
                throw new MaxLengthError('Decode error - repeated field "addrs" had too many elements')
              }

              obj.addrs.push(reader.bytes())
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
                field: `${prefix}.type`,
                value: reader.uint32()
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
                value: reader.bytes()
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

  export interface HolePunchMessageTypeFieldEvent {
    field: '$.type'
    value: number
  }

  export interface HolePunchMessageAddrsFieldEvent {
    field: '$.addrs[]'
    index: number
    value: Uint8Array<ArrayBuffer>
  }

  export function encode (obj: Partial<HolePunchMessage>): Uint8Array<ArrayBuffer> {
    return encodeMessage(obj, HolePunchMessage.codec())
  }

  export function decode (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<HolePunchMessage>): HolePunchMessage {
    return decodeMessage(buf, HolePunchMessage.codec(), opts)
  }

  export function stream (buf: Uint8Array | Uint8ArrayList, opts?: DecodeOptions<HolePunchMessage>): Generator<HolePunchMessageTypeFieldEvent | HolePunchMessageAddrsFieldEvent> {
    return streamMessage(buf, HolePunchMessage.codec(), opts)
  }
}
