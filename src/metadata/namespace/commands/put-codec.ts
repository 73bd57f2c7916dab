/** The message of `put`, and its result. docs/formats.md describes the layouts. */
import { assert, DpsError, isErrorCode } from '../../../base/index.js'
import { DIGEST_BYTES } from '../../../content/index.js'
import { extentCount, type PlacedHolder } from '../../contents/index.js'
import { FILE_EXTENTS_MAX, FILE_ID_BYTES_MAX, HOLDERS_MAX } from '../../contents/limits.js'
import type { CommandHandler } from '../../machine/command.js'
import {
  type PackedReader,
  type PackedWriter,
  packed,
  packedBriefly,
  readMessage,
  unreadable,
} from '../../machine/packed.js'
import { readAttributes, readDetails, writeAttributes, writeDetails } from '../codec.js'
import { PLACEMENTS_MAX, PUT_ITEMS_MAX } from '../limits.js'
import type {
  EntryChange,
  PutCommand,
  PutContent,
  PutFailure,
  PutItem,
  PutResult,
} from '../types.js'
import type { NamespaceDraft } from './draft.js'
import { flags, flagsOf, readChange, readPlace, writeChange, writePlace } from './fields.js'

export const PUT_CODEC: Pick<
  CommandHandler<PutCommand, PutResult>,
  'encode' | 'decode' | 'encodeResult' | 'decodeResult'
> = {
  encode: ({ uploadId, items, closes, placements, copies, by }) =>
    packedBriefly((into) => {
      const given = [placements !== undefined, copies !== undefined, by !== undefined]
      into.u8(flags(uploadId !== undefined, closes, ...given))
      if (uploadId !== undefined) into.u64(uploadId)
      if (placements !== undefined) writePlacements(into, placements)
      if (copies !== undefined) into.u8(copies)
      if (by !== undefined) into.text(by)
      into.length(items.length)
      for (const item of items) writeItem(into, item)
    }),
  decode: (bytes) =>
    readMessage('put', bytes, (from) => {
      const bits = flagsOf(from, 5)
      const upload = bits & 1 ? { uploadId: from.u64() } : {}
      const placements = bits & 4 ? { placements: readPlacements(from) } : {}
      const copies = bits & 8 ? { copies: from.u8() } : {}
      const by = bits & 16 ? { by: from.text() } : {}
      const items: PutItem[] = []
      for (let left = from.length(PUT_ITEMS_MAX); left > 0; left--) items.push(readItem(from))
      const closes = (bits & 2) !== 0
      return { type: 'put', ...upload, items, closes, ...placements, ...copies, ...by }
    }),
  encodeResult: ({ items }) =>
    packed((into) => {
      into.length(items.length)
      for (const item of items) {
        if ('code' in item) writeFailure(into, item)
        else writeChange(into, item)
      }
    }),
  decodeResult: (bytes) =>
    readMessage('result', bytes, (from) => {
      const items: (EntryChange | PutFailure)[] = []
      for (let left = from.length(PUT_ITEMS_MAX); left > 0; left--) {
        const bits = from.u8()
        items.push(bits === FAILED ? readFailure(from) : readChange(from, bits))
      }
      return { items }
    }),
}

/** Applies each item on its own. The result has an error for each one that failed. */
export function applyItems<T>(
  draft: NamespaceDraft,
  items: readonly T[],
  apply: (item: T) => EntryChange,
): PutResult {
  const changes = items.map((item) => {
    try {
      return draft.step(() => apply(item))
    } catch (error) {
      // DATA_LOSS concerns only this replica, so it is not an answer for the item.
      if (!(error instanceof DpsError) || error.code === 'DATA_LOSS') throw error
      const { code, message, hint = '' } = error
      return { code, message, hint }
    }
  })
  return { items: changes }
}

/** The change that a command with one item has made. @throws the error of the item */
export function onlyChange({ items: [change] }: PutResult): EntryChange {
  assert(change !== undefined, 'each item has a result')
  if (!('code' in change)) return change
  const { code, message, hint } = change
  throw new DpsError(code, message, hint === '' ? {} : { hint })
}

const PLACED_STATES = ['pending', 'confirmed'] as const

export function writePlacements(
  into: PackedWriter,
  placements: readonly (readonly PlacedHolder[])[],
): void {
  into.length(placements.length)
  for (const holders of placements) {
    into.length(holders.length)
    for (const { peerId, state } of holders) {
      into.u8(PLACED_STATES.indexOf(state))
      into.text(peerId)
    }
  }
}

