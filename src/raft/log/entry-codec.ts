/**
 * The encoding of entries in append messages and in the log. Entries are concatenated, and integers
 * are big-endian.
 *
 * | bytes | |
 * |---|---|
 * | 1 | kind: 1 command, 2 noop, 3 config |
 * | 8 | term |
 * | 4 | length of the data |
 * | | data: a command's bytes, a `RaftConfigurationChange`, or nothing |
 *
 * The index of the first entry is stored separately, and the others have consecutive indexes.
 */
import { DpsError } from '../../base/index.js'
import {
  RaftConfigurationChange,
  RaftConfiguration as WireConfiguration,
} from '../../wire/raft/raft.js'
import {
  type Configuration,
  type ConfigurationChange,
  configurationOf,
} from '../core/configuration.js'
import type { Entry } from '../core/types.js'

const ENTRY_HEADER_BYTES = 13
const NODE_ID_CHARS_MAX = 256
/**
 * Maximum number of voters, and of learners, in a decoded configuration. It is far above the size
 * of any cluster, and limits how much memory a malformed message can allocate.
 */
export const CONFIGURATION_MEMBERS_MAX = 1024

const COMMAND = 1
const NOOP = 2
const CONFIG = 3
const CHANGES = ['addVoter', 'addLearner', 'remove'] as const
const EMPTY = new Uint8Array(0)
const TWO_32 = 2 ** 32

/**
 * Returns the number of bytes that `encodeEntries` produces for these entries, including the data
 * of configuration entries.
 */
export function sizeOfEntries(entries: readonly Entry[]): number {
  let bytes = 0
  for (const entry of entries) bytes += ENTRY_HEADER_BYTES + dataBytesOf(entry)
  return bytes
}

function dataBytesOf(entry: Entry): number {
  if (entry.kind === 'command') return entry.data.byteLength
  return entry.kind === 'noop' ? 0 : encodeChange(entry.change).byteLength
}

/**
 * Encodes entries into `out`, starting at offset `at`.
 * @returns the offset after the last entry
 */
export function writeEntries(out: Buffer, at: number, entries: readonly Entry[]): number {
  for (const entry of entries) {
    const data =
      entry.kind === 'command'
        ? entry.data
        : entry.kind === 'noop'
          ? EMPTY
          : encodeChange(entry.change)
    out[at] = entry.kind === 'command' ? COMMAND : entry.kind === 'noop' ? NOOP : CONFIG
    writeUint64(out, entry.term, at + 1)
    out.writeUInt32BE(data.byteLength, at + 9)
    out.set(data, at + ENTRY_HEADER_BYTES)
    at += ENTRY_HEADER_BYTES + data.byteLength
  }
  return at
}

/** Encodes consecutive entries into a new buffer. Their indexes are not included. */
export function encodeEntries(entries: readonly Entry[]): Uint8Array {
  if (entries.length === 0) return EMPTY
  const out = Buffer.allocUnsafe(sizeOfEntries(entries))
  writeEntries(out, 0, entries)
  return out
}

/**
 * Decodes and validates a sequence of entries.
 * @param first index of the first entry
 * @param prevTerm term of the preceding entry, used to check that terms never decrease
 * @returns the entries. Their command data are views into `bytes`, not copies
 * @throws INVALID_ARGUMENT if no leader could have written these bytes
 */
export function decodeEntries(bytes: Uint8Array, first: number, prevTerm: number): Entry[] {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const entries: Entry[] = []
  let term = prevTerm
  for (let at = 0; at < buffer.length; ) {
    if (at + ENTRY_HEADER_BYTES > buffer.length) throw invalid('the last entry is incomplete')
    const next = readUint64(buffer, at + 1)
    if (next < 1 || next < term)
      throw invalid(`an entry has term ${next}, but the one before it has term ${term}`)
    term = next
    const from = at + ENTRY_HEADER_BYTES
    const to = from + buffer.readUInt32BE(at + 9)
    if (to > buffer.length) throw invalid('the last entry is incomplete')
    const index = first + entries.length
    if (!Number.isSafeInteger(index)) throw invalid(`the index ${index} is too large`)
    const data = new Uint8Array(bytes.buffer, bytes.byteOffset + from, to - from)
    entries.push(entryOf(buffer[at]!, index, term, data))
    at = to
  }
  return entries
}

