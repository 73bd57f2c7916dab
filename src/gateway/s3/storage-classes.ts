/**
 * S3 storage classes. They are only labels here, because the folder's policy determines how objects
 * are stored. Source: the Amazon S3 API Reference.
 */

import type { ObjectDetails } from '../../drive/index.js'
import { errorWith } from './errors.js'
import { headerOf, type S3Request } from './request.js'

export const STORAGE_CLASS = 'x-amz-storage-class'
const STANDARD = 'STANDARD'
/** Archive storage classes. On AWS, their objects must be restored before they can be read. */
export const ARCHIVE_CLASSES = ['GLACIER', 'DEEP_ARCHIVE']
const CLASSES = [
  STANDARD,
  'REDUCED_REDUNDANCY',
  'STANDARD_IA',
  'ONEZONE_IA',
  'INTELLIGENT_TIERING',
  'GLACIER_IR',
  'EXPRESS_ONEZONE',
  'OUTPOSTS',
  'SNOW',
  ...ARCHIVE_CLASSES,
]

/**
 * Returns the storage class that a request specifies for a new object, or undefined for the default
 * class.
 * @throws S3Error if the class is unknown
 */
export function storageClassIn(request: S3Request): string | undefined {
  const name = headerOf(request, STORAGE_CLASS) || STANDARD
  if (!CLASSES.includes(name))
    throw errorWith('InvalidStorageClass', { StorageClassRequested: name })
  return name === STANDARD ? undefined : name
}

/** Returns the storage class of an object, which defaults to `STANDARD`. */
export function storageClassOf({ storageClass }: Pick<ObjectDetails, 'storageClass'>): string {
  return storageClass ?? STANDARD
}
