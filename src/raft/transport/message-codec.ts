/** Converts between the messages of `protos/dps/raft/v1/raft.proto` and the types of the core. */
import { DpsError, isErrorCode } from '../../base/index.js'
import {
  RaftFrame,
  RaftSnapshotBegin,
  RaftSnapshotBeginReply,
  RaftSnapshotFinish,
  RaftSnapshotPiece,
  type RaftHello as WireHello,
  RaftMessage as WireMessage,
} from '../../wire/raft/raft.js'
import type { NodeId } from '../core/configuration.js'
import type { EntryId, Message, MessageBody } from '../core/types.js'
import {
  CONFIGURATION_MEMBERS_MAX,
  configurationFrom,
  decodeAs,
  decodeEntries,
  encodeEntries,
  invalid,
  nodeIdFrom,
} from '../log/entry-codec.js'
import { peerOf } from './node-id.js'
import type { SnapshotMessage } from './transport.js'

const FRAME_KIND = { hello: 1, message: 2, refusal: 3, ping: 4, pong: 5 } as const

const MESSAGE_TYPE = {
  vote: 1,
  voteReply: 2,
  append: 3,
  appendReply: 4,
  heartbeat: 5,
  heartbeatReply: 6,
  snapshot: 7,
  timeoutNow: 8,
  transfer: 9,
  readIndex: 10,
  readIndexReply: 11,
  termNotice: 12,
} as const

/** A message with the default value in every field. */
const BLANK: Readonly<WireMessage> = WireMessage.decode(new Uint8Array(0))

/** Longest context of a read. The runner's contexts are much shorter. */
const CONTEXT_CHARS_MAX = 256
const CLUSTER_ID_CHARS_MAX = 128
const REFUSAL_CHARS_MAX = 512

/**
 * The first frame of a stream. It names the cluster, the sender and the receiver of all messages on
 * it.
 */
export interface Hello {
  clusterId: string
  from: NodeId
  to: NodeId
  /** A random number for each start of the sender. */
  instance?: number
}

/** The header of a frame. The entries of an append are in the frame's body. */
export type Frame =
  | { kind: 'hello'; hello: Hello }
  | { kind: 'message'; message: WireMessage }
  | { kind: 'refusal'; error: DpsError }
  | { kind: 'ping'; number: number }
  /**
   * `clockMs`: the other member's wall clock; undefined from early versions, which didn't send it.
   * `cloned`: the other member sees two running nodes with this node's id.
   */
  | { kind: 'pong'; number: number; clockMs: number | undefined; cloned?: true }

export function encodeHello(hello: Hello): Uint8Array {
  return RaftFrame.encode({ kind: FRAME_KIND.hello, hello, number: 0 })
}

export function encodeRefusal({ code, message }: DpsError): Uint8Array {
  const refusal = { code, message: message.slice(0, REFUSAL_CHARS_MAX) }
  return RaftFrame.encode({ kind: FRAME_KIND.refusal, refusal, number: 0 })
}

export function encodePing(number: number): Uint8Array {
  return RaftFrame.encode({ kind: FRAME_KIND.ping, number })
}

export function encodePong(number: number, clockMs: number, cloned = false): Uint8Array {
  const pong = { kind: FRAME_KIND.pong, number, clockMs: Math.max(0, clockMs) }
  return RaftFrame.encode(cloned ? { ...pong, cloned } : pong)
}

/** Encodes a message without its sender and receiver, which the stream's hello names. */
export function encodeMessage(message: Message): { header: Uint8Array; body?: Uint8Array } {
  const header = RaftFrame.encode({ kind: FRAME_KIND.message, message: wireOf(message) })
  if (message.type !== 'append' || message.entries.length === 0) return { header }
  return { header, body: encodeEntries(message.entries) }
}

/** The fields in which a heartbeat or its reply names an entry. */
function fieldsOfHeld(held: EntryId | undefined): Partial<WireMessage> | undefined {
  return held && { prevIndex: held.index, logTerm: held.term, checksum: held.checksum }
}

function wireOf(message: Message): WireMessage {
  const { type, term } = message
  const wire: WireMessage = { ...BLANK, type: MESSAGE_TYPE[type], term }
  switch (message.type) {
    case 'vote':
      wire.pre = message.pre
      wire.transfer = message.transfer
      wire.index = message.lastIndex
      wire.logTerm = message.lastTerm
      wire.commit = message.commit
      wire.commitTerm = message.commitTerm
      break
    case 'voteReply':
      wire.pre = message.pre
      wire.granted = message.granted && message.compared
      wire.uncompared = message.granted && !message.compared
      if (!message.granted) {
        wire.commit = message.commit
        wire.logTerm = message.commitTerm
      }
      break
    case 'append':
      wire.prevIndex = message.prevIndex
      wire.logTerm = message.prevTerm
      wire.checksum = message.prevChecksum ?? 0
      wire.commit = message.commit
      break
    case 'appendReply':
      wire.index = message.index
      wire.rejected = message.rejected
      if (message.rejected) {
        wire.hintIndex = message.hintIndex
        wire.hintTerm = message.hintTerm
        wire.lost = message.lost
      }
      break
    case 'heartbeat':
      wire.commit = message.commit
      wire.round = message.round
      Object.assign(wire, fieldsOfHeld(message.held))
      break
    case 'heartbeatReply':
      wire.round = message.round
      wire.rejected = message.conflict === true
      Object.assign(wire, fieldsOfHeld(message.held))
      break
    case 'snapshot': {
      const { index, term: of, configuration } = message.snapshot
      const { voters, learners } = configuration
      wire.snapshot = {
        index,
        term: of,
        configuration: { voters: [...voters], learners: [...learners] },
      }
      break
    }
    case 'transfer':
      wire.target = message.target
      break
    case 'readIndex':
      wire.context = message.context
      wire.heal = message.heal
      break
    case 'readIndexReply':
      wire.context = message.context
      wire.heal = message.heal
      wire.index = message.index
      break
  }
  return wire
}

