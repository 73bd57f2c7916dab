/** Computes the encoded size of parts of a manifest without encoding them. */
import { CID_BYTES } from './cid.js'
import {
  type DirectoryChild,
  type DirectoryEntry,
  type DirectoryNode,
  MANIFEST_BYTES_MAX,
  MANIFEST_CHILDREN_MAX,
} from './manifest.js'
import { bytesOfName } from './names.js'

/**
 * Maximum total size, in bytes, of the encoded items in one directory node. It leaves space for the
 * node's other fields.
 */
export const DIRECTORY_ITEMS_BYTES_MAX = MANIFEST_BYTES_MAX - 1024

/**
 * Checks whether an item of `itemBytes` still fits into a directory node that already has `items`
 * items totaling `bytes`.
 */
export function fitsInNode(items: number, bytes: number, itemBytes: number): boolean {
  return items < MANIFEST_CHILDREN_MAX && bytes + itemBytes <= DIRECTORY_ITEMS_BYTES_MAX
}

/** Returns the total encoded size, in bytes, of a directory node's entries or children. */
export function itemsBytes(node: DirectoryNode): number {
  let bytes = 0
  if (node.type === 'directory-leaf')
    for (const entry of node.entries) bytes += directoryEntryBytes(entry)
  else for (const child of node.children) bytes += childBytes(child)
  return bytes
}

/** Returns the encoded size, in bytes, of an entry in a directory leaf. */
export function directoryEntryBytes(entry: DirectoryEntry): number {
  const name = delimited(bytesOfName(entry.name).length)
  if (entry.kind === 'symlink') {
    return delimited(name + 2 + delimited(bytesOfName(entry.target).length))
  }
  const kind = entry.kind === 'file' ? 0 : 2
  return delimited(name + kind + delimited(CID_BYTES) + number(entry.sizeBytes))
}

/** Returns the encoded size, in bytes, of a child in an inner directory node. */
export function childBytes(child: DirectoryChild): number {
  const name = delimited(bytesOfName(child.firstName).length)
  return delimited(delimited(CID_BYTES) + number(child.sizeBytes) + number(child.entries) + name)
}

/**
 * Returns the encoded size of a length-delimited field with a payload of `bytes` bytes, including
 * its tag and length prefix.
 */
export function delimited(bytes: number): number {
  return 1 + varintBytes(bytes) + bytes
}

/**
 * Returns the encoded size of a varint field, including its tag. Zero is the default value and
 * takes no space.
 */
function number(value: number): number {
  return value === 0 ? 0 : 1 + varintBytes(value)
}

/** Returns the number of bytes that `value` takes as a protobuf varint. */
export function varintBytes(value: number): number {
  let bytes = 1
  for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) bytes++
  return bytes
}

/**
 * Writes `value` as a protobuf varint into `out` at offset `start`.
 * @returns the offset just past the varint
 */
export function writeVarint(out: Uint8Array, start: number, value: number): number {
  let at = start
  let rest = value
  for (; rest >= 128; rest = Math.floor(rest / 128)) out[at++] = (rest % 128) | 128
  out[at++] = rest
  return at
}
