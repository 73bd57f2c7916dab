/** Fields that several commands of the namespace share. docs/formats.md describes the layouts. */
import {
  type PackedReader,
  type PackedWriter,
  packed,
  readMessage,
  unreadable,
} from '../machine/index.js'
import { NAMES_MAX } from './limits.js'
import type { EntryChange, Expected, Place } from './types.js'

export function writePlace(into: PackedWriter, { directoryId, names }: Place): void {
  into.u64(directoryId)
  into.texts(names)
}

export function readPlace(from: PackedReader, namesMax = NAMES_MAX): Place {
  return { directoryId: from.u64(), names: from.texts(namesMax) }
}

export function writeExpected(into: PackedWriter, expected: Expected): void {
  into.u8(flags(expected !== undefined))
  if (expected !== undefined) into.u64(expected)
}

export function readExpected(from: PackedReader): { expected?: number } {
  return flagsOf(from, 1) === 1 ? { expected: from.u64() } : {}
}

/** Encodes the result of a command that changes one entry. */
export const ENTRY_CHANGE = {
  encodeResult: (result: EntryChange) => packed((into) => writeChange(into, result)),
  decodeResult: (bytes: Uint8Array): EntryChange =>
    readMessage('result', bytes, (from) => readChange(from, from.u8())),
}

export function writeChange(into: PackedWriter, result: EntryChange): void {
  const { version, directoryId, replaced, names, unchanged = false, updated = false, id } = result
  const given = [directoryId !== undefined, names !== undefined]
  into.u8(flags(replaced, ...given, unchanged, updated, id !== undefined))
  into.u64(version)
  if (directoryId !== undefined) into.u64(directoryId)
  if (names !== undefined) into.texts(names)
  if (id !== undefined) into.u64(id)
}

export function readChange(from: PackedReader, bits: number): EntryChange {
  if (bits > 63) throw unreadable(`unknown flags ${bits}`)
  const result: EntryChange = { version: from.u64(), replaced: (bits & 1) !== 0 }
  if (bits & 2) result.directoryId = from.u64()
  if (bits & 4) result.names = from.texts(NAMES_MAX)
  if (bits & 8) result.unchanged = true
  if (bits & 16) result.updated = true
  if (bits & 32) result.id = from.u64()
  return result
}

/** Packs flags into a number. The first flag is the lowest bit. */
export function flags(...set: readonly boolean[]): number {
  let bits = 0
  for (let at = 0; at < set.length; at++) if (set[at]) bits |= 1 << at
  return bits
}

/** @param count the number of flags that this program knows; INVALID_ARGUMENT for any other */
export function flagsOf(from: PackedReader, count: number): number {
  const bits = from.u8()
  if (bits >> count > 0) throw unreadable(`unknown flags ${bits}`)
  return bits
}
