/** The names that sync gives to items. */

import { parseConflictName } from '../../base/index.js'

export { IGNORE_FILE } from '../../base/index.js'

const NAME_BYTES_MAX = 255
const INTERIM = '.dps-moving-'
const INTERIM_HEADS = /(?<=^|\/)\.dps-moving-[^./]+\.(?!\.{0,2}(?:\/|$))/g
/** A longer ending is taken for a part of the name. */
const EXTENSION = /(?<=.)\.[^. ]{1,16}$/s

/** Whether it is a name like `plan (conflict, laptop, 2026-12-26).txt`. */
export function isConflictName(name: string): boolean {
  return parseConflictName(name) !== undefined
}

/** Whether it is the name of a conflict copy that this computer has made. */
export function isCopyBy(device: string, name: string): boolean {
  return parseConflictName(name)?.device === deviceInName(device)
}

function deviceInName(device: string): string {
  return shortened(device.replace(/[^\p{L}\p{N}_-]+/gu, '-'), 40)
}

/** The name of which this one is a conflict copy, or the name itself. */
export function originalName(name: string): string {
  return parseConflictName(name)?.original ?? name
}

/**
 * The name for a conflict copy. It has at most 255 bytes, and the copy of a copy gets no longer name.
 *
 * @param label.day like `2026-12-26`
 * @param number 1 for the first copy of this device and day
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

/** Like `.dps-moving-1f0c99ab-`. An item has an interim name for a moment if two items swap their names. */
export function interimPrefix(pairId: string): string {
  return `${INTERIM}${pairId.slice(0, 8)}-`
}

/** Like `.dps-moving-1f0c99ab-7.plan.txt`. @param head begins with an {@link interimPrefix}, and has no further dot */
export function interimName(head: string, name: string): string {
  return shortened(`${head}.${withoutInterimNames(name)}`, NAME_BYTES_MAX)
}

/** The path as it was before its items got interim names. */
export function withoutInterimNames(path: string): string {
  return path.replace(INTERIM_HEADS, '')
}

/** Whether it is an interim name of any pair. */
export function isInterimName(name: string): boolean {
  return name.startsWith(INTERIM)
}
