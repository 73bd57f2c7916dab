/** The table of S3 Object Lock operations. */
import {
  getObjectLegalHold,
  getObjectLockConfiguration,
  getObjectRetention,
  putObjectLegalHold,
  putObjectLockConfiguration,
  putObjectRetention,
} from './lock-operations.js'
import type { S3Operation } from './request.js'

const ofBucket = { on: 'bucket', selector: 'object-lock' } as const
const ofRetention = { on: 'object', selector: 'retention', parameters: ['versionId'] } as const
const ofHold = { on: 'object', selector: 'legal-hold', parameters: ['versionId'] } as const
const reading = { method: 'GET', verb: 'read' } as const
const writing = { method: 'PUT', verb: 'write' } as const

export const LOCK_OPERATIONS: readonly S3Operation[] = [
  { name: 'GetObjectLockConfiguration', ...ofBucket, ...reading, run: getObjectLockConfiguration },
  { name: 'PutObjectLockConfiguration', ...ofBucket, ...writing, run: putObjectLockConfiguration },
  { name: 'GetObjectRetention', ...ofRetention, ...reading, run: getObjectRetention },
  { name: 'PutObjectRetention', ...ofRetention, ...writing, run: putObjectRetention },
  { name: 'GetObjectLegalHold', ...ofHold, ...reading, run: getObjectLegalHold },
  { name: 'PutObjectLegalHold', ...ofHold, ...writing, run: putObjectLegalHold },
]
