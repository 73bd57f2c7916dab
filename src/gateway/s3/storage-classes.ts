/** Storage classes are labels here: the policy of the folder decides how objects are stored. Source: the Amazon S3 API Reference. */

import type { ObjectDetails } from '../../drive/index.js'
import { errorWith } from './errors.js'
import { headerOf, type S3Request } from './request.js'

export const STORAGE_CLASS = 'x-amz-storage-class'
const STANDARD = 'STANDARD'
/** At AWS, objects of these classes must be restored before they can be read. */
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

/** The class that a request gives a new object. Undefined for the default. @throws S3Error */
export function storageClassIn(request: S3Request): string | undefined {
  const name = headerOf(request, STORAGE_CLASS) || STANDARD
  if (!CLASSES.includes(name))
    throw errorWith('InvalidStorageClass', { StorageClassRequested: name })
  return name === STANDARD ? undefined : name
}

export function storageClassOf({ storageClass }: Pick<ObjectDetails, 'storageClass'>): string {
  return storageClass ?? STANDARD
}