export function readPlacements(from: PackedReader): PlacedHolder[][] {
  const placements: PlacedHolder[][] = []
  for (let left = from.length(PLACEMENTS_MAX); left > 0; left--) {
    const holders: PlacedHolder[] = []
    for (let more = from.length(HOLDERS_MAX); more > 0; more--) {
      const state = PLACED_STATES[from.u8()]
      if (state === undefined) throw unreadable('unknown state of a holder')
      holders.push({ state, peerId: from.text() })
    }
    placements.push(holders)
  }
  return placements
}

const CONTENT_KINDS = ['file', 'symlink', 'directory'] as const

function writeItem(into: PackedWriter, item: PutItem): void {
  const { place, content, attributes, expected, parents = false, ttlMs } = item
  const restores = content.kind === 'directory' && content.restore === true
  const extents = content.kind === 'file' ? content.extents : undefined
  into.u8(CONTENT_KINDS.indexOf(content.kind))
  const given = [expected !== undefined, restores, extents !== undefined, ttlMs !== undefined]
  const details = content.kind === 'file' ? content.details : undefined
  const sha256 = content.kind === 'file' ? content.sha256 : undefined
  into.u8(flags(parents, ...given, !!details, item.hasImplicitParents === true, !!sha256))
  writePlace(into, place)
  writeAttributes(into, attributes)
  if (expected !== undefined) into.u64(expected)
  if (ttlMs !== undefined) into.u64(ttlMs)
  if (details !== undefined) writeDetails(into, details)
  if (sha256 !== undefined) into.bytes(sha256)
  if (content.kind === 'file') {
    into.u64(content.sizeBytes)
    into.text(content.policy)
    into.length(content.fileId.byteLength)
    into.bytes(content.fileId)
    if (extents !== undefined) {
      into.length(extents.length)
      for (const placement of extents) into.length(placement)
    }
  } else if (content.kind === 'symlink') into.text(content.target)
}

/** The size of an item without its names and target, rounded up. */
const ITEM_BYTES = 160
/** More than an extent takes in the command, so that one command doesn't create too many of them. */
const ITEM_EXTENT_BYTES = 32

/** An upper limit for the size of an item in its command. */
export function putItemBytesMax({ place, content }: PutItem): number {
  let bytes = ITEM_BYTES
  for (const name of place.names) bytes += name.length * 3 + 2
  if (content.kind === 'file') {
    bytes += ITEM_EXTENT_BYTES * extentCount(content.sizeBytes) + (content.details?.byteLength ?? 0)
  }
  return content.kind === 'symlink' ? bytes + content.target.length * 3 : bytes
}

function readItem(from: PackedReader): PutItem {
  const number = from.u8()
  const kind = CONTENT_KINDS[number]
  const bits = flagsOf(from, 8)
  const place = readPlace(from)
  const attributes = readAttributes(from)
  const expected = bits & 2 ? { expected: from.u64() } : {}
  const ttl = bits & 16 ? { ttlMs: from.u64() } : {}
  const details = bits & 32 ? { details: readDetails(from) } : {}
  const sha256 = bits & 128 ? { sha256: from.bytes(DIGEST_BYTES) } : {}
  const implicit = bits & 64 ? { hasImplicitParents: true } : {}
  const parents = (bits & 1) !== 0
  const isAllowed =
    !(bits & 4 && kind !== 'directory') && !(bits & (8 | 32 | 128) && kind !== 'file')
  if (kind === undefined || !isAllowed) {
    throw unreadable(`no item of kind ${number} with flags ${bits}`)
  }
  const content = { ...readContent(from, kind, bits), ...details, ...sha256 }
  return { place, content, attributes, ...expected, parents, ...ttl, ...implicit }
}

function readContent(from: PackedReader, kind: PutContent['kind'], bits: number): PutContent {
  if (kind === 'directory') return { kind, restore: (bits & 4) !== 0 }
  if (kind === 'symlink') return { kind, target: from.text() }
  const sizeBytes = from.u64()
  const policy = from.text()
  const fileId = from.bytes(from.length(FILE_ID_BYTES_MAX))
  if ((bits & 8) === 0) return { kind, sizeBytes, policy, fileId }
  const extents: number[] = []
  for (let left = from.length(FILE_EXTENTS_MAX); left > 0; left--) extents.push(from.length())
  return { kind, sizeBytes, policy, fileId, extents }
}

/** The first byte of an item that failed. For a successful item this byte contains its flags. */
const FAILED = 0x80

function writeFailure(into: PackedWriter, { code, message, hint }: PutFailure): void {
  into.u8(FAILED)
  into.text(code)
  into.text(message)
  into.text(hint)
}

function readFailure(from: PackedReader): PutFailure {
  const code = from.text()
  const message = from.text()
  return { code: isErrorCode(code) ? code : 'INTERNAL', message, hint: from.text() }
}