function entryOf(kind: number, index: number, term: number, data: Uint8Array): Entry {
  if (kind === COMMAND) return { kind: 'command', index, term, data }
  if (kind === CONFIG) return { kind: 'config', index, term, change: decodeChange(data) }
  if (kind !== NOOP) throw invalid(`unknown entry kind: ${kind}`)
  if (data.byteLength > 0) throw invalid('a noop entry contains data')
  return { kind: 'noop', index, term }
}

function encodeChange({ kind, id, context }: ConfigurationChange): Uint8Array {
  return RaftConfigurationChange.encode({
    kind: CHANGES.indexOf(kind) + 1,
    id,
    context: context as Uint8Array<ArrayBuffer>,
  })
}

function decodeChange(bytes: Uint8Array): ConfigurationChange {
  const wire = decodeAs('configuration change', () => RaftConfigurationChange.decode(bytes))
  const kind = CHANGES[wire.kind - 1]
  if (kind === undefined) throw invalid(`unknown kind of configuration change: ${wire.kind}`)
  return { kind, id: nodeIdFrom(wire.id), context: new Uint8Array(wire.context) }
}

/** Encodes a configuration as a `RaftConfiguration` protobuf message. */
export function encodeConfiguration({ voters, learners }: Configuration): Uint8Array {
  return WireConfiguration.encode({ voters: [...voters], learners: [...learners] })
}

/**
 * Decodes a `RaftConfiguration` protobuf message.
 * @throws INVALID_ARGUMENT if it is malformed or has no voters
 */
export function decodeConfiguration(bytes: Uint8Array): Configuration {
  const limits = { voters: CONFIGURATION_MEMBERS_MAX, learners: CONFIGURATION_MEMBERS_MAX }
  return configurationFrom(
    decodeAs('configuration', () => WireConfiguration.decode(bytes, { limits })),
  )
}

/** Validates a decoded protobuf configuration and converts it to a `Configuration`. */
export function configurationFrom({ voters, learners }: WireConfiguration): Configuration {
  return configurationOf(voters.map(nodeIdFrom), learners.map(nodeIdFrom))
}

/**
 * Validates a node ID from the network or the disk, and returns it.
 * @throws INVALID_ARGUMENT unless it consists of 1 to 256 printable ASCII characters, without
 *   spaces
 */
export function nodeIdFrom(id: string): string {
  if (id.length < 1 || id.length > NODE_ID_CHARS_MAX || !/^[\x21-\x7e]+$/.test(id)) {
    throw invalid(`invalid node id (${id.length} characters long)`)
  }
  return id
}

/**
 * Runs a decoder. If it fails, replaces its error, which only gives a byte offset, with one that
 * says what was being decoded.
 */
export function decodeAs<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `raft: invalid ${what}`, { cause })
  }
}

/** Creates the INVALID_ARGUMENT error for malformed Raft data. */
export function invalid(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `raft: ${what}`)
}

/** Writes a safe integer as a big-endian 64-bit value. This is twice as fast as using a BigInt. */
export function writeUint64(out: Buffer, value: number, at: number): void {
  out.writeUInt32BE(Math.floor(value / TWO_32), at)
  out.writeUInt32BE(value % TWO_32, at + 4)
}

/**
 * Reads a big-endian 64-bit unsigned integer.
 * @throws INVALID_ARGUMENT if the value exceeds 2^53 - 1
 */
export function readUint64(from: Buffer, at: number): number {
  const value = from.readUInt32BE(at) * TWO_32 + from.readUInt32BE(at + 4)
  if (!Number.isSafeInteger(value)) throw invalid('a number is too large')
  return value
}
