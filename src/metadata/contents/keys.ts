/** Builds and parses the state keys of the content ledger. */
import { CID_BYTES } from '../../content/index.js'
import {
  bytesOfKey,
  type KeyText,
  keyAfter,
  keyOf,
  PREFIX,
  rangeOf,
  readU64,
} from '../state-machine/index.js'
import type { ExtentNumber, FileId } from './types.js'

interface Range {
  gte: Uint8Array
  lt: Uint8Array
}

const NUMBER_BYTES = 8

/** Returns the key of a file's content record. */
export function contentKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.contents, fileId)
}

/**
 * Extracts the file id from a key created by {@link contentKey}. Returns undefined for any other
 * key.
 */
export function contentOfKey(key: KeyText): FileId | undefined {
  return key.startsWith(PREFIX.contents) ? bytesOfKey(key.slice(PREFIX.contents.length)) : undefined
}

/** Returns the key of an extent's record. */
export function extentKey(extent: ExtentNumber): KeyText {
  return keyOf(PREFIX.extents, extent)
}

export const ALL_EXTENTS = rangeOf(PREFIX.extents)

/**
 * Extracts the extent number from a key created by {@link extentKey}. Returns undefined for any
 * other key.
 */
export function extentOfKey(key: KeyText): ExtentNumber | undefined {
  const at = PREFIX.extents.length
  const isExtent = key.length === at + NUMBER_BYTES && key.startsWith(PREFIX.extents)
  return isExtent ? readU64(bytesOfKey(key), at) : undefined
}

/** Key of the counter that holds the next unused extent number. */
export const NEXT_EXTENT_KEY = keyOf(PREFIX.extents, 'next')

/** Returns the key that marks a file or slice as part of an extent. */
export function extentContentKey(extent: ExtentNumber, fileId: FileId): KeyText {
  return keyOf(PREFIX.extentContents, extent, '/', fileId)
}

/** Returns the key range that lists all files and slices in an extent. */
export function extentContentRange(extent: ExtentNumber): Range {
  return rangeOf(PREFIX.extentContents, extent, '/')
}

/**
 * Extracts the extent number and file id from a key created by {@link extentContentKey}. Returns
 * undefined for any other key.
 */
export function extentContentOf(
  key: KeyText,
): { extent: ExtentNumber; fileId: FileId } | undefined {
  // Compare the length first, because listeners call this for every written key.
  const at = PREFIX.extentContents.length + NUMBER_BYTES + 1
  if (key.length !== at + CID_BYTES || !key.startsWith(PREFIX.extentContents)) return undefined
  const bytes = bytesOfKey(key)
  return { extent: readU64(bytes, PREFIX.extentContents.length), fileId: bytes.slice(at) }
}

/** Returns the key that marks an extent as placed on a node. */
export function placementKey(peerId: string, extent: ExtentNumber): KeyText {
  return keyOf(PREFIX.placements, peerId, '/', extent)
}

/**
 * Returns the key range that lists the extents placed on a node. If `after` is given, the range
 * starts after that extent.
 */
export function placementRange(peerId: string, after?: ExtentNumber): Range {
  const range = rangeOf(PREFIX.placements, peerId, '/')
  return after === undefined
    ? range
    : { ...range, gte: keyAfter(bytesOfKey(placementKey(peerId, after))) }
}

/**
 * Extracts the extent number from a key created by {@link placementKey} for this node. Returns
 * undefined for any other key.
 */
export function placedExtentOf(peerId: string, key: KeyText): ExtentNumber | undefined {
  // Peer ids are ASCII.
  const at = PREFIX.placements.length + peerId.length + 1
  if (key.length !== at + NUMBER_BYTES) return undefined
  return key.startsWith(`${PREFIX.placements}${peerId}/`) ? readU64(bytesOfKey(key), at) : undefined
}

/** Returns the key that marks an extent as awaiting a node's confirmation. */
export function unconfirmedKey(peerId: string, extent: ExtentNumber): KeyText {
  return keyOf(PREFIX.unconfirmed, peerId, '/', extent)
}

/** Returns the key range that lists the extents awaiting a node's confirmation. */
export function unconfirmedRange(peerId: string): Range {
  return rangeOf(PREFIX.unconfirmed, peerId, '/')
}

/**
 * Returns the key that flags a segmented file for rewriting because it uses only part of a segment
 * or may be public.
 */
export function untidyFileKey(fileId: FileId): KeyText {
  return keyOf(PREFIX.untidyFiles, fileId)
}

/**
 * Extracts the file id from a key created by {@link untidyFileKey}. Returns undefined for any other
 * key.
 */
export function untidyFileOfKey(key: KeyText): FileId | undefined {
  const prefix = PREFIX.untidyFiles
  return key.startsWith(prefix) ? bytesOfKey(key.slice(prefix.length)) : undefined
}

/** Returns the key of a policy's record. */
export function policyKey(name: string): KeyText {
  return keyOf(PREFIX.policies, name)
}

export const ALL_POLICIES = rangeOf(PREFIX.policies)

/**
 * Extracts the policy name from a key created by {@link policyKey}. Returns undefined for any other
 * key.
 */
export function policyNameOf(key: KeyText): string | undefined {
  // Names are ASCII.
  return key.startsWith(PREFIX.policies) ? key.slice(PREFIX.policies.length) : undefined
}

/** Returns the key of the counter that tracks how many entries and pins use a policy. */
export function policyUsesKey(name: string): KeyText {
  return keyOf(PREFIX.policyUses, name)
}

/** Returns the key of the list of extents that a node is currently filling with small files. */
export function openExtentsKey(peerId: string): KeyText {
  return keyOf(PREFIX.openExtents, peerId)
}

/**
 * Returns the key of one page of a file's segment list.
 *
 * @param page 0 for the first `PAGE_SEGMENTS` segments, and so on
 */
export function segmentsKey(fileId: FileId, page: number): KeyText {
  return keyOf(PREFIX.segments, fileId, Uint8Array.of(page))
}

export const ALL_SEGMENTS = rangeOf(PREFIX.segments)
