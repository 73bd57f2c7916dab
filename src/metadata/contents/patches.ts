/**
 * Patched files. Such a content has no extents. Its bytes are in two other contents, which it keeps: its base, and a
 * patch with the changes. See docs/decisions/0075-coded-files-get-patches.md.
 */
import type { AbortOptions } from '../../base/index.js'
import { CID_BYTES } from '../../content/index.js'
import { type KeyText, keyOf, PREFIX, rangeOf } from '../machine/keys.js'
import { checkLayout, type PackedReader, type PackedWriter, readRecord } from '../machine/packed.js'
import type { RecordCodec } from '../machine/state-value.js'
import type { Getter, View } from '../machine/view.js'
import type { FileId } from './types.js'

export interface SizedContent {
  fileId: FileId
  sizeBytes: number
}

export interface PatchedParts {
  /** Invariant: it has extents, so it is not patched itself. */
  base: SizedContent
  patch: SizedContent
}

const LAYOUT = 1

export const PATCHED_PARTS: RecordCodec<PatchedParts> = {
  encode: (parts, into) => {
    into.u8(LAYOUT)
    writeParts(into, parts)
  },
  decode: (bytes) =>
    readRecord('patched file', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return readParts(from)
    }),
  bytesMax: () => 1 + 2 * (CID_BYTES + 8),
}

export function writeParts(into: PackedWriter, { base, patch }: PatchedParts): void {
  for (const { fileId, sizeBytes } of [base, patch]) {
    into.bytes(fileId)
    into.u64(sizeBytes)
  }
}

export function readParts(from: PackedReader): PatchedParts {
  const part = () => ({ fileId: from.bytes(CID_BYTES), sizeBytes: from.u64() })
  return { base: part(), patch: part() }
}

export function patchedKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.patched, fileId)
}

/** Undefined unless the content is a patched file. */
export function partsOf(state: Getter, fileId: FileId): PatchedParts | undefined {
  return state.get(patchedKey(fileId))?.record(PATCHED_PARTS)
}

/** The contents that have the bytes of this one: the parts of a patched file, and otherwise the content itself. */
export function storedAs(state: Getter, fileId: FileId): FileId[] {
  const parts = partsOf(state, fileId)
  return parts === undefined ? [fileId] : [parts.base.fileId, parts.patch.fileId]
}

export async function* patchedFiles(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<PatchedParts & { fileId: FileId }> {
  for await (const rows of view.range(rangeOf(PREFIX.patched), options)) {
    for (const [key, value] of rows) {
      yield { ...PATCHED_PARTS.decode(value), fileId: key.slice(PREFIX.patched.length) }
    }
  }
}