const MESSAGE_LIMITS = {
  snapshot: {
    configuration: { voters: CONFIGURATION_MEMBERS_MAX, learners: CONFIGURATION_MEMBERS_MAX },
  },
}

/** @throws INVALID_ARGUMENT for anything that isn't a frame of this protocol */
export function decodeFrame(bytes: Uint8Array): Frame {
  const wire = decodeAs('frame', () =>
    RaftFrame.decode(bytes, { limits: { message: MESSAGE_LIMITS } }),
  )
  switch (wire.kind) {
    case FRAME_KIND.message:
      if (wire.message === undefined) throw invalid('a message frame without a message')
      return { kind: 'message', message: wire.message }
    case FRAME_KIND.ping:
      return { kind: 'ping', number: wire.number }
    case FRAME_KIND.pong:
      return {
        kind: 'pong',
        number: wire.number,
        clockMs: wire.clockMs,
        ...(wire.cloned && { cloned: true }),
      }
    case FRAME_KIND.hello:
      return { kind: 'hello', hello: helloFrom(wire.hello) }
    case FRAME_KIND.refusal: {
      const code = wire.refusal?.code
      const text = (wire.refusal?.message ?? '').slice(0, REFUSAL_CHARS_MAX).replace(/\p{C}/gu, ' ')
      const error = new DpsError(isErrorCode(code) ? code : 'INTERNAL', text)
      return { kind: 'refusal', error }
    }
    default:
      throw invalid(`unknown kind of frame: ${wire.kind}`)
  }
}

function helloFrom(wire: WireHello | undefined): Hello {
  const clusterId = wire?.clusterId ?? ''
  if (clusterId.length < 1 || clusterId.length > CLUSTER_ID_CHARS_MAX)
    throw invalid('the cluster id is missing or too long')
  const hello = { clusterId, from: nodeIdFrom(wire?.from ?? ''), to: nodeIdFrom(wire?.to ?? '') }
  return wire?.instance === undefined ? hello : { ...hello, instance: wire.instance }
}

/**
 * @param body the encoded entries of an append. The decoded commands are views on it
 * @throws INVALID_ARGUMENT for a message that no member would send
 */
export function messageFrom(wire: WireMessage, body: Uint8Array, { from, to }: Hello): Message {
  const numbers = [wire.term, wire.index, wire.logTerm, wire.prevIndex, wire.commit, wire.round]
  for (const number of [...numbers, wire.commitTerm, wire.hintIndex, wire.hintTerm]) {
    if (!Number.isSafeInteger(number) || number < 0)
      throw invalid(`a number out of range: ${number}`)
  }
  if (body.byteLength > 0 && wire.type !== MESSAGE_TYPE.append)
    throw invalid('only appends may have a body')
  return { from, to, term: wire.term, ...bodyFrom(wire, body) }
}

function bodyFrom(wire: WireMessage, body: Uint8Array): MessageBody {
  switch (wire.type) {
    case MESSAGE_TYPE.vote: {
      const { pre, transfer, index: lastIndex, logTerm: lastTerm, commit, commitTerm } = wire
      return { type: 'vote', pre, transfer, lastIndex, lastTerm, commit, commitTerm }
    }
    case MESSAGE_TYPE.voteReply:
      return voteReplyFrom(wire)
    case MESSAGE_TYPE.append: {
      const { prevIndex, logTerm: prevTerm, commit } = wire
      const entries = decodeEntries(body, prevIndex + 1, prevTerm)
      if ((entries.at(-1)?.term ?? 0) > wire.term)
        throw invalid('an entry has a later term than its message')
      for (const entry of entries) if (entry.kind === 'config') checkMemberId(entry.change.id)
      const checked = wire.checksum !== 0 && { prevChecksum: wire.checksum }
      return { type: 'append', prevIndex, prevTerm, ...checked, entries, commit }
    }
    case MESSAGE_TYPE.appendReply: {
      const { rejected, index, hintIndex, hintTerm, lost } = wire
      if (!rejected) return { type: 'appendReply', rejected, index }
      return { type: 'appendReply', rejected, index, hintIndex, hintTerm, lost }
    }
    case MESSAGE_TYPE.heartbeat:
      return { type: 'heartbeat', commit: wire.commit, round: wire.round, ...heldFrom(wire) }
    case MESSAGE_TYPE.heartbeatReply: {
      const refused = wire.rejected && { conflict: true as const }
      return { type: 'heartbeatReply', round: wire.round, ...heldFrom(wire), ...refused }
    }
    case MESSAGE_TYPE.snapshot:
      return { type: 'snapshot', snapshot: snapshotFrom(wire) }
    case MESSAGE_TYPE.timeoutNow:
      return { type: 'timeoutNow' }
    case MESSAGE_TYPE.transfer:
      return { type: 'transfer', target: nodeIdFrom(wire.target) }
    case MESSAGE_TYPE.readIndex:
      return { type: 'readIndex', context: contextFrom(wire), heal: wire.heal }
    case MESSAGE_TYPE.readIndexReply: {
      const { heal, index } = wire
      return { type: 'readIndexReply', context: contextFrom(wire), heal, index }
    }
    case MESSAGE_TYPE.termNotice:
      return { type: 'termNotice' }
    default:
      throw invalid(`unknown type of message: ${wire.type}`)
  }
}

