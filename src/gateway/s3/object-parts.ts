/**
 * Reconstructs the parts of an object that was created by a multipart upload. This module is pure.
 */

import type { ObjectDetails } from '../../drive/index.js'
import type { ByteRange } from '../http/ranges.js'

export interface ObjectPart extends ByteRange {
  /**
   * The part number. Parts are numbered consecutively from 1, regardless of the numbers used during
   * the upload.
   */
  number: number
  checksum: ObjectDetails['checksum']
}

/**
 * Returns the byte range and checksum of each part of an object. The list is empty if the object
 * was uploaded in a single request.
 */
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
