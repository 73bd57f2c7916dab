/**
 * Generates and parses the names of conflict copies, and the interim names that are used during
 * moves.
 */

import { parseConflictName } from '../../base/index.js'

export { IGNORE_FILE } from '../../base/index.js'

const NAME_BYTES_MAX = 255
const INTERIM = '.dps-moving-'
const INTERIM_HEADS = /(?<=^|\/)\.dps-moving-[^./]+\.(?!\.{0,2}(?:\/|$))/g
/**
 * Matches a file extension of up to 16 characters. A longer suffix is treated as part of the name.
 */
const EXTENSION = /(?<=.)\.[^. ]{1,16}$/s

/**
 * Checks whether a name belongs to a conflict copy, such as
 * `plan (conflict, laptop, 2026-12-26).txt`.
 */
export function isConflictName(name: string): boolean {
  return parseConflictName(name) !== undefined
}

/** Checks whether a name belongs to a conflict copy created by the given device. */
export function isCopyBy(device: string, name: string): boolean {
  return parseConflictName(name)?.device === deviceInName(device)
}

function deviceInName(device: string): string {
  return shortened(device.replace(/[^\p{L}\p{N}_-]+/gu, '-'), 40)
}

/** Returns the original name of a conflict copy. Any other name is returned unchanged. */
export function originalName(name: string): string {
  return parseConflictName(name)?.original ?? name
}

/**
 * Returns the name for a conflict copy, which is at most 255 bytes long. For a copy of a copy, the
 * existing conflict suffix is replaced rather than extended.
 *
 * @param label.day a date such as `2026-12-26`
 * @param number 1 for this device's first copy on that day
 */
export function conflictName(
  { name, isFolder }: { name: string; isFolder: boolean },
  label: { device: string; day: string },
  number: number,
): string {
  const original = originalName(name)
  const extension = isFolder ? '' : (EXTENSION.exec(original)?.[0] ?? '')
  const device = deviceInName(label.device)
  const tail = ` (conflict, ${device}, ${label.day}${number > 1 ? `, ${number}` : ''})${extension}`
  const stem = original.slice(0, original.length - extension.length)
  return shortened(stem, NAME_BYTES_MAX - Buffer.byteLength(tail)) + tail
}

function shortened(text: string, bytesMax: number): string {
  const characters = [...text]
  while (Buffer.byteLength(characters.join('')) > bytesMax) characters.pop()
  return characters.join('')
}

/**
 * Returns the prefix of a pair's interim names, such as `.dps-moving-1f0c99ab-`. An item briefly
 * gets an interim name when two items swap names.
 */
export function interimPrefix(pairId: string): string {
  return `${INTERIM}${pairId.slice(0, 8)}-`
}

/**
 * Returns an interim name for an item, such as `.dps-moving-1f0c99ab-7.plan.txt`.
 * @param head must start with an {@link interimPrefix} and contain no other dot
 */
export function interimName(head: string, name: string): string {
  return shortened(`${head}.${withoutInterimNames(name)}`, NAME_BYTES_MAX)
}

/** Returns a path with each interim name replaced by the original name. */
export function withoutInterimNames(path: string): string {
  return path.replace(INTERIM_HEADS, '')
}

/**
 * Checks whether a name is a temporary name that any sync pair has given to an item during a move.
 */
export function isInterimName(name: string): boolean {
  return name.startsWith(INTERIM)
}