function heldFrom({ prevIndex, logTerm, checksum }: WireMessage): { held: EntryId } | undefined {
  return prevIndex === 0 ? undefined : { held: { index: prevIndex, term: logTerm, checksum } }
}

/** A member's id must name a peer, because the transport connects to it. @throws INVALID_ARGUMENT */
function checkMemberId(id: NodeId): void {
  peerOf(id)
}

function voteReplyFrom(wire: WireMessage): MessageBody {
  const { pre, granted, uncompared, commit, logTerm: commitTerm } = wire
  if (granted || uncompared) {
    return { type: 'voteReply', pre, granted: true, compared: !uncompared }
  }
  return { type: 'voteReply', pre, granted, commit, commitTerm }
}

function contextFrom({ context }: WireMessage): string {
  if (context.length < 1 || context.length > CONTEXT_CHARS_MAX) {
    throw invalid(`invalid read context of ${context.length} characters`)
  }
  return context
}

function snapshotFrom({ snapshot, term: of }: WireMessage) {
  if (snapshot?.configuration === undefined) throw invalid('a snapshot without a configuration')
  const { index, term } = snapshot
  if (!Number.isSafeInteger(index) || index < 1 || !Number.isSafeInteger(term) || term < 1) {
    throw invalid(`invalid snapshot index ${index} or term ${term}`)
  }
  if (term > of) throw invalid('a snapshot has a later term than its message')
  const configuration = configurationFrom(snapshot.configuration)
  for (const id of [...configuration.voters, ...configuration.learners]) checkMemberId(id)
  return { index, term, configuration }
}

export function encodeBegin(clusterId: string, message: SnapshotMessage): Uint8Array {
  const { from, to } = message
  return RaftSnapshotBegin.encode({ hello: { clusterId, from, to }, message: wireOf(message) })
}

/** @throws INVALID_ARGUMENT */
export function decodeBegin(bytes: Uint8Array): { hello: Hello; message: SnapshotMessage } {
  const wire = decodeAs('start of a snapshot transfer', () =>
    RaftSnapshotBegin.decode(bytes, { limits: { message: MESSAGE_LIMITS } }),
  )
  const hello = helloFrom(wire.hello)
  if (wire.message === undefined)
    throw invalid('the start of a snapshot transfer without a message')
  const message = messageFrom(wire.message, new Uint8Array(0), hello)
  if (message.type !== 'snapshot')
    throw invalid(`a snapshot transfer starts with a message of type ${message.type}`)
  return { hello, message }
}

/** `transfer` 0: the receiver doesn't need the snapshot. */
export interface Begun {
  transfer: number
  received: number
}

export function encodeBegun(reply: Begun): Uint8Array {
  return RaftSnapshotBeginReply.encode(reply)
}

export function decodeBegun(bytes: Uint8Array): Begun {
  const { transfer, received } = decodeAs('reply', () => RaftSnapshotBeginReply.decode(bytes))
  return { transfer, received }
}

export interface PieceHeader {
  transfer: number
  number: number
  crc32c: number
}

export function encodePieceHeader(piece: PieceHeader): Uint8Array {
  return RaftSnapshotPiece.encode(piece)
}

export function decodePieceHeader(bytes: Uint8Array): PieceHeader {
  const { transfer, number, crc32c } = decodeAs('piece', () => RaftSnapshotPiece.decode(bytes))
  return { transfer, number, crc32c }
}

export interface Finish {
  transfer: number
  /** Number of pieces of the whole state. */
  pieces: number
}

export function encodeFinish(finish: Finish): Uint8Array {
  return RaftSnapshotFinish.encode(finish)
}

export function decodeFinish(bytes: Uint8Array): Finish {
  const { transfer, pieces } = decodeAs('finish', () => RaftSnapshotFinish.decode(bytes))
  return { transfer, pieces }
}
