/**
 * Bucket settings that clients configure through the S3 API. They are stored as attributes of the
 * bucket's folder.
 */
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
  /** Key prefix that selects the objects to which the rule applies. */
  prefix: string
  /**
   * The form in which the client specified the prefix; undefined means inside `Filter`. It is
   * preserved because Terraform waits until it reads back exactly the rule that it wrote.
   */
  form?: 'none' | 'prefix' | 'empty-filter' | 'and'
  /** Deletes objects this many days after they were stored. */
  days?: number
  /** Deletes all objects once this time is reached, in milliseconds since the epoch. */
  dateMs?: number
  /**
   * Whether to remove the delete markers of keys that never had a version. Other delete markers
   * always expire together with the last version that precedes them.
   */
  dropsMarkers?: boolean
  /** Deletes noncurrent versions this many days after they were replaced or deleted. */
  earlierDays?: number
  /** Aborts multipart uploads this many days after they were started. */
  uploadDays?: number
}

export interface BucketSettings {
  /** The lifecycle rules, which determine when old objects are deleted. */
  lifecycle?: LifecycleRule[] | undefined
  /**
   * Value of the `x-amz-transition-default-minimum-object-size` header that was sent with the
   * rules. It is only reported back and has no effect.
   */
  transitionSize?: string | undefined
  tags?: [key: string, value: string][] | undefined
  /** The CORS rules, which determine the web origins that may access the objects. */
  cors?:
    | {
        id?: string
        origins: string[]
        methods: string[]
        /** Request headers that web pages are allowed to send. */
        headers: string[]
        /** Response headers that web pages are allowed to read. */
        exposed: string[]
        maxAgeSeconds?: number
      }[]
    | undefined
}

/**
 * Parses a bucket's settings from the attributes of its folder. Removed settings and attributes
 * that are not valid JSON are ignored.
 */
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
    // A program has overwritten the attribute through the mounted drive with something that is not
    // JSON.
    return {}
  }
}

/**
 * Updates the given settings of a bucket. A value of undefined removes that setting.
 *
 * @throws NOT_FOUND if the bucket does not exist, RESOURCE_EXHAUSTED if the settings exceed the
 *   size limit
 */
export async function changeSettings(
  metadata: StateClient,
  bucket: string,
  changes: BucketSettings,
  options: CallOptions,
): Promise<void> {
  const found = bucketIn(await metadata.read(options), bucket)
  if (found === undefined) throw new DpsError('NOT_FOUND', `bucket ${bucket} does not exist`)
  const place = { directoryId: ROOT_DIRECTORY, names: found.names }
  // Each setting has its own attribute, so that concurrent updates of different settings don't
  // overwrite each other.
  for (const [setting, changed = null] of Object.entries(changes)) {
    const name = `${S3_SETTINGS_ATTRIBUTE}.${setting}`
    const value = Buffer.from(JSON.stringify({ [setting]: changed }))
    await metadata.execute({ type: 'setUserAttribute', place, name, value }, options)
  }
}
