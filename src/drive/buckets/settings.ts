/** The settings of a bucket, which programs make by S3. They are attributes of its folder. */
import { DpsError } from '../../base/index.js'
import {
  type EntryInfo,
  ROOT_DIRECTORY,
  S3_SETTINGS_ATTRIBUTE,
  type StateClient,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { bucketIn } from './entries.js'

/** One rule of an S3 lifecycle configuration (`PutBucketLifecycleConfiguration`). */
export interface LifecycleRule {
  id: string
  isEnabled: boolean
  /** The rule is for all keys that begin with this. */
  prefix: string
  /** How the client wrote the prefix. Undefined: in `Filter`. Terraform waits until it reads the same rule back. */
  form?: 'none' | 'prefix' | 'empty-filter' | 'and'
  /** Removes objects this many days after they were stored. */
  days?: number
  /** Removes all objects from this time on, in milliseconds since the epoch. */
  dateMs?: number
  /** Removes the delete markers of keys that never had a version. Others always end with the last version before them. */
  dropsMarkers?: boolean
  /** Removes noncurrent versions this many days after they were replaced or removed. */
  earlierDays?: number
  /** Aborts multipart uploads this many days after they began. */
  uploadDays?: number
}

export interface BucketSettings {
  /** When old objects are removed. */
  lifecycle?: LifecycleRule[] | undefined
  /** Only shown: the header `x-amz-transition-default-minimum-object-size` that came with the rules. */
  transitionSize?: string | undefined
  tags?: [key: string, value: string][] | undefined
  /** The CORS rules: which web pages may use the objects. */
  cors?:
    | {
        id?: string
        origins: string[]
        methods: string[]
        /** The request headers that pages may send. */
        headers: string[]
        /** The response headers that pages may read. */
        exposed: string[]
        maxAgeSeconds?: number
      }[]
    | undefined
}

export function settingsIn({ attributes }: EntryInfo): BucketSettings {
  const names = [...(attributes.user?.keys() ?? [])]
  const parts = names.filter((name) => name.startsWith(S3_SETTINGS_ATTRIBUTE)).sort()
  const all = Object.assign({}, ...parts.map((name) => parsed(attributes.user!.get(name)!)))
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== null))
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(bytes).toString())
  } catch {
    // A program has written something else by the mounted folder.
    return {}
  }
}

/** Changes some settings. Undefined removes one. @throws NOT_FOUND, RESOURCE_EXHAUSTED if they are too long */
export async function changeSettings(
  metadata: StateClient,
  bucket: string,
  changes: BucketSettings,
  options: CallOptions,
): Promise<void> {
  const found = bucketIn(await metadata.read(options), bucket)
  if (found === undefined) throw new DpsError('NOT_FOUND', `there is no bucket ${bucket}`)
  const place = { directoryId: ROOT_DIRECTORY, names: found.names }
  // Each setting has its own attribute, so that changes of different settings at the same time don't undo each other.
  for (const [setting, changed = null] of Object.entries(changes)) {
    const name = `${S3_SETTINGS_ATTRIBUTE}.${setting}`
    const value = Buffer.from(JSON.stringify({ [setting]: changed }))
    await metadata.execute({ type: 'setUserAttribute', place, name, value }, options)
  }
}
