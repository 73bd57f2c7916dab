/** The message of `put`, and its result. docs/formats.md describes the layouts. */
import { assert, errorReasonOf, isErrorCode } from '../../../base/index.js'
import { DIGEST_BYTES } from '../../../content/index.js'
import {
  FILE_ID_BYTES_MAX,
  readHolders,
  readWritten,
  SEGMENT_BYTES,
  writeHolders,
  writeWritten,
} from '../../contents/index.js'
import {
  type CommandHandler,
  isRefusal,
  type PackedReader,
  type PackedWriter,
  packed,
  packedBriefly,
  type Refused,
  readMessage,
  refusal,
  refusedBy,
  unreadable,
} from '../../machine/index.js'
import { readAttributes, readDetails, writeAttributes, writeDetails } from '../codec.js'
import { flags, flagsOf, readChange, readPlace, writeChange, writePlace } from '../fields.js'
import { PLACEMENTS_MAX, PUT_ITEMS_MAX } from '../limits.js'
import type { EntryChange, PutCommand, PutContent, PutFile, PutItem, PutResult } from '../types.js'
import type { NamespaceDraft } from './draft.js'

export const PUT_CODEC: Pick<
  CommandHandler<PutCommand, PutResult>,
  'encode' | 'decode' | 'encodeResult' | 'decodeResult'
> = {
  encode: ({
    transactionId,
    items,
    closes,
    nextTtlMs,
    placements,
    copies,
    by,
    change,
    reportsIds,
  }) =>
    packedBriefly((into) => {
      const given = [placements !== undefined, copies !== undefined, by !== undefined]
      const more = [nextTtlMs !== undefined, change !== undefined, reportsIds === true]
      into.u8(flags(transactionId !== undefined, closes, ...given, ...more))
      if (transactionId !== undefined) into.u64(transactionId)
      if (placements !== undefined) into.length(placements.length)
      for (const holders of placements ?? []) writeHolders(into, holders)
      if (copies !== undefined) into.u8(copies)
      if (by !== undefined) into.text(by)
      if (nextTtlMs !== undefined) into.u64(nextTtlMs)
      if (change !== undefined) into.u64(change)
      into.length(items.length)
      for (const item of items) writeItem(into, item)
    }),
  decode: (bytes) =>
    readMessage('put', bytes, (from) => {
      const bits = flagsOf(from, 8)
      const transaction = bits & 1 ? { transactionId: from.u64() } : {}
      const placements = bits & 4 ? { placements: readPlacements(from) } : {}
      const copies = bits & 8 ? { copies: from.u8() } : {}
      const by = bits & 16 ? { by: from.text() } : {}
      const next = bits & 32 ? { nextTtlMs: from.u64() } : {}
      const change = bits & 64 ? { change: from.u64() } : {}
      const items: PutItem[] = []
      for (let left = from.length(PUT_ITEMS_MAX); left > 0; left--) items.push(readItem(from))
      const closes = (bits & 2) !== 0
      return {
        type: 'put',
        ...transaction,
        items,
        closes,
        ...next,
        ...placements,
        ...copies,
        ...by,
        ...change,
        ...(bits & 128 ? { reportsIds: true } : {}),
      }
    }),
  encodeResult: ({ items, index = 0 }) =>
    packed((into) => {
      into.u64(index)
      into.length(items.length)
      for (const item of items) {
        if ('code' in item) writeFailure(into, item)
        else writeChange(into, item)
      }
    }),
  decodeResult: (bytes) =>
    readMessage('result', bytes, (from) => {
      const index = from.u64()
      const items: (EntryChange | Refused)[] = []
      for (let left = from.length(PUT_ITEMS_MAX); left > 0; left--) {
        const bits = from.u8()
        items.push(bits === FAILED ? readFailure(from) : readChange(from, bits))
      }
      return index === 0 ? { items } : { items, index }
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
      if (!isRefusal(error)) throw error
      return refusedBy(error)
    }
  })
  return { items: changes }
}

/** The change that a command with one item has made. @throws the error of the item */
export function onlyChange({ items: [change] }: PutResult): EntryChange {
  assert(change !== undefined, 'each item has a result')
  if ('code' in change) throw refusal(change)
  return change
}

function readPlacements(from: PackedReader): NonNullable<PutCommand['placements']> {
  return Array.from({ length: from.length(PLACEMENTS_MAX) }, () => readHolders(from))
}

/** The first byte of {@link PutFile.written}. */
const WRITTEN = { placement: 0, own: 1, nothing: 2 } as const

function writeWrittenOfFile(into: PackedWriter, written: NonNullable<PutFile['written']>): void {
  if (written === 'nothing') into.u8(WRITTEN.nothing)
  else if (typeof written === 'number') {
    into.u8(WRITTEN.placement)
    into.length(written)
  } else {
    into.u8(WRITTEN.own)
    writeWritten(into, written)
  }
}

function readWrittenOfFile(from: PackedReader): NonNullable<PutFile['written']> {
  const kind = from.u8()
  if (kind > WRITTEN.nothing) throw unreadable(`unknown kind ${kind} of a written file`)
  if (kind === WRITTEN.nothing) return 'nothing'
  return kind === WRITTEN.own ? readWritten(from) : from.length()
}

const CONTENT_KINDS = ['file', 'symlink', 'directory'] as const

function writeItem(into: PackedWriter, item: PutItem): void {
  const { place, content, attributes, expected, parents = false, ttlMs } = item
  const restores = content.kind === 'directory' && content.restore === true
  const written = content.kind === 'file' ? content.written : undefined
  into.u8(CONTENT_KINDS.indexOf(content.kind))
  const given = [expected !== undefined, restores, written !== undefined, ttlMs !== undefined]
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
    if (written !== undefined) writeWrittenOfFile(into, written)
  } else if (content.kind === 'symlink') into.text(content.target)
}

/** The size of an item without its names and target, rounded up. */
const ITEM_BYTES = 160
/** A holder with a long peer id, and its slice. */
const HOLDER_BYTES = 160

/** An upper limit for the size of an item in its command. */
export function putItemBytesMax({ place, content }: PutItem): number {
  let bytes = ITEM_BYTES
  for (const name of place.names) bytes += name.length * 3 + 2
  if (content.kind === 'file') {
    const { written, details } = content
    bytes += details?.byteLength ?? 0
    if (typeof written !== 'object') return bytes
    if ('holders' in written) return bytes + HOLDER_BYTES * written.holders.length
    return bytes + SEGMENT_BYTES * written.segments.length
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
  return { kind, sizeBytes, policy, fileId, written: readWrittenOfFile(from) }
}

/** The first byte of an item that failed. For a successful item this byte contains its flags. */
const FAILED = 0x80

function writeFailure(into: PackedWriter, { code, reason, message, hint }: Refused): void {
  into.u8(FAILED)
  into.text(code)
  into.text(reason ?? '')
  into.text(message)
  into.text(hint)
}

function readFailure(from: PackedReader): Refused {
  const code = from.text()
  const reason = errorReasonOf(from.text())
  const texts = { message: from.text(), hint: from.text() }
  return { code: isErrorCode(code) ? code : 'INTERNAL', ...(reason && { reason }), ...texts }
}
