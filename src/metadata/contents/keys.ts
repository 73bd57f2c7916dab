/** Keys of the ledger of contents. */
import { CID_BYTES } from '../../content/index.js'
import {
  bytesOfKey,
  type KeyText,
  keyAfter,
  keyOf,
  PREFIX,
  rangeOf,
  readU64,
} from '../machine/index.js'
import type { ExtentNumber, FileId } from './types.js'

interface Range {
  gte: Uint8Array
  lt: Uint8Array
}

const NUMBER_BYTES = 8

export function contentKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.contents, fileId)
}

/** The content in a key made by {@link contentKey}, or undefined for any other key. */
export function contentOfKey(key: KeyText): FileId | undefined {
  return key.startsWith(PREFIX.contents) ? bytesOfKey(key.slice(PREFIX.contents.length)) : undefined
}

export function extentKey(extent: ExtentNumber): KeyText {
  return keyOf(PREFIX.extents, extent)
}

export const ALL_EXTENTS = rangeOf(PREFIX.extents)

/** The extent in a key made by {@link extentKey}, or undefined for any other key. */
export function extentOfKey(key: KeyText): ExtentNumber | undefined {
  const at = PREFIX.extents.length
  const isExtent = key.length === at + NUMBER_BYTES && key.startsWith(PREFIX.extents)
  return isExtent ? readU64(bytesOfKey(key), at) : undefined
}

/** The number of the next new extent. */
export const NEXT_EXTENT_KEY = keyOf(PREFIX.extents, 'next')

export function extentContentKey(extent: ExtentNumber, fileId: FileId): KeyText {
  return keyOf(PREFIX.extentContents, extent, '/', fileId)
}

export function extentContentRange(extent: ExtentNumber): Range {
  return rangeOf(PREFIX.extentContents, extent, '/')
}

/** The parts of a key made by {@link extentContentKey}, or undefined for any other key. */
export function extentContentOf(
  key: KeyText,
): { extent: ExtentNumber; fileId: FileId } | undefined {
  // The length is compared first, because followers check every written key.
  const at = PREFIX.extentContents.length + NUMBER_BYTES + 1
  if (key.length !== at + CID_BYTES || !key.startsWith(PREFIX.extentContents)) return undefined
  const bytes = bytesOfKey(key)
  return { extent: readU64(bytes, PREFIX.extentContents.length), fileId: bytes.slice(at) }
}

export function placementKey(peerId: string, extent: ExtentNumber): KeyText {
  return keyOf(PREFIX.placements, peerId, '/', extent)
}

/** The extents placed on a node. With `after`, only those after that extent. */
export function placementRange(peerId: string, after?: ExtentNumber): Range {
  const range = rangeOf(PREFIX.placements, peerId, '/')
  return after === undefined
    ? range
    : { ...range, gte: keyAfter(bytesOfKey(placementKey(peerId, after))) }
}

/** The extent in a key made by {@link placementKey} for this node, or undefined for any other key. */
export function placedExtentOf(peerId: string, key: KeyText): ExtentNumber | undefined {
  // Peer ids are ASCII.
  const at = PREFIX.placements.length + peerId.length + 1
  if (key.length !== at + NUMBER_BYTES) return undefined
  return key.startsWith(`${PREFIX.placements}${peerId}/`) ? readU64(bytesOfKey(key), at) : undefined
}

export function unconfirmedKey(peerId: string, extent: ExtentNumber): KeyText {
  return keyOf(PREFIX.unconfirmed, peerId, '/', extent)
}

export function unconfirmedRange(peerId: string): Range {
  return rangeOf(PREFIX.unconfirmed, peerId, '/')
}

export function untidyFileKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.untidyFiles, fileId)
}

/** The file in a key made by {@link untidyFileKey}, or undefined for any other key. */
export function untidyFileOfKey(key: KeyText): FileId | undefined {
  const prefix = PREFIX.untidyFiles
  return key.startsWith(prefix) ? bytesOfKey(key.slice(prefix.length)) : undefined
}

export function policyKey(name: string): KeyText {
  return keyOf(PREFIX.policies, name)
}

export const ALL_POLICIES = rangeOf(PREFIX.policies)

/** The name in a key made by {@link policyKey}, or undefined for any other key. */
export function policyNameOf(key: KeyText): string | undefined {
  // Names are ASCII.
  return key.startsWith(PREFIX.policies) ? key.slice(PREFIX.policies.length) : undefined
}

export function policyUsesKey(name: string): KeyText {
  return keyOf(PREFIX.policyUses, name)
}

export function openExtentsKey(peerId: string): KeyText {
  return keyOf(PREFIX.openExtents, peerId)
}

/** @param page 0 for the first `PAGE_SEGMENTS` segments, and so on */
export function segmentsKey(fileId: FileId, page: number): KeyText {
  return keyOf(PREFIX.segments, fileId, Uint8Array.of(page))
}

export const ALL_SEGMENTS = rangeOf(PREFIX.segments)
