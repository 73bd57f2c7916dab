/**
 * Converts between the wire messages of `protos/dps/raft/v1/raft.proto` and the core's types.
 *
 * A Raft stream starts with a hello frame that identifies the cluster, the sender and the receiver,
 * so the message frames that follow omit them. All message types share one flat protobuf message,
 * in which the meaning of some fields depends on the type. The entries of an append are not part of
 * that message. They travel in the frame's body, in the same encoding as in the log
 * (`entry-codec.ts`), and decoded commands are views into the body rather than copies.
 *
 * The decoders are the boundary between the network and the core, which asserts its invariants and
 * would stop the replica on malformed input. They therefore check everything that can be checked in
 * a single message: numbers are non-negative safe integers, strings and member lists are bounded,
 * and no entry or snapshot has a later term than its message. Violations throw INVALID_ARGUMENT.
 * Checks that depend on the node's state are in `core/validation.ts`.
 *
 * This file also encodes the calls of a snapshot transfer (`snapshots.ts`).
 */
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

/** Maximum length of a read context, in characters. The runner's contexts are much shorter. */
const CONTEXT_CHARS_MAX = 256
const CLUSTER_ID_CHARS_MAX = 128
const REFUSAL_CHARS_MAX = 512

/**
 * The first frame of a stream. It identifies the cluster, the sender and the receiver of all
 * messages on that stream.
 */
export interface Hello {
  clusterId: string
  from: NodeId
  to: NodeId
  /** A random number that the sender picks on each start, used to detect cloned nodes. */
  instance?: number
}

/** The header of a frame. The entries of an append are in the frame's body. */
export type Frame =
  | { kind: 'hello'; hello: Hello }
  | { kind: 'message'; message: WireMessage }
  | { kind: 'refusal'; error: DpsError }
  | { kind: 'ping'; number: number }
  /**
   * The reply to a ping. `clockMs` is the other member's wall-clock time, or undefined for early
   * versions that didn't send it. `cloned` means that the other member sees two running nodes with
   * this node's ID.
   */
  | { kind: 'pong'; number: number; clockMs: number | undefined; cloned?: true }

/** Encodes the hello frame that opens a Raft stream. */
export function encodeHello(hello: Hello): Uint8Array {
  return RaftFrame.encode({ kind: FRAME_KIND.hello, hello, number: 0 })
}

/**
 * Encodes a frame that tells a peer why its stream was rejected. The error message is truncated to
 * 512 characters.
 */
export function encodeRefusal({ code, message }: DpsError): Uint8Array {
  const refusal = { code, message: message.slice(0, REFUSAL_CHARS_MAX) }
  return RaftFrame.encode({ kind: FRAME_KIND.refusal, refusal, number: 0 })
}

/** Encodes a ping frame. The peer echoes `number` in its pong. */
export function encodePing(number: number): Uint8Array {
  return RaftFrame.encode({ kind: FRAME_KIND.ping, number })
}

/**
 * Encodes the reply to ping `number`, with this node's wall-clock time and whether a clone of the
 * peer has been detected.
 */
export function encodePong(number: number, clockMs: number, cloned = false): Uint8Array {
  const pong = { kind: FRAME_KIND.pong, number, clockMs: Math.max(0, clockMs) }
  return RaftFrame.encode(cloned ? { ...pong, cloned } : pong)
}

/**
 * Encodes a message as a frame. The sender and receiver are omitted, because the stream's hello
 * identifies them.
 */
export function encodeMessage(message: Message): { header: Uint8Array; body?: Uint8Array } {
  const header = RaftFrame.encode({ kind: FRAME_KIND.message, message: wireOf(message) })
  if (message.type !== 'append' || message.entries.length === 0) return { header }
  return { header, body: encodeEntries(message.entries) }
}

/** Returns the wire fields that identify the `held` entry of a heartbeat or its reply. */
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

/**
 * Decodes the header of a frame.
 * @throws INVALID_ARGUMENT if the bytes are not a valid frame of this protocol
 */
