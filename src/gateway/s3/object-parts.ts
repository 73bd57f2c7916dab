/** The parts with which an object was uploaded. Pure. */

import type { ObjectDetails } from '../../drive/index.js'
import type { ByteRange } from '../http/ranges.js'

export interface ObjectPart extends ByteRange {
  /** Counts from 1 without gaps, whatever numbers the upload has used. */
  number: number
  checksum: ObjectDetails['checksum']
}

/** Empty for an object that was stored with one request. */
export function partsOf({ partSizes = [], checksum }: ObjectDetails): ObjectPart[] {
  const parts: ObjectPart[] = []
  let offset = 0
  for (let at = 0; at < partSizes.length; at += 2) {
    const length = partSizes[at]!
    for (let left = partSizes[at + 1]!; left > 0; left--, offset += length) {
      const value = checksum?.parts?.[parts.length]
      const own = value === undefined ? undefined : { ...checksum!, value }
      parts.push({ number: parts.length + 1, offset, length, checksum: own })
    }
  }
  return parts
}