export function decodeFrame(bytes: Uint8Array): Frame {
  const wire = decodeAs('frame', () =>
    RaftFrame.decode(bytes, { limits: { message: MESSAGE_LIMITS } }),
  )
  switch (wire.kind) {
    case FRAME_KIND.message:
      if (wire.message === undefined) throw invalid('the message frame contains no message')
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
      throw invalid(`unknown frame kind: ${wire.kind}`)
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
 * Validates a wire message and converts it to a core message, taking the sender and receiver from
 * the stream's hello.
 * @param body the encoded entries of an append. The decoded commands are views into it
 * @throws INVALID_ARGUMENT if no correct member would send this message
 */
export function messageFrom(wire: WireMessage, body: Uint8Array, { from, to }: Hello): Message {
  const numbers = [wire.term, wire.index, wire.logTerm, wire.prevIndex, wire.commit, wire.round]
  for (const number of [...numbers, wire.commitTerm, wire.hintIndex, wire.hintTerm]) {
    if (!Number.isSafeInteger(number) || number < 0)
      throw invalid(`a number is out of range: ${number}`)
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
      throw invalid(`unknown message type: ${wire.type}`)
  }
}

function heldFrom({ prevIndex, logTerm, checksum }: WireMessage): { held: EntryId } | undefined {
  return prevIndex === 0 ? undefined : { held: { index: prevIndex, term: logTerm, checksum } }
}

/**
 * Checks that a member ID contains a peer ID, which the transport needs in order to connect to the
 * member.
 * @throws INVALID_ARGUMENT if it doesn't
 */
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
    throw invalid(`invalid read context (${context.length} characters long)`)
  }
  return context
}

function snapshotFrom({ snapshot, term: of }: WireMessage) {
  if (snapshot?.configuration === undefined) throw invalid('the snapshot has no configuration')
  const { index, term } = snapshot
  if (!Number.isSafeInteger(index) || index < 1 || !Number.isSafeInteger(term) || term < 1) {
    throw invalid(`invalid snapshot index ${index} or term ${term}`)
  }
  if (term > of) throw invalid('a snapshot has a later term than its message')
  const configuration = configurationFrom(snapshot.configuration)
  for (const id of [...configuration.voters, ...configuration.learners]) checkMemberId(id)
  return { index, term, configuration }
}

/**
 * Encodes the `begin` request of a snapshot transfer, which contains a hello and the snapshot
 * message.
 */
export function encodeBegin(clusterId: string, message: SnapshotMessage): Uint8Array {
  const { from, to } = message
  return RaftSnapshotBegin.encode({ hello: { clusterId, from, to }, message: wireOf(message) })
}

/**
 * Decodes the `begin` request of a snapshot transfer.
 * @throws INVALID_ARGUMENT if it is malformed or doesn't contain a snapshot message
 */
export function decodeBegin(bytes: Uint8Array): { hello: Hello; message: SnapshotMessage } {
  const wire = decodeAs('start of a snapshot transfer', () =>
    RaftSnapshotBegin.decode(bytes, { limits: { message: MESSAGE_LIMITS } }),
  )
  const hello = helloFrom(wire.hello)
  if (wire.message === undefined)
    throw invalid('the start of a snapshot transfer contains no message')
  const message = messageFrom(wire.message, new Uint8Array(0), hello)
  if (message.type !== 'snapshot')
    throw invalid(`a snapshot transfer starts with a message of type ${message.type}`)
  return { hello, message }
}

/**
 * The reply to `begin`: the transfer's ID, and the number of pieces that the receiver already has.
 * An ID of 0 means that the receiver doesn't need the snapshot.
 */
export interface Begun {
  transfer: number
  received: number
}

/** Encodes the reply to a snapshot transfer's `begin` request. */
export function encodeBegun(reply: Begun): Uint8Array {
  return RaftSnapshotBeginReply.encode(reply)
}

/** Decodes the reply to a snapshot transfer's `begin` request. */
export function decodeBegun(bytes: Uint8Array): Begun {
  const { transfer, received } = decodeAs('reply', () => RaftSnapshotBeginReply.decode(bytes))
  return { transfer, received }
}

export interface PieceHeader {
  transfer: number
  number: number
  crc32c: number
}

/**
 * Encodes the header of a snapshot piece: the transfer's ID, the piece's number and its CRC-32C.
 */
export function encodePieceHeader(piece: PieceHeader): Uint8Array {
  return RaftSnapshotPiece.encode(piece)
}

/** Decodes the header of a snapshot piece. The caller must verify the checksum. */
export function decodePieceHeader(bytes: Uint8Array): PieceHeader {
  const { transfer, number, crc32c } = decodeAs('piece', () => RaftSnapshotPiece.decode(bytes))
  return { transfer, number, crc32c }
}

export interface Finish {
  transfer: number
  /** Total number of pieces in the snapshot. */
  pieces: number
}

/** Encodes the `finish` request that completes a snapshot transfer. */
export function encodeFinish(finish: Finish): Uint8Array {
  return RaftSnapshotFinish.encode(finish)
}

/** Decodes the `finish` request that completes a snapshot transfer. */
export function decodeFinish(bytes: Uint8Array): Finish {
  const { transfer, pieces } = decodeAs('finish', () => RaftSnapshotFinish.decode(bytes))
  return { transfer, pieces }
}
